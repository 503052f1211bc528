"""A rollback begins while the client is still stopping the containers that the restore has removed."""

import pytest

from tests.containers.cluster import container_cluster, until
from tests.containers.incident import Incident
from tests.containers.jobs import Job
from tests.containers.scenario import release
from tests.containers.witness import Witness
from tests.containers.world import all_tasks, observe

pytestmark = pytest.mark.runs("release")

KEPT = Job("kept")
WEB = Job("web", count=2, kill_timeout=45)
#: The client stops two allocations at a time, so one of each set waits for its turn. The rollback waits for a sticky
#: job. Any other ends after the upload, and its client would start it again with the agent.
SLOW = {"sticky": (Job("db", sticky=True, kill_timeout=45), WEB), "stateless": (Job("queue", kill_timeout=45), WEB)}


@pytest.mark.parametrize("nomad", ["1.11.3", "1.7.7"])
@pytest.mark.parametrize("kind", SLOW)
def test_the_jobs_get_all_their_processes_back_and_keep_their_rows(kind, nomad, tmp_path):
    slow = SLOW[kind]
    with container_cluster(tmp_path, nomad, min_heartbeat_ttl="3s") as cluster:
        incident = Incident(cluster, print)
        cluster.add_nodes({"node-a": {"max_kill_timeout": "5m"}})
        witness = Witness(cluster, (KEPT, *slow))
        operator = incident.call_operator(witness)
        release(cluster, [KEPT], 1)
        cluster.save(incident.terminal.folder / "backup.snap")
        release(cluster, slow, 1)
        witness.visit()
        before = observe(cluster)
        stopping = {task for task in before.tasks if task.job != KEPT.name}

        plan = operator.plan("backup.snap")
        operator.save_data(plan)
        restored = operator.restore(plan)
        assert stopping <= all_tasks(cluster), "the rollback has to begin before the tasks end"
        incident.finish(incident.repair(operator.roll_back(restored)))
        until(lambda: stopping.isdisjoint(all_tasks(cluster)), "the end of the old tasks")

        def find_faults():
            world = observe(cluster)
            for job in (KEPT, *slow):
                if len(world.answers(job.name)) != job.count:
                    yield f"{job.name}: {len(world.answers(job.name))} of {job.count} tasks answer"
            yield from witness.lost_rows(before, world)

        incident.complain("after the rollback", incident.settle(find_faults, 60))
        incident.say("The nodes", observe(cluster).table())
        cluster.nodes["node-a"].restart_agent()
        incident.time_passes()
        incident.complain("after a restart of the agent", incident.settle(find_faults, 60))
        assert observe(cluster).servers(KEPT.name) == before.servers(KEPT.name)
        assert incident.report() == []
