"""What the tests of an aged cluster read from its files."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from snapkit._internal.raftlog.entries import read_entries
from snapkit._internal.raftlog.requests import field_of, fields_of, request_type_of
from snapkit.findings import Finding
from snapkit.snapshot import Snapshot


def alarms(findings: Iterable[Finding]) -> list[Finding]:
    """Return the errors and warnings, except the one that every directory with a newer log gets."""
    return [each for each in findings if each.severity != "note" and each.check != "archive.raft-log"]


def keys_of_ended_allocs(snapshot: Snapshot) -> set[str]:
    allocs = snapshot.table("allocs", ["SigningKeyID", "ClientStatus"])
    return set(allocs["SigningKeyID"][allocs["ClientStatus"] == "complete"])


def empty_eval_updates(directory: Path) -> list[int]:
    """Return the indexes of the entries that update no evaluation."""
    indexes = []
    for entry in read_entries(directory).entries:
        request = request_type_of(entry)
        if request and request.name == "EvalUpdate" and field_of(fields_of(entry), "Evals") is None:
            indexes.append(entry.index)
    return indexes
