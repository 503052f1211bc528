"""Simulated faults of a cluster: each raises the right error, and existing files stay unchanged."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client
from snapkit.client import connection
from snapkit.client.client import (
    ClusterTimeoutError,
    DigestError,
    InterruptedStreamError,
    NoLeaderError,
    NoLeaderWarning,
    NotAnArchiveError,
    PermissionDeniedError,
    RestoreUnclearError,
)
from snapkit.emulator.server import Faults, ServedCluster
from snapkit.errors import ArchiveError, SnapshotError
from tests.client.raw import contents
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

MONDAY = path_of("v2.0.5/monday").read_bytes()


@pytest.fixture(autouse=True)
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "RETRY_DELAYS", (0.001,))


@pytest.fixture(scope="module")
def cluster() -> Iterator[ServedCluster]:
    with snapkit.serve(path_of("v2.0.5/monday")) as cluster:
        yield cluster


@pytest.fixture
def faulty(cluster: ServedCluster) -> Iterator[Callable[..., Client]]:
    """Set the faults, and return a client. Its timeout is short if there is a delay."""

    def set_faults(faults: Faults) -> Client:
        cluster.faults = faults
        return Client(cluster.address, token=cluster.token, timeout=0.2 if faults.delay else 20)

    yield set_faults
    cluster.faults = Faults()


FAULTS: dict[str, tuple[Faults, type[SnapshotError], str]] = {
    "cut at once": (Faults(cut=0), InterruptedStreamError, "sent an empty response|closed the connection"),
    "cut in the header": (Faults(cut=1), InterruptedStreamError, "closed the connection"),
    "cut in the middle": (Faults(cut=len(MONDAY) // 2), InterruptedStreamError, "closed the connection"),
    "cut in the last byte": (Faults(cut=len(MONDAY) - 1), InterruptedStreamError, "closed the connection"),
    "wrong digest": (Faults(digest="wrong"), DigestError, "altered in transit"),
    "corrupt": (Faults(corrupt=True), ArchiveError, "damaged|hash check failed"),
    "corrupt, wrong digest": (Faults(corrupt=True, digest="wrong"), DigestError, "altered in transit"),
    "corrupt, no digest": (Faults(corrupt=True, digest="missing"), ArchiveError, "damaged|hash check failed"),
    "forbidden": (Faults(forbidden=True), PermissionDeniedError, "returned 403 .*: Permission denied"),
    "no leader": (Faults(no_leader=True), NoLeaderError, "returned 500 .*: No cluster leader"),
    "html": (Faults(html=True), NotAnArchiveError, "an HTML page"),
    "delay": (Faults(delay=1.0), ClusterTimeoutError, r"did not respond for 0\.2 seconds"),
}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("place", ["new", "old", "folder", "url", "snapshot"])
def test_each_fault_has_its_error_and_changes_no_file(
    fault: str, place: str, faulty: Callable[..., Client], tmp_path: Path
) -> None:
    faults, kind, hint = FAULTS[fault]
    client = faulty(faults)
    (tmp_path / "old.snap").write_bytes(b"of yesterday")
    places: dict[str, Callable[[], Any]] = {
        "new": lambda: client.save(tmp_path / "new.snap"),
        "old": lambda: client.save(tmp_path / "old.snap", overwrite=True),
        "folder": lambda: client.save(tmp_path),
        "url": lambda: client.save(f"local://{tmp_path}/url.snap"),
        "snapshot": client.snapshot,
    }
    with pytest.raises(kind, match=hint) as caught:
        places[place]()
    assert type(caught.value) is kind
    assert caught.value.place.startswith(client.address)
    assert contents(tmp_path) == {"old.snap": b"of yesterday"}


def test_a_wrong_digest_saves_nothing(faulty: Callable[..., Client], tmp_path: Path) -> None:
    with pytest.raises(DigestError):
        faulty(Faults(digest="wrong")).save(tmp_path / "a.snap")
    assert contents(tmp_path) == {}


@pytest.mark.parametrize("place", ["new.snap", "old.snap"])
def test_a_missing_digest_is_no_error_but_is_reported(
    place: str, faulty: Callable[..., Client], tmp_path: Path
) -> None:
    (tmp_path / "old.snap").write_bytes(b"of yesterday")
    saved = faulty(Faults(digest="missing")).save(tmp_path / place, overwrite=True)
    assert not saved.digest_checked
    assert (tmp_path / place).read_bytes() == MONDAY


def test_a_delay_below_the_timeout_is_no_error(faulty: Callable[..., Client], tmp_path: Path) -> None:
    client = faulty(Faults(delay=0.05))
    client.timeout = None
    assert client.save(tmp_path / "a.snap").digest_checked


def test_after_the_fault_saving_works_again(faulty: Callable[..., Client], tmp_path: Path) -> None:
    with pytest.raises(SnapshotError):
        faulty(Faults(cut=100)).save(tmp_path / "a.snap")
    faulty(Faults()).save(tmp_path / "a.snap")
    assert contents(tmp_path) == {"a.snap": MONDAY}


@pytest.mark.parametrize("stale", [False, True])
def test_a_stale_save_works_without_a_leader(stale: bool, faulty: Callable[..., Client], tmp_path: Path) -> None:
    client = faulty(Faults(no_leader=True))
    if stale:
        with pytest.warns(NoLeaderWarning, match="has no leader"):
            client.save(tmp_path / "a.snap", stale=True)
        assert contents(tmp_path) == {"a.snap": MONDAY}
        assert client.get("/v1/jobs", stale=True).known_leader is False
    else:
        with pytest.raises(NoLeaderError, match="--stale"):
            client.save(tmp_path / "a.snap")


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("faults", "kind"),
    [
        (Faults(forbidden=True), PermissionDeniedError),
        (Faults(no_leader=True), NoLeaderError),
        (Faults(delay=1.0), ClusterTimeoutError),
    ],
)
def test_a_failed_restore_leaves_the_state_unchanged(
    faults: Faults, kind: type[SnapshotError], cluster: ServedCluster, faulty: Callable[..., Client]
) -> None:
    before = Client(cluster.address, token=cluster.token).jobs()
    with pytest.raises(kind) as caught:
        faulty(faults).restore(path_of("v2.0.5/friday"))
    assert not isinstance(caught.value, RestoreUnclearError)
    cluster.faults = Faults()
    assert Client(cluster.address, token=cluster.token).jobs() == before


@pytest.mark.runs("ci")
def test_a_simulated_interruption_logs_no_traceback(
    faulty: Callable[..., Client], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The fault was requested, so the server should not report it."""
    with pytest.raises(InterruptedStreamError):
        faulty(Faults(cut=100)).save(tmp_path / "a.snap")
    assert [record for record in caplog.records if record.name.startswith("uvicorn")] == []
