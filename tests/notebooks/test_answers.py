"""The notebooks of an investigation give the right answers for other incidents than their samples."""

import shutil
import tarfile
from collections import Counter
from pathlib import Path

import pytest

import snapkit
from snapkit import archive
from snapkit.analysis import triage
from snapkit.overview.incident import Backups
from snapkit.training.story import material

from ..conftest import DATA, ROOT
from .conftest import run

pytestmark = pytest.mark.filterwarnings("ignore:.*virtualenv")
OUTAGES = ROOT / "tests/analysis/actions/node_changes"
WEEK = [DATA / f"v2.0.5/{day}.snap" for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]


def test_05_lists_the_client_token_that_did_it(shell):
    Path("backups").mkdir()
    for name, content in material(4, DATA).items():
        Path("backups", name).write_bytes(content)
    run(shell, "05-forensics", {"backups": "backups"})
    chosen, focus = shell.user_ns["chosen"], shell.user_ns["focus"]
    could = chosen.who_could(focus.action).set_index("AccessorID").loc[focus.action.accessor]
    assert (could.Name, could.Could) == ("shop deployer", "yes")


def test_05_follows_a_job_and_reads_each_chosen_file_once(shell, monkeypatch):
    reads, triages = Counter(), []
    read, findings = archive.read, triage._findings

    def counted_read(source, *arguments, **options):
        reads[Path(source).name] += 1
        return read(source, *arguments, **options)

    monkeypatch.setattr(archive, "read", counted_read)
    monkeypatch.setattr(triage, "_findings", lambda *arguments: triages.append(1) or findings(*arguments))
    run(shell, "05-forensics", {"backups": str(DATA / "v2.0.5/*.snap"), "newest": 4, "job": "payments"})
    assert reads == {path.name: 1 for path in WEEK[1:]}
    assert len(triages) == 1
    assert shell.user_ns["focus"].action.key[1] == "payments"
    report = Path("report.html").read_text("utf-8")
    assert all(path.name in report for path in WEEK[1:])
    assert all(finding.title in report for finding in shell.user_ns["found"].finding_list)


def test_damaged_backups_and_those_of_another_cluster_are_not_examined(tmp_path):
    for path in WEEK[:3]:
        shutil.copy(path, tmp_path)
    (tmp_path / "thursday.snap").write_bytes(WEEK[3].read_bytes()[:-100])
    shutil.copy(DATA / "v0.12.12/monday.snap", tmp_path / "other.snap")
    shutil.copy(DATA / "outage/friday.snap", tmp_path / "newest.snap")
    with Backups(tmp_path) as chosen:
        assert [Path(each.meta.source).name for each in chosen.snapshots] == ["newest.snap"]
    with Backups(tmp_path / "[mtw]*.snap", 2) as chosen:
        assert chosen.files.Verdict.tolist() == ["ok", "ok", "damaged"]
        assert [Path(each.meta.source).name for each in chosen.snapshots] == ["tuesday.snap", "wednesday.snap"]
    with pytest.raises(snapkit.SnapshotError, match="intact"):
        Backups(tmp_path / "thursday.snap")


def test_07_starts_at_the_backups_and_shows_the_object_of_the_finding(shell):
    with tarfile.open(OUTAGES / "server-at-d4.tar.gz") as server:
        server.extractall(filter="data")
    run(shell, "07-who-did-it", {"data_dir": "server-at-d4", "backups": str(OUTAGES / "d?.snap")})
    found, suspect = shell.user_ns["found"], shell.user_ns["suspect"]
    assert "jobs/default/analytics" in set(found.findings.Place), "it grew before the oldest Raft snapshot"
    top = next(lead for lead in found.finding_list if any(action.accessor == suspect for action in lead.actions))
    assert shell.user_ns["places"][0] == top.place


@pytest.mark.parametrize(
    ("job", "place"), [("", "variables/default/nomad/jobs/cache"), ("reports", "acl_policies/reports-read")]
)
def test_08_ends_at_the_cause(shell, job, place):
    text = run(shell, "08-why-is-it-down", {"backups": str(OUTAGES / "d?.snap"), "job": job})
    assert shell.user_ns["places"][0] == place
    assert "<svg" in text
