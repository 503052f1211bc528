"""The case file: its entries, their hash chain, its HTML page, and where it must not be written."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.hash_chain import GENESIS, canonical, digest
from snapkit.errors import SnapshotError
from snapkit.investigate.case import Mark

from ..conftest import path_of


@pytest.fixture
def evidence(tmp_path: Path) -> Path:
    """Copy a snapshot into its own folder."""
    folder = tmp_path / "evidence"
    folder.mkdir()
    return Path(shutil.copy(path_of("v2.0.5/wednesday"), folder / "wednesday.snap"))


def test_objects_and_notes_are_saved_with_hashes_and_masked_secrets(tmp_path: Path, evidence: Path) -> None:
    case = snapkit.Case(tmp_path / "leak.jsonl")
    with snapkit.open(evidence) as snapshot:
        case.add(snapshot, "acl_tokens", "b11d", note="Who created <this>?")
        case.note("Called the on-call engineer")
        secret = snapshot.get("acl_tokens", "b11d19dc-ef33-7f21-5ff8-f259fc98a764", reveal=True)["SecretID"]
    token, note = case.entries
    assert token["title"] == "acl_tokens svc-backup b11d19dc-ef33-7f21-5ff8-f259fc98a764"
    facts = dict(token["facts"])
    assert facts["Type"] == "management"
    assert facts["CreateTime"].startswith("2026-11-23T22:08:55")
    assert token["snapshots"][0]["sha256"] == digest(evidence.read_bytes())
    assert (token["previous"], note["previous"]) == (GENESIS, digest(canonical(token)))
    case.save(tmp_path / "leak.html")
    page = (tmp_path / "leak.html").read_text()
    for text in ("Who created &lt;this&gt;?", digest(evidence.read_bytes()), "unchanged", digest(canonical(note))):
        assert text in page
    assert secret not in page + case.path.read_text()
    assert case.path.stat().st_mode & 0o777 == 0o600
    assert [file.name for file in evidence.parent.iterdir()] == ["wednesday.snap"]


def test_the_saved_code_runs_in_any_folder(evidence: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(evidence.parent.parent)
    case = snapkit.Case()
    with snapkit.open("evidence/wednesday.snap") as snapshot:
        case.add(snapshot, "jobs", "shop", "web")
    *setup, last = case.entries[0]["code"].splitlines()
    monkeypatch.chdir(evidence.parent)
    names: dict[str, Any] = {}
    exec("\n".join(setup), names)
    assert eval(last, names)["ID"] == "web"


def test_a_job_has_its_tasks_with_masked_values(tmp_path: Path) -> None:
    case = snapkit.Case(tmp_path / "case.jsonl")
    with snapkit.open(path_of("v2.0.5/wednesday")) as snapshot:
        case.add(snapshot, "jobs", "default", "metrics-agent")
        [group] = snapshot.get("jobs", "default", "metrics-agent")["TaskGroups"]
    [task] = group["Tasks"]
    told = dict(case.entries[0]["facts"])[f"Task {group['Name']}/agent"]
    assert told.startswith("Driver: mock_driver; Config: {")
    assert f'Env: {{"POOL": "{task["Env"]["POOL"]}"}}' in told
    assert task["Env"]["POOL"].startswith("masked:")
    assert f"Task {group['Name']}/agent" in case.to_html()


def test_the_case_file_is_never_written_to_the_folder_of_a_snapshot(tmp_path: Path, evidence: Path) -> None:
    (tmp_path / "link").symlink_to(evidence.parent)
    with snapkit.open(evidence) as snapshot:
        for folder in (evidence.parent, tmp_path / "link"):
            with pytest.raises(SnapshotError, match=r"in the directory of wednesday.snap. Specify a path elsewhere"):
                snapkit.Case(folder / "case.jsonl").add(snapshot, "jobs", "shop", "web")
        case = snapkit.Case(tmp_path / "case.jsonl")
        case.add(snapshot, "jobs", "shop", "web")
    with pytest.raises(SnapshotError, match="in the directory of"):
        case.save(evidence.with_name("case.html"))
    assert [file.name for file in evidence.parent.iterdir()] == ["wednesday.snap"]


def test_a_note_is_not_written_there_either(evidence: Path) -> None:
    with pytest.raises(SnapshotError, match=r"in the directory of wednesday\.snap"):
        snapkit.Case(evidence.with_name("case.jsonl")).note("hello")
    assert [path.name for path in evidence.parent.iterdir()] == ["wednesday.snap"]


def test_a_broken_link_does_not_hide_the_snapshot_beside_it(evidence: Path) -> None:
    for number in range(20):  # a folder lists its files in any order
        evidence.with_name(f"{number}.snap").symlink_to("deleted.snap")
    with pytest.raises(SnapshotError, match=r"in the directory of wednesday\.snap"):
        snapkit.Case(evidence.with_name("case.jsonl")).note("hello")


def test_a_changed_snapshot_is_detected(tmp_path: Path, evidence: Path) -> None:
    case = snapkit.Case(tmp_path / "case.jsonl")
    with snapkit.open(evidence) as snapshot:
        case.add(snapshot, "jobs", "shop", "web")
        assert case.altered() == []
        shutil.copy(path_of("v2.0.5/friday"), evidence)  # The next backup replaces a file like `latest.snap`.
        assert case.altered() == [str(evidence)]
        assert "ALTERED" in case.to_html()
        with pytest.raises(SnapshotError, match="The file changed since it was opened"):
            case.add(snapshot, "jobs", "shop", "web")
    assert len(case.entries) == 1


def test_an_altered_case_file_is_refused(tmp_path: Path) -> None:
    case = snapkit.Case(tmp_path / "case.jsonl")
    case.note("first")
    case.note("second")
    case.path.write_text(case.path.read_text() + '{"half')  # The process was killed while writing.
    case.note("third")
    assert [entry["note"] for entry in case.entries] == ["first", "second", "third"]
    whole = case.path.read_text()
    case.path.write_text(whole.replace("first", "other"))
    for step in (lambda: case.entries, lambda: case.note("fourth")):
        with pytest.raises(SnapshotError, match="altered"):
            step()
    foreign = json.loads(whole.splitlines()[0]) | {"facts": [["a", 1]]}
    case.path.write_bytes(canonical(foreign))
    with pytest.raises(SnapshotError, match="did not write"):
        case.to_html()


def test_a_device_is_never_read(tmp_path: Path) -> None:
    """A case file from somebody else could name a device that never ends."""
    case = snapkit.Case(tmp_path / "case.jsonl")
    case.mark(Mark("x", {}))
    file = {"source": "s", "id": "", "taken": "", "path": "/dev/zero", "sha256": "0" * 64}
    case.path.write_bytes(canonical(case.entries[0] | {"snapshots": [file]}))
    assert case.altered() == ["/dev/zero"]


def test_a_long_note_is_kept_whole(tmp_path) -> None:
    case = snapkit.Case(tmp_path / "long.jsonl")
    case.note("word " * 1000 + "end")
    assert case.entries[0]["note"] == "word " * 1000 + "end"
