"""A real cluster of Nomad 1.11.3 whose thresholds for garbage collection were ten seconds, at four moments.

| snapshot | what had happened |
| --- | --- |
| before | `logs`, `patch` and `scan` had failed on the node birch. The executor of `orders` was paused, and its |
| | allocation stopped. `slow` was updated, ignores signals, and has a kill_timeout of 20 minutes |
| collected | five minutes later, Nomad had collected the ended allocations |
| stranded | cedar joined, and jobs were changed while the eval broker was paused. Their evaluations were deleted |
| forced | `nomad job eval` had repaired the jobs, `logs` had failed on birch again, and `nomad system gc` had run |

`processes.json` has the nodes on which each job had a process at each moment, read from /proc.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import snapkit

FOLDER = Path(__file__).parent / "collected"
PROCESSES = json.loads((FOLDER / "processes.json").read_text("utf-8"))


def labels(moment: str) -> dict[str, str]:
    return snapkit.health(FOLDER / f"{moment}.snap").loc["default"].Label.to_dict()


def changes(earlier: str, later: str) -> dict[str, str]:
    before = labels(earlier)
    return {job: label for job, label in labels(later).items() if before.get(job) != label}


@pytest.mark.parametrize("moment", PROCESSES)
@pytest.mark.parametrize("job", ["logs", "metrics"])
def test_a_system_job_is_healthy_only_with_a_process_on_each_node(moment, job):
    with snapkit.open(FOLDER / f"{moment}.snap") as snapshot:
        nodes = sorted(snapshot.nodes.Name)
    assert labels(moment)[job] == ("healthy" if PROCESSES[moment][job] == nodes else "degraded")


def test_the_collection_hides_no_failure_and_invents_none():
    # `fixed` is a sysbatch job whose first version failed, and whose second succeeded. Only the totals are left.
    assert changes("before", "collected") == {"orders": "down", "fixed": "unknown"}


def test_the_overview_shows_each_job_that_lost_its_evaluation():
    expected = dict.fromkeys(("metrics", "encode", "roll"), "degraded") | dict.fromkeys(("new", "retired"), "waiting")
    assert changes("collected", "stranded") == expected
    overview = snapkit.cluster_overview(FOLDER / "stranded.snap").to_text()
    assert all(f"default/{job} " in overview for job in expected)
    assert {labels("forced").get(job, "stopped") for job in expected} == {"healthy", "stopped"}


@pytest.mark.parametrize(
    ("job", "command"),
    [("metrics", "nomad job eval"), ("roll", "nomad job eval"), ("orders", "nomad alloc status")],
)
def test_the_next_step_fits(job, command):
    explanation = snapkit.why(job, [FOLDER / "before.snap", FOLDER / "stranded.snap"])
    assert explanation.command.startswith(command)
    assert ("e1d6ed08" in explanation.command) is (job == "orders"), "it names the allocation that does not stop"
