"""Today's output of small user programs contains the output that each release gave. `programs.py` has the programs."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ..cli import run
from .programs import ANY, helpers, outline_of, plain, workspace

HERE = Path(__file__).parent
RELEASED = {file.parent.name: json.loads(file.read_bytes()) for file in HERE.glob("*/outputs.json")}
#: The order of columns is fixed since 0.7.0, which differs from these releases in some places.
BEFORE_FIXED_ORDER = {"0.1.0-1", "0.1.0-2", "0.1.0-3", "0.4.0", "0.5.0", "0.6.0"}
CORRECTED = tomllib.loads((HERE / "corrected.toml").read_text(encoding="utf-8"))["change"]


def differences(old: Any, new: Any, path: str = "") -> Iterator[str]:
    """Yield `PATH: what` for everything that a program may miss. Objects may have more keys, lists no more items."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key in new:
                yield from differences(value, new[key], f"{path}.{key}")
            else:
                yield f"{path}.{key}: is missing"
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for before, now in zip(old, new, strict=True):
            yield from differences(before, now, f"{path}[]")
    elif old != ANY and (old != new or isinstance(old, bool) != isinstance(new, bool)):
        yield f"{path}: was {old!r:.200}, and is {new!r:.200}"


def moved_columns(old: Any, new: Any, path: str = "") -> Iterator[str]:
    """Yield the path of each list of rows whose columns no longer begin with the old ones, in their order."""
    if isinstance(old, dict) and isinstance(new, dict):
        is_row = path.endswith("[]")
        if is_row and list(new)[: len(old)] != list(old):
            yield f"{path}: had {list(old)}, and has {list(new)}"
        for key in old.keys() & new.keys():
            yield from moved_columns(old[key], new[key], f"{path}.{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for before, now in zip(old, new, strict=True):
            yield from moved_columns(before, now, f"{path}[]")


@pytest.fixture(scope="module")
def today():
    """Run each recorded program once, in the order of the recording, because some use a store that others wrote."""
    outputs = {}
    with workspace():
        names = helpers(run)
        for program in dict.fromkeys(program for release in sorted(RELEASED) for program in RELEASED[release]):
            try:
                outputs[program] = json.loads(json.dumps(plain(eval(program, names))))
            except Exception as error:
                outputs[program] = repr(error)
    return outputs


@pytest.mark.slow
@pytest.mark.parametrize("release", sorted(RELEASED))
def test_the_output_contains_that_of_a_release(release, today):
    assert len(RELEASED[release]) > 40
    changes = [change for change in CORRECTED if release in change["releases"]]
    unexplained, used = [], []
    for program, old in RELEASED[release].items():
        for difference in dict.fromkeys(differences(old, today[program])):
            reasons = [c for c in changes if re.search(c["program"], program) and re.match(c["path"], difference)]
            used += reasons
            if not reasons:
                unexplained.append(f"{program}\n    {difference}")
    assert not unexplained, "\n".join(unexplained)
    assert [change["reason"] for change in changes if change not in used] == [], "remove these from corrected.toml"


@pytest.mark.slow
@pytest.mark.parametrize("release", sorted(RELEASED.keys() - BEFORE_FIXED_ORDER))
def test_new_columns_are_last(release, today):
    moved = set()
    for program, old in RELEASED[release].items():
        moved.update(moved_columns(old, today[program], program))
    assert not moved, "\n".join(sorted(moved))


def test_an_inserted_column_is_noticed():
    old = {"rows": [{"a": 1, "b": 2}]}
    assert list(moved_columns(old, {"new": 0, "rows": [{"a": 1, "b": 2, "c": 3}]})) == []
    assert len(list(moved_columns(old, {"rows": [{"a": 1, "c": 3, "b": 2}]}))) == 1


def test_additions_are_no_difference():
    assert list(differences({"a": [{"b": 1}], "c": ANY}, {"a": [{"b": 1, "new": 2}], "c": "x", "d": 3})) == []
    assert list(differences({"a": [{"b": 1}]}, {"a": [{"b": 2}]})) == [".a[].b: was 1, and is 2"]
    assert list(differences({"a": [1], "c": ANY}, {"a": [1, 2]})) == [".a: was [1], and is [1, 2]", ".c: is missing"]


def test_an_outline_has_the_keys_below_unstable_ones_but_no_sentences():
    def outline(*findings):
        return plain(outline_of({"ok": True, "findings": list(findings)}, ["ok"]))

    old = outline({"message": "It is down."})
    assert list(differences(old, outline({"message": "It does not run."}, {"message": "", "new": 1}))) == []
    assert list(differences(old, outline({"text": "It is down."}))) == [".types.$.findings[].message: is missing"]
    assert list(differences(old, outline({"message": 1}))) == [
        ".types.$.findings[].message: was 'text', and is 'number'"
    ]
