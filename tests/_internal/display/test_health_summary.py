"""The sentence that states the health of a cluster."""

import pytest

from snapkit._internal.display.health_summary import cluster_headline
from snapkit.analysis.health.cluster_health import NodeHealth
from snapkit.analysis.health.job_states import JobHealth

DOWN = JobHealth("failed", "", is_down=True)
FAILED = JobHealth("failed", "")
DEGRADED = JobHealth("degraded", "")
HEALTHY = JobHealth("healthy", "")
CANARY = JobHealth("deploying", "", awaits_promotion=True)
FAILED_RUN = JobHealth("failed", "", parent="backup")


@pytest.mark.parametrize(
    ("jobs", "node_states", "headline"),
    [
        ([], [], "The cluster has no jobs"),
        ([HEALTHY], ["ready", "draining"], "No job is down or impaired"),
        ([HEALTHY], ["down"], "No job is down or impaired, but node a is down"),
        ([HEALTHY, CANARY], [], "No job is down, and 1 deployment waits for manual promotion"),
        ([HEALTHY, DEGRADED], [], "1 of 2 jobs needs attention"),
        ([FAILED, FAILED_RUN, DEGRADED], [], "1 of 2 jobs failed"),
        ([HEALTHY, FAILED_RUN], [], "1 run of a periodic or dispatched job needs attention"),
        ([DOWN, DEGRADED], ["disconnected"], "1 of 2 jobs is down, and node a is disconnected"),
        ([DOWN, DOWN, FAILED], ["down", "down"], "2 of 3 jobs are down, 1 other job failed, and 2 nodes are down"),
    ],
)
def test_the_headline_has_the_worst_facts(jobs, node_states, headline):
    assert cluster_headline(jobs, [NodeHealth("a", state, "", 0) for state in node_states]) == headline
