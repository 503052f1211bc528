"""Compares the responses of a served snapshot with Nomad's."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from functools import cache
from typing import Any

from snapkit._internal.schema.types import _load_definitions, fields
from tests.support.agents import RECORDED_RELEASE

NO_CLIENTS = ": this is a backup, and its tasks run elsewhere"  # The embedded server adds this.


def meaning(value: Any) -> Any:
    """Remove empty values, because some builds of a release omit them."""
    if isinstance(value, dict):
        kept = {name: meaning(item) for name, item in value.items()}
        return {name: item for name, item in kept.items() if item not in (None, [], {}, "")}
    if isinstance(value, float) and value.is_integer():
        return int(value)  # In a job's free text, Nomad's JSON distinguishes 70.0 from 70, and ours does not.
    return [meaning(item) for item in value] if isinstance(value, list) else value


EXCEPTIONS = {
    # The restore computed them again. In the archive, the built-in pools have none.
    r"/v1/node/pools.*:\[\d\]\.Hash": "a restored server hashes its built-in node pools",
    # Go walks its maps in a random order.
    r"/v1/services.*:\[\d\]\.Services.*": "services of a namespace come in no order",
    # The periodic job was started again after the restore.
    r"/v1/jobs.*:\[\d+\]\.JobSummary\.(Children\.Running|ModifyIndex)": "the real server launched a child",
    r"/v1/search:\.Index": "the real server's index had gone on",
    r"/v1/node/[^:]*:\.HTTPAddr": "no real node may be asked: the address is the served cluster's own",
}


def sorted_services(value: Any) -> Any:
    return sorted(value, key=lambda service: str(service["ServiceName"]))


def differences(ours: Any, theirs: Any, place: str, exceptions: Collection[str] = tuple(EXCEPTIONS)) -> Iterator[str]:
    if any(re.fullmatch(pattern, place) for pattern in exceptions):
        if place.endswith(".Services") and sorted_services(ours) != sorted_services(theirs):
            yield f"{place}: {ours} is {theirs}"
        return
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for field in sorted(ours.keys() | theirs.keys()):
            if field not in ours or field not in theirs:
                yield f"{place}.{field}: {'missing' if field in theirs else 'too much'}"
            else:
                yield from differences(ours[field], theirs[field], f"{place}.{field}", exceptions)
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for i, (a, b) in enumerate(zip(ours, theirs, strict=True)):
            yield from differences(a, b, f"{place}[{i}]", exceptions)
    elif ours != theirs:
        yield f"{place}: {ours!r:.100} is {theirs!r:.100}"


def differences_from_recording(answer: Any, recorded: Any, release: tuple[int, ...]) -> list[str]:
    """Return how the answer of a release differs, apart from the fields that it has gained or lost by the schema."""
    expected = _gained_and_lost_fields(release)
    return [line for line in differences(answer, recorded, "", exceptions=()) if not line.endswith(expected)]


@cache
def _gained_and_lost_fields(release: tuple[int, ...]) -> tuple[str, ...]:
    """Return how the lines of `differences()` end for these fields."""
    return tuple(
        f".{field.json}: {'too much' if field.exists_in(release) else 'missing'}"
        for struct in _load_definitions()["structs"]
        for field in fields(struct).values()
        if field.exists_in(release) != field.exists_in(RECORDED_RELEASE)
    )
