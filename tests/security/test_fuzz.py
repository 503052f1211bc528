"""A short run of the fuzzer with its saved inputs. Ten minutes of coverage-guided fuzzing found no crash."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Any

import pytest

from snapkit._internal.schema.types import TYPES
from snapkit.errors import SnapshotError
from tests.conftest import ROOT
from tests.security.investigations import holds
from tests.support import samples
from tests.tools.fuzz import one

pytestmark = pytest.mark.filterwarnings("ignore:Not searched")  # A changed variable can't be decrypted.

CORPUS = sorted((ROOT / "tests" / "security" / "corpus").iterdir())
SHARES = 8


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize("share", range(SHARES))
def test_saved_inputs_are_read_or_refused(share: int) -> None:
    assert len(CORPUS) > 100
    for path in CORPUS[share::SHARES]:
        one(path.read_bytes())


def test_changed_inputs_are_read_or_refused() -> None:
    random = Random(20261123)
    for _ in range(60):
        data = bytearray(random.choice(CORPUS).read_bytes())
        for _ in range(random.randint(1, 8)):
            if data:
                at = random.randrange(len(data))
                data[at : at + random.randint(0, 3)] = random.randbytes(random.randint(0, 3))
        one(bytes(data))


def with_leaves(value: Any, change: Callable[[Any], Any], more: list[Any]) -> Any:
    """Replace all values that contain no other values, and add items to each list."""
    if isinstance(value, dict):
        return {name: with_leaves(item, change, more) for name, item in value.items()}
    if isinstance(value, list):
        return [*(with_leaves(item, change, more) for item in value), *more]
    return change(value)


EXTREMES: dict[str, Callable[[Any], Any]] = {
    "the highest numbers": lambda leaf: 2**64 - 1 if type(leaf) is int else leaf,
    "the lowest numbers": lambda leaf: -(2**63) if type(leaf) is int else leaf,
    "nothing": lambda leaf: None,
    "lists": lambda leaf: [leaf],
    "nothing in each list": lambda leaf: leaf,
}


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("extreme", EXTREMES)
def test_extreme_values_are_read_or_refused(extreme: str) -> None:
    """A huge number must not cause a huge loop, and no value is certain to have the expected type."""
    change, more = EXTREMES[extreme], [None] if extreme == "nothing in each list" else []
    tables = {kind.table: [with_leaves(samples.struct(kind.struct), change, more)] for kind in TYPES}
    with suppress(SnapshotError):
        holds(samples.archive(tables))
