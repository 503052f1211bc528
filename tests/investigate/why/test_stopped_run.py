"""A user stopped a run of a periodic sysbatch job, after a node lost metadata that the job does not use."""

from __future__ import annotations

from pathlib import Path

import snapkit


def test_a_run_that_a_user_stopped_has_no_drain_and_no_placement_cause():
    snapshots = sorted(Path(__file__).with_name("stopped_run").glob("*.snap"))
    text = snapkit.why("trim-logs", *snapshots).to_text()
    assert "user stopped an allocation before it finished" in text
    assert "drain" not in text
    assert "shelf" not in text
