"""What `verify` says about a release, a record or a request that snapkit does not know."""

import re

import pytest

import snapkit
from tests._internal.raftlog.disks import raft_db, unpacked
from tests.support import samples

pytestmark = pytest.mark.runs("always")

NEWER = "2.4.0"


def found(report, prefix):
    return [(each.check, each.severity) for each in report.finding_list if each.check.startswith(prefix)]


@pytest.fixture
def disk(tmp_path):
    """Return a data directory whose registrations of jobs have become a request of a later release."""
    folder = unpacked("1.11.3", tmp_path / "disk")
    content, count = re.subn(rb"(?s)(\xa4Data\xda..)\x04", b"\\1\x5a", raft_db(folder).read_bytes())
    assert count
    raft_db(folder).write_bytes(content)
    return folder


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("target", "severity"), [(None, "warning"), (NEWER, "warning"), ("1.11.3", "error")])
def test_an_unknown_request_is_an_error_only_for_a_known_release(disk, target, severity):
    report = snapkit.verify(disk, target)
    assert found(report, "directory.") == [("directory.release", severity)]
    assert report.server.starts == ("no" if severity == "error" else "unknown")


def test_the_runbook_does_not_rescue_a_directory_for_an_unknown_request(disk, tmp_path, monkeypatch):
    monkeypatch.setattr(snapkit.ServerWillNotStart, "_installed_release", lambda _: NEWER)
    runbook = snapkit.ServerWillNotStart(data_dir=disk, work=tmp_path / "work")
    runbook.start()
    runbook.read_error()
    assert runbook.check_directory().outcome == "Nothing was rescued."


def test_a_downgrade_names_the_unknown_fields_that_it_may_drop():
    archive = samples.archive({"node_pools": [{"Name": "batch", "Admission": {"Order": "oldest"}}]})
    older, newer = (snapkit.verify(archive, target, level="records") for target in ("2.0.5", NEWER))
    assert found(older, "target.") == found(newer, "target.") == [("target.unknown-release", "warning")]
    assert ("NodePool.Admission" in older.to_text(), "NodePool.Admission" in newer.to_text()) == (True, False)
