"""The judges of a recovery can fail. This needs no cluster."""

from types import SimpleNamespace

import pytest

from tests.containers import witness
from tests.containers.jobs import Job
from tests.containers.world import Task, World

JOBS = (Job("single"), Job("web", count=2), Job("db", count=2, sticky=True))


def task(job, number, node):
    return Task(job, "server", node, alloc=f"{job}-{number}-{node}", pid=1, replica=f"{job}.app[{number}]")


def world(tasks, rows):
    return World(frozenset(tasks), frozenset(), frozenset(), rows, {}, (), ())


@pytest.mark.parametrize(
    ("job", "numbers", "is_fault"),
    [("single", (0, 0), True), ("db", (0, 0), True), ("db", (0, 1), False), ("web", (0, 0), False)],
)
def test_a_second_copy_is_a_fault_only_for_what_must_run_once(monkeypatch, job, numbers, is_fault):
    tasks = {task(job, number, node) for number, node in zip(numbers, "ab", strict=True)}
    monkeypatch.setattr(witness, "all_tasks", lambda _: tasks)
    watching = witness.Witness(SimpleNamespace(), JOBS)
    monkeypatch.setattr(watching, "_write_row", lambda _: None)
    watching.visit()
    assert bool(watching.twice) == is_fault


@pytest.mark.parametrize(
    ("found", "is_fault"), [(["1", "2"], False), (["1"], True), (["3", "4"], True), (["1", "2", "3"], True)]
)
def test_a_replica_needs_all_its_rows_and_no_others(found, is_fault):
    before, after = task("db", 0, "a"), task("db", 0, "b")
    watching = witness.Witness(SimpleNamespace(), JOBS)
    watching.rows[watching.slot(before)] = ["1", "2"]
    faults = list(watching.lost_rows(world([before], {}), world([after], {after.alloc: found})))
    assert bool(faults) == is_fault
