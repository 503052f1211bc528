"""Parses object IDs, and resolves ID prefixes. A unique prefix is enough, as in the Nomad CLI.

Only UUIDs can be shortened. Names of jobs, policies, namespaces or variables must be complete.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from snapkit.errors import AmbiguousError
from snapkit.report.text import listed
from snapkit.schema.types import BY_TABLE

UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
#: The part of a run's ID after the ID of its job, such as `/dispatch-…`.
RUN = re.compile(r"/(dispatch|periodic)-")
MAX_SHOWN = 10  # candidates that an error lists


def split_key(table: str, text: str) -> tuple[str, ...]:
    """Split a key as it is printed: `shop/web/api/3` is version 3 of the job `web/api`. No namespace has a slash."""
    count = 1
    if table in BY_TABLE:
        count = len(BY_TABLE[table].key)
    namespace, slash, rest = text.partition("/")
    if count < 2 or not slash:
        return (text,)
    return (namespace, *rest.rsplit("/", count - 2))


def job_of_run(job: str) -> str:
    """Return the ID of the job that a dispatched or periodic run belongs to. Other IDs are unchanged."""
    return RUN.split(job, maxsplit=1)[0]


def is_id_prefix(text: str) -> bool:
    """Whether a string can be a UUID or a prefix of one, ignoring case."""
    return re.fullmatch(r"[0-9a-fA-F-]{1,36}", text) is not None


def match_prefix(key: tuple[str, ...], keys: Iterable[tuple[str, ...]]) -> list[tuple[str, ...]]:
    """Return the keys that match a key with short IDs: the exact match if there is one, or else all prefix matches."""
    matches = []
    for candidate in keys:
        if candidate == key:
            return [candidate]
        if len(key) == len(candidate) and all(map(_begins, key, candidate)):
            matches.append(candidate)
    return list(dict.fromkeys(matches))


def resolve_prefix(key: tuple[str, ...], keys: Iterable[tuple[str, ...]], place: str) -> tuple[str, ...]:
    """Return the one key that matches a key with short IDs, or the given key if none does."""
    matches = match_prefix(key, keys)
    if len(matches) > 1:
        candidates = listed(["/".join(each) for each in matches], MAX_SHOWN)
        message = f"{len(matches):,} IDs begin with {'/'.join(key)!r:.60}."
        raise AmbiguousError(message, place, f"Use a longer prefix: {candidates}")
    if matches:
        return matches[0]
    return key


def _begins(part: str, complete: str) -> bool:
    """Whether a part of a key equals the complete part, or is a prefix of a UUID."""
    return part == complete or (
        part != "" and complete.startswith(part.lower()) and UUID.fullmatch(complete) is not None
    )
