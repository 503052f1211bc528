"""Few writes since the backup: the operator keeps the sticky data after a total loss, and through a rollback."""

import pytest

from tests.containers import moves
from tests.containers.cluster import container_cluster
from tests.containers.incident import Incident
from tests.containers.jobs import Job
from tests.containers.scenario import WORKERS, desired, release
from tests.containers.witness import Witness
from tests.containers.world import all_tasks, observe

KEPT = Job("kept-sticky", "raw_exec", sticky=True)
#: Static ports are left to the busy day, because their steps take another round of restarts.
RELEASED = (Job("agent", "raw_exec", "system"), Job("db", sticky=True, migrate=False, node="node-c"))
JOBS = (KEPT, *RELEASED, *moves.MOVED, moves.SWAPPED)
#: The release of each job in the backup, and at the end of the day.
IN_BACKUP = {job.name: 1 for job in JOBS}
NEWEST = IN_BACKUP | {job.name: 2 for job in (*RELEASED, *moves.MOVED)}
#: More than the whole day has. So the restore passes the index of the clients, as it does after a very quiet day.
WRITES = 600


@pytest.fixture
def incident(tmp_path):
    with container_cluster(tmp_path, min_heartbeat_ttl="3s") as cluster:
        yield Incident(cluster, print)


def stage(incident):
    """Live through the day, call the operator, and return the world at the time of the backup."""
    cluster = incident.cluster
    cluster.add_nodes({name: {} for name in WORKERS})
    witness = Witness(cluster, JOBS)
    incident.call_operator(witness)
    moves.place_replicas(cluster)
    release(cluster, JOBS, 1)
    witness.visit()
    cluster.save(incident.terminal.folder / "backup.snap")
    at_backup = observe(cluster)

    moves.swap_replicas(cluster)
    release(cluster, (*RELEASED, *moves.moved()), 2)
    witness.visit()
    return at_backup


def check(incident, stage, at_backup, releases):
    def find_faults():
        world = observe(incident.cluster)
        for job in JOBS:
            found = [(task.release, task in world.answering) for task in world.servers(job.name)]
            if found != [(releases[job.name], True)] * desired(job):
                yield f"{job.name}: its releases, and whether they answer: {found}"
        yield from incident.witness.lost_rows(at_backup, world)

    incident.complain(stage, incident.settle(find_faults))
    incident.say(f"The nodes {stage}", observe(incident.cluster).table())


@pytest.mark.runs("release")
def test_the_data_survives_if_the_clients_follow_new_servers_without_a_restart(incident):
    at_backup = stage(incident)
    incident.lose_server(writes=WRITES)
    operator = incident.operator
    outcome = operator.restore_at_prompt("backup.snap")

    def newer_tasks():
        return [f"{task.job} does not stop" for task in all_tasks(incident.cluster) if task.release == 2]

    incident.complain("without a restart", incident.settle(newer_tasks))
    outcome = incident.finish(incident.repair(outcome))
    check(incident, "after the restore", at_backup, IN_BACKUP)
    assert incident.report() == []
    assert "--rollback" not in outcome.text


def test_the_data_survives_a_restore_in_place_and_its_rollback(incident):
    at_backup = stage(incident)
    operator = incident.operator
    plan = operator.plan("backup.snap")
    operator.save_data(plan)
    outcome = incident.finish(incident.repair(operator.restore(plan)))
    check(incident, "after the restore", at_backup, IN_BACKUP)

    incident.time_passes()
    incident.finish(incident.repair(operator.roll_back(outcome)))
    check(incident, "after the rollback", at_backup, NEWEST)
    assert incident.report() == []
