"""The case file: its entries, their hash chain, its HTML page, and where it must not be written."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.hash_chain import GENESIS, canonical, digest
from snapkit._internal.source_notes import SeriesWarning
from snapkit.errors import SnapshotError
from snapkit.investigate.case import Examined, Mark
from tests.cli import run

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


def statuses(case):
    """Return the hash, the status and the entries in each row of the page's table of snapshots."""
    table = case.to_html().partition("<h2>Snapshots</h2>")[2]
    rows = [re.findall("<td.*?>(.*?)</td>", row) for row in table.split("<tr")]
    return [tuple(re.sub("<.*?>", "", cell) for cell in row[2:]) for row in rows if row]


@pytest.mark.runs("always")
def test_a_case_keeps_the_hash_that_each_entry_was_made_from(tmp_path: Path, evidence: Path) -> None:
    case = snapkit.Case(tmp_path / "case.jsonl")
    hashes = []
    for day in ("monday", "monday", "friday"):
        shutil.copy(path_of(f"v2.0.5/{day}"), evidence)
        hashes.append(digest(evidence.read_bytes()))
        assert run("case", case.path, evidence, "namespaces", "default").status == (day == "friday")
    assert case.altered() == [str(evidence)]
    assert statuses(case) == [(hashes[0], "replaced", "1, 2"), (hashes[2], "unchanged", "3")]
    assert case.to_text().splitlines()[1::2] == [f"   {evidence} (replaced since this entry)"] * 2 + [f"   {evidence}"]
    assert case.to_html().count("(replaced since this entry)") == 2

    shutil.copy(path_of("v2.0.5/tuesday"), evidence)
    assert statuses(case) == [(hashes[0], "replaced", "1, 2"), (hashes[2], "ALTERED", "3")]
    assert run("case", case.path).status == 1
    evidence.unlink()
    assert statuses(case)[1] == (hashes[2], "missing", "3")


@pytest.mark.skipif(sys.platform == "win32", reason="Symbolic links need a privilege on Windows")
@pytest.mark.parametrize("is_format_1", [False, True])
def test_a_link_can_move_on_while_its_earlier_target_stays(tmp_path: Path, evidence: Path, is_format_1: bool) -> None:
    case, link = snapkit.Case(tmp_path / "case.jsonl"), evidence.with_name("latest.snap")
    link.symlink_to(evidence)
    case.mark(Mark("x", {}, [Examined(str(link), "")]))
    if is_format_1:
        [entry] = case.entries
        entry["snapshots"][0]["path"] = str(link)
        case.path.write_bytes(canonical(entry | {"schema": "snapkit.case/1"}))
    link.unlink()
    link.symlink_to(shutil.copy(path_of("v2.0.5/friday"), evidence.with_name("friday.snap")))
    assert case.altered() == []
    evidence.unlink()
    assert case.altered() == [str(link if is_format_1 else evidence)]


@pytest.mark.runs("always")
def test_a_case_says_that_it_does_not_check_a_url(tmp_path: Path) -> None:
    case = snapkit.Case(tmp_path / "case.jsonl")
    for snapshot_id in ("2-10-1795471760000", "2-20-1795558160000"):
        case.mark(Mark("x", {}, [Examined("s3://backups/nomad.snap", snapshot_id)]))
    assert case.to_text().count("s3://backups/nomad.snap (not checked for changes") == 2
    assert statuses(case) == [("unknown", "not checked", "1"), ("unknown", "not checked", "2")]
    with pytest.warns(SeriesWarning, match="Not checked for changes.*: s3://backups/nomad.snap$"):
        assert case.altered() == []
    ran = run("case", case.path, "--note", "This prints no entry with the URL.")
    assert (ran.status, "note: Not checked for changes" in ran.err) == (0, True)


@pytest.mark.runs("always")
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no named pipes in the file system")
def test_a_pipe_is_neither_read_again_nor_accused(tmp_path: Path, evidence: Path) -> None:
    case = snapkit.Case(tmp_path / "case.jsonl")
    os.mkfifo(pipe := evidence.with_name("pipe"))
    with evidence.open("rb") as file:
        case.mark(Mark("x", {}, [Examined(str(pipe), ""), Examined(f"/dev/fd/{file.fileno()}", "")]))
    assert [file["path"] for file in case.entries[0]["snapshots"]] == ["", ""]

    old = {"source": "/dev/fd/63", "id": "", "taken": "", "path": "/dev/fd/63", "sha256": digest(b"")}  # of 0.17.0
    case.path.write_bytes(canonical(case.entries[0] | {"snapshots": [old]}))
    with pytest.warns(SeriesWarning, match="/dev/fd/63"):
        assert (case.altered(), statuses(case)[0][1]) == ([], "not checked")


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
