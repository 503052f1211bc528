"""The loss of a node stays visible after its return.

`returned_node/` is from Nomad 1.11.3. Between its snapshots, the agent of client-1 was killed, and started again.
"""

from pathlib import Path

import pandas as pd
import pytest

import snapkit
from tests.investigate.why.cluster import SECOND, Cluster, at
from tests.support import forge

BEFORE, AFTER = (Path(__file__).parent / "returned_node" / name for name in ("before.snap", "after.snap"))
LOSS = pd.Timestamp("2027-01-08 15:37:47", tz="UTC")


def losses(answer):
    return [note for note in answer.caveats if "lost contact" in note]


@pytest.mark.parametrize("files", [[BEFORE, AFTER], [AFTER]])
def test_why_names_the_node_and_the_time_only_for_the_jobs_that_ran_there(files):
    [note] = losses(snapkit.why("postgres", files))
    assert "client-1" in note
    assert "15:37:47" in note
    assert losses(snapkit.why("cache", files)) == []


@pytest.mark.parametrize(("events", "count"), [([], 1), (["Node drain strategy set"], 0)])
def test_the_events_of_the_node_outlast_the_allocation(events, count):
    cluster = Cluster()
    cluster.nodes[0]["Events"] = []
    for message in [*events, "Node heartbeat missed"]:
        time = forge.go_time(62_135_596_800 + at(cluster.write()["CreateIndex"]) // SECOND)
        cluster.nodes[0]["Events"].append({"Message": message, "Timestamp": time})
    cluster.run()
    assert len(losses(cluster.why())) == count
    assert len(losses(cluster.why())) == count  # a further snapshot does not repeat it


def test_the_chart_ends_a_lost_allocation_at_the_loss():
    rows = snapkit.allocation_chart(AFTER, "prod/postgres").to_frame()
    assert list(rows.ClientStatus) == ["lost", "running"]
    assert abs(rows.End.iloc[0] - LOSS) < pd.Timedelta(seconds=2)


def test_a_healthy_job_is_not_said_never_to_have_worked_since_its_reverted_release():
    answer = snapkit.why("prod/api", BEFORE)
    assert answer.works
    assert "No snapshot shows that version of job prod/api working." in " ".join(answer.to_text().split())
