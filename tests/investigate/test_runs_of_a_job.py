"""The timeline and the chart of a periodic or parameterized job include its runs."""

import pytest

import snapkit
from snapkit.analysis.timeline import select
from tests.conftest import path_of


@pytest.fixture(scope="module")
def snap():
    with snapkit.open(path_of("v2.0.5/monday")) as opened:
        yield opened


def runs(snap):
    allocs = snap.allocs[snap.allocs.JobID.str.startswith("encode/")]
    assert len(allocs)
    return allocs


def test_the_timeline_has_the_task_events_of_the_runs(snap):
    events = select(snapkit.timeline(snap), jobs="batch/encode", kinds="task.event")
    assert set(events.Job) == set(runs(snap).JobID)


def test_the_chart_has_the_allocations_of_the_runs(snap):
    assert set(snapkit.allocation_chart(snap, "batch/encode").to_frame().index) == set(runs(snap).index)
    one = runs(snap).JobID.iloc[0]
    assert len(snapkit.allocation_chart(snap, f"batch/{one}").to_frame()) == (runs(snap).JobID == one).sum()
