"""What Nomad's garbage collector deletes after a restore is no loss."""

from datetime import UTC, datetime

import pytest

import snapkit
from snapkit.diff.compare import compare
from snapkit.restore.upload.after import compare_with_backup
from tests.support import samples

BACKUP = {
    "jobs": [
        {"Namespace": "default", "ID": "finished", "Type": "batch", "Status": "dead"},
        {"Namespace": "default", "ID": "purged", "Type": "batch", "Status": "running"},
        {"Namespace": "default", "ID": "web", "Type": "service", "Status": "running"},
    ],
    "deployments": [{"ID": "d", "Status": "successful"}],
}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("last_write", "places"),
    [
        (10**9, {"table jobs, default/web"}),
        (1, {*(f"table jobs, default/{job}" for job in ("web", "finished", "purged")), "table deployments"}),
    ],
    ids=["deleted since", "never restored"],
)
def test_only_what_can_have_ended_may_be_gone_and_only_after_a_write(last_write, places):
    indexes = [{"Key": row, "Value": last_write} for row in ("jobs", "deployment")]
    with snapkit.open(samples.archive(BACKUP)) as backup, snapkit.open(samples.archive({"indexes": indexes})) as live:
        drift = compare(backup, live)
        findings = list(compare_with_backup._check_objects(drift, live, backup, datetime(2026, 1, 1, tzinfo=UTC)))
        findings += compare_with_backup._check_record_counts(drift, live, backup)
    assert {finding.place for finding in findings if finding.severity != "note"} == places
