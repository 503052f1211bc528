"""`rehearse()` restores a snapshot into a temporary real server and compares the result."""

from __future__ import annotations

import io
from typing import Any

import pytest

import snapkit
from snapkit import archive as container
from snapkit.restore.rehearse import rehearse
from snapkit.snapshot.edit import edited
from tests import forge
from tests.agents import binary, release
from tests.conftest import DATA, path_of


@pytest.mark.nomad
def test_an_archive_of_the_same_release_is_restored_unchanged() -> None:
    assert rehearse(path_of("v2.0.5/friday"), binary=binary()) == []


@pytest.mark.nomad
def test_a_raft_directory_can_be_rehearsed() -> None:
    folder = next((DATA / "v2.0.5" / "raft-snapshots").iterdir())
    assert rehearse(folder, binary=binary()) == []


@pytest.mark.nomad
@pytest.mark.parametrize("archive", ["v1.8.4/tuesday", "v1.4.14/tuesday", "v0.12.12/tuesday"])
def test_changes_by_a_newer_release_are_named(archive: str) -> None:
    found = rehearse(path_of(archive), binary=binary())
    assert {f.check for f in found} == {"rehearse.changed"}
    assert {f.message for f in found} == {"The restored server has another Reserved"}, (
        "a field of nodes that 1.10 gave up"
    )


def with_records(*records: bytes) -> bytes:
    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        state = b"".join(snap.chunks()) + b"".join(records)
        out = io.BytesIO()
        container.write_to(out, snap.archive.meta, [state], len(state))
    return out.getvalue()


@pytest.mark.nomad
@pytest.mark.parametrize("records", [forge.record(200, {"ID": "x"}), forge.record(0, {"ID": 5})], ids=["type", "field"])
def test_a_record_that_crashes_the_server_is_found(records: bytes) -> None:
    (finding,) = rehearse(with_records(records), binary=binary())
    assert (finding.check, finding.severity) == ("rehearse.died", "error")
    assert finding.place == f"a server of {'.'.join(map(str, release()))}", "another release may take it"


@pytest.mark.nomad
def test_lost_records_are_found() -> None:
    def twice(node: dict[bytes, Any]) -> bool:
        node[b"ID"] = b"00000000-0000-0000-0000-000000000000"  # Three records have the same key, so two are lost.
        return True

    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        state = b"".join(edited(snap, {"nodes": twice}))
        out = io.BytesIO()
        container.write_to(out, snap.archive.meta, [state], len(state))
    found = rehearse(out.getvalue(), binary=binary())
    assert {f.check for f in found} == {"rehearse.changed"}
    assert {f.place for f in found} == {"table nodes, 00000000-0000-0000-0000-000000000000"}
