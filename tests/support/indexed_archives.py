"""Builds archives with a chosen Raft index, for tests that need their order."""

from __future__ import annotations

from typing import Any

from tests.support import forge, samples


def archive(tables: dict[str, list[Any]], index: int, identity: str) -> bytes:
    """Build an archive with this Raft index and ID."""
    state = forge.state(*(samples.records(table, *values) for table, values in tables.items()))
    return forge.archive(state, forge.meta_json(len(state), Index=index, ID=identity))


def tokens_at(index: int, last: int, **made: int) -> bytes:
    """Build an archive of tokens with their creation indexes, and the index of the last write to their table."""
    records = [
        {"AccessorID": name, "Name": name, "Type": "client", "CreateIndex": at, "ModifyIndex": at}
        for name, at in made.items()
    ]
    tables = {"indexes": [{"Key": "acl_token", "Value": last}], "acl_tokens": records}
    return archive(tables, index, f"2-{index}-{1_795_471_701_682 + index * 1_000}")
