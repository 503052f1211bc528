"""A job that must run once is not restarted while a client may still run its newer task."""

import math

import pytest

from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk
from snapkit.restore.upload.after.removed_allocations import RemovedAllocations
from tests.restore.node_states import alloc, job
from tests.restore.recovery import FOLLOWS

pytestmark = pytest.mark.runs("always")


def removed(recovery):
    """Return the removed allocations, and the restored allocation that has ended."""
    recovery.cluster.has_acls = False  # so that no client shows that it is idle
    recovery.check()
    workloads = recovery.checked.workloads
    return RemovedAllocations(recovery.session, workloads), workloads.allocations[0]


def deadlines(recovery):
    allocations, dead = removed(recovery)
    return allocations.stop_deadlines(dead)


@pytest.mark.runs("ci")
def test_a_repair_waits_for_the_newer_task_and_for_those_before_it_in_the_queue(recovery):
    recovery.release("single", kill_timeout=30)
    recovery.add_newer("neighbour", kill_timeout=40)
    recovery.add_newer("other", kill_timeout=40)
    recovery.cluster.has_acls = False
    recovery.upload()
    recovery.check(FOLLOWS)
    assert min(recovery.cluster.stop_times) >= 70


def test_a_client_without_a_probe_has_no_deadline_even_if_it_is_idle_or_its_disk_is_saved(recovery):
    recovery.release("db", sticky=True)
    recovery.upload()
    recovery.session.record_disks(DiskRecord((SavedDisk("default", "db.g[0]", "n1", "newer-db", "n0", "00000000-db"),)))
    removed(recovery)[0].record_idle({"n1"})
    assert deadlines(recovery) == {"n1": math.inf}


def test_on_new_servers_each_client_counts_until_it_has_had_a_probe_or_its_advised_restart(recovery):
    recovery.lose("single")
    recovery.add_newer("unrelated")
    recovery.has_new_servers = True
    recovery.upload()
    assert deadlines(recovery) == {"n0": math.inf, "n1": math.inf}
    recovery.journal.write("probe", "done", obeying=["n0"], not_probed=["n1"])
    recovery.journal.end("restored", "")
    recovery.journal.write("probe", "done", ignoring=["n0"], not_probed=["n1"])
    assert deadlines(recovery)["n1"] == math.inf
    recovery.journal.write("probe", "done", obeying=["n0"], not_probed=["n1"])
    assert deadlines(recovery)["n1"] < math.inf


@pytest.mark.parametrize("is_rollback", [True, False], ids=["rollback", "second restore"])
def test_a_task_that_an_earlier_upload_has_removed_may_still_be_stopping(recovery, is_rollback):
    recovery.lose("single")
    recovery.add_newer("unrelated")
    if not is_rollback:
        recovery.newer.append(alloc("00000000-single", job("single"), node="n0"))
    recovery.is_rollback = is_rollback
    recovery.upload()
    recovery.journal.write("probe", "done", obeying=["n0"])
    assert list(deadlines(recovery)) == ["n0"]


def test_a_probe_before_the_upload_does_not_count(recovery):
    recovery.release("single")
    recovery.journal.write("probe", "done", obeying=["n1"])
    recovery.journal.write("upload", "done")
    recovery.upload()
    assert deadlines(recovery) == {"n1": math.inf}
