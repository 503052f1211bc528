"""The evidence logs, audit logs and case files that releases stored are intact, and can be continued."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pandas as pd
import pytest

import snapkit
from snapkit.analysis.log import audit as log_audit
from snapkit.checks import evidence
from snapkit.investigate.case import Case
from tests._internal.raftlog.disks import unpacked
from tests.cli import output_of, run

from .stored_files import HERE, entries_of, unpack, written_by

pytestmark = pytest.mark.usefixtures("stored")


def kinds(path):
    return [problem.kind for problem in evidence.check(path)[0]]


# -- evidence in a folder


@written_by("0.1.0-1")
def test_a_folder_with_evidence_is_checked_and_continued():
    anchor = json.loads(Path("evidence/head.json").read_bytes())["sha256"]
    before = {path.name: path.read_bytes() for path in Path("evidence").iterdir()}
    assert (
        output_of("verify", "--check-evidence", "evidence") == f"evidence: intact; newest entry 2, SHA-256 {anchor}\n"
    )
    for number in (3, 4):
        out = run("verify", "--evidence", "evidence", "backups/friday.snap").out
        assert f"evidence: evidence/evidence.jsonl, entry {number}, SHA-256 " in out
    assert {name: Path("evidence", name).read_bytes() for name in before} == before
    assert entries_of("evidence/evidence.jsonl")[:2] == [json.loads(before[name]) for name in sorted(before)[:2]]
    for path in ("evidence", "evidence/evidence.jsonl"):
        assert "intact; newest entry 4" in output_of("verify", "--check-evidence", path, "--anchor", anchor)
    Path("backups/monday.snap").write_bytes(b"x")
    assert kinds("evidence") == ["file-altered"]


@written_by("0.1.0-1")
def test_a_folder_with_other_line_ends_is_the_same():
    for path in Path("evidence").iterdir():
        path.write_bytes(b"\xef\xbb\xbf" + path.read_bytes().replace(b"\n", b"\r\n"))
    assert kinds("evidence") == []
    evidence.record([], "evidence", arguments={}, now=datetime.now(UTC))
    assert (kinds("evidence"), evidence.check("evidence")[1].number) == ([], 3)


@pytest.mark.parametrize(
    ("name", "old", "new", "expected"),
    [
        ("000001-20261223T211851Z.json", b'"recorded":"2026', b'"recorded":"2025', "entry-altered"),
        ("000002-20261223T211852Z.json", b'"recorded":"2026', b'"recorded":"2025', "entry-altered"),
        ("000002-20261223T211852Z.json", None, None, "entry-missing"),
        ("head.json", None, None, "copy-missing"),
    ],
)
@written_by("0.1.0-1")
def test_an_altered_folder_is_detected_and_not_continued(name, old, new, expected):
    path = Path("evidence", name)
    if old is None or new is None:
        path.unlink()
    else:
        path.write_bytes(path.read_bytes().replace(old, new))
    assert expected in kinds("evidence")
    ran = run("verify", "--evidence", "evidence", "backups/friday.snap")
    assert ran.status == 2
    assert "The evidence in this directory was altered. Run" in ran.err
    assert not Path("evidence/evidence.jsonl").exists()


@written_by("0.1.0-1")
def test_signed_evidence_says_how_to_check_the_signatures():
    [problem] = evidence.check("signed")[0]
    assert (problem.kind, problem.severity) == ("signature-unchecked", "warning")
    assert "--public-key" in problem.message
    ran = run("verify", "--check-evidence", "signed")
    assert (ran.status, ran.out.startswith("signed: not fully checked")) == (2, True)
    evidence.record([], "signed", arguments={}, now=datetime.now(UTC))
    assert (kinds("signed"), evidence.check("signed")[1].number) == (["signature-unchecked"], 2)


@written_by("0.1.0-3")
def test_continued_evidence_is_intact_and_continues(monkeypatch):
    monkeypatch.chdir("evidence-continued")
    assert "intact; newest entry 3" in output_of("verify", "--check-evidence", "evidence")
    output_of("verify", "--evidence", "evidence", "backups/monday.snap")
    assert "evidence: intact; newest entry 4" in output_of("verify", "--check-evidence", "evidence")


# -- evidence in one file


@written_by("0.1.0-2")
def test_evidence_is_checked_and_continued(stored):
    newest = evidence.EvidenceEntry(2, "52812ddd69516c8601572e9097ae45aaf404148077e5be0fe953dd3cc335d4ae")
    assert evidence.check("evidence.jsonl") == ([], newest)
    output_of("verify", "backups/friday.snap", "--evidence", "evidence.jsonl")
    problems, newest = evidence.check("evidence.jsonl", anchor=newest.sha256)
    assert (problems, newest.number) == ([], 3)
    (stored / "backups/monday.snap").write_bytes(b"other")
    assert [problem.place for problem in evidence.check("evidence.jsonl")[0]] == [str(stored / "backups/monday.snap")]


@written_by("0.4.0")
def test_the_evidence_is_intact():
    unpack("server.tar.xz")
    assert "intact; newest entry 1" in output_of("verify", "--check-evidence", "evidence/evidence.jsonl")


@written_by("0.5.0")
def test_the_evidence_is_intact_and_covers_the_raft_log():
    unpack(HERE / "0.4.0/stored/server.tar.xz")
    check = ("verify", "--check-evidence", "evidence/evidence.jsonl")
    assert "intact; newest entry 1" in output_of(*check)
    with Path("server/raft/raft.db").open("ab") as log:
        log.write(b"\n")
    assert "file-altered" in run(*check).out


# -- audit logs and case files


@written_by("0.1.0-2")
def test_audit_logs_open():
    writes, gaps = log_audit.read("audit.jsonl")
    written = [line for line in entries_of("audit.jsonl") if line["kind"] == "write"]
    assert (len(writes), gaps) == (20, [])
    assert list(writes.index) == [line["index"] for line in written]
    assert list(writes["Time"]) == [pd.Timestamp(line["time"]) for line in written]
    assert list(writes["Key"]) == [tuple(line["key"]) for line in written]
    for column in ("Token", "Accessor", "Action", "Table", "Summary"):
        assert list(writes[column]) == [line[column.lower()] for line in written]
    assert "bootstrapped the ACLs with token Bootstrap Token" in output_of("log", "audit.jsonl")


@written_by("0.7.0")
def test_an_audit_log_names_the_task_that_wrote():
    assert "task of default/clerk" in output_of("log", "audit.jsonl", "--json")


@written_by("0.1.0-2")
def test_case_files_open_and_go_on():
    case = Case("case/case.jsonl")
    assert case.entries == entries_of(case.path)
    case.note("One more")
    assert [entry["title"] for entry in case.entries] == ["acl_policies anonymous", "Note", "Note"]
    assert [entry["note"] for entry in case.entries] == ["Who wrote this?", "Called the on-call engineer", "One more"]


@pytest.mark.parametrize(("release", "backups"), [("0.18.0", "backups"), ("0.19.0", "backups/prod")])
def test_the_evidence_the_case_and_the_audit_log_of_one_investigation_go_on(backups, monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    assert "intact; newest entry 1" in output_of("verify", "--check-evidence", "evidence.jsonl")
    assert Case("case.jsonl").entries == entries_of("case.jsonl")
    assert "Before the outage" in run("case", "case.jsonl").out
    before = Path("audit.jsonl").read_bytes()
    assert run("log", "server", "--append", "audit.jsonl").status == 0
    assert Path("audit.jsonl").read_bytes() == before
    writes, gaps = log_audit.read("audit.jsonl")
    assert (len(writes), gaps) == (sum(line["kind"] == "write" for line in entries_of("audit.jsonl")), [])

    output_of("verify", "--evidence", "evidence.jsonl", f"{backups}/monday.snap")
    assert "intact; newest entry 2" in output_of("verify", "--check-evidence", "evidence.jsonl")
    earlier = entries_of("case.jsonl")
    Case("case.jsonl").note("One more")
    assert Case("case.jsonl").entries[:-1] == earlier

    new_server = unpacked("1.7.7", Path("new"))
    for server in (new_server, "server", new_server):
        assert run("log", server, "--append", "audit.jsonl").status == 0
    assert Path("audit.jsonl").read_bytes().startswith(before)
    continued, gaps = log_audit.read("audit.jsonl")
    with snapkit.open_log(new_server) as log:
        assert (list(continued["Time"]), gaps) == ([*writes["Time"], *log.writes["Time"]], [])
