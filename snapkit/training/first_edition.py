"""The course up to snapkit 0.8.0, for the notebooks and the progress that learners have kept.

These notebooks name an exercise by its number, and their answers come from other snapshots. So the number is also the
key of their progress and files, and they never mix with those of today's exercises.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import snapkit
from snapkit._internal.files import path_is_dir
from snapkit.training.answers import Solution, name, record_name
from snapkit.training.exercises import PLANS, object_name, read_content
from snapkit.training.learner import FILES, CourseFolder, ExerciseContent

WEB = ("shop", "web")


def _read_one(exercise: Any) -> Iterator[Solution]:
    snapshot = snapkit.open(exercise.folder / "backup.snap")
    allocs = snapshot.table("allocs", ["ClientStatus", "DesiredStatus"])
    desired = float((allocs["DesiredStatus"] == "run").sum())
    # a: How many allocations are running?
    yield Solution("a", float((allocs["ClientStatus"] == "running").sum()), {"all": len(allocs), "meant": desired})
    # b: With which exit code did the failed task end?
    yield Solution("b", float(snapshot.table("task_states").query("Failed")["LastExitCode"].max()))
    # c: Which client gets no new allocations?
    nodes = snapshot.nodes
    ineligible = nodes["Name"][nodes["SchedulingEligibility"] == "ineligible"]
    yield Solution("c", [record_name("nodes", [id], node) for id, node in ineligible.items()])
    # d: How many allocations of front should run?
    counts = {group["Name"]: group["Count"] for group in snapshot.get("jobs", *WEB)["TaskGroups"]}
    monday = snapshot.get("job_versions", *WEB, 0)["TaskGroups"][0]["Count"]
    yield Solution("d", counts["front"], {"both": sum(counts.values()), "monday": monday})
    # e: Which table has the most bytes?
    largest = snapshot.tables.sort_values("Bytes").reset_index().iloc[-1]
    yield Solution("e", [name(largest["Table"]) | name(largest["Type"])])
    # f: Which job did somebody scale for black friday?
    scaled = dict.fromkeys(snapshot.search("black friday")["Key"])
    yield Solution("f", [record_name("jobs", key) for key in scaled])


def _the_intruder(exercise: Any) -> Iterator[Solution]:
    evening, night, morning = (
        snapkit.open(exercise.folder / f"{time}.snap") for time in ("evening", "night", "morning")
    )
    changed = list(snapkit.compare(evening, night, tables=["jobs"]).objects["Key"])
    # a: Which jobs did somebody register in the night?
    yield Solution("a", [record_name("jobs", key) for key in changed])
    # b: Which token was used to register the other jobs?
    known = set(evening.jobs["NomadTokenID"])
    [intruder] = {night.get("jobs", *key)["NomadTokenID"] for key in changed} - known
    mistake = frozenset().union(*map(name, [*known, *evening.acl_tokens["Name"][list(known)]]))
    yield Solution(
        "b", [record_name("acl_tokens", [intruder], night.acl_tokens["Name"][intruder])], {"known": [mistake]}
    )
    # c: Which policy gave this token excessive permissions?
    yield Solution(
        "c", [record_name("acl_policies", [policy]) for policy in night.get("acl_tokens", intruder)["Policies"]]
    )
    # d: Which task was added to the job web?
    tasks = _tasks_by_name(night.get("jobs", *WEB, reveal=True))
    [added_task] = tasks.keys() - _tasks_by_name(evening.get("jobs", *WEB))
    yield Solution("d", [name(added_task)])
    # e: To which host did this task send data?
    [address] = tasks[added_task]["Env"].values()
    yield Solution("e", [name(address) | name(address.rpartition(":")[0])])  # with or without its port
    # f: Which version of web still has the task?
    versions = [key for key in morning.job_versions.index if key[:2] == WEB]
    [infected] = [key[2] for key in versions if added_task in _tasks_by_name(morning.get("job_versions", *key))]
    yield Solution("f", float(infected), {"current": morning.get("jobs", *WEB)["Version"]})


def _tasks_by_name(job: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    return {task["Name"]: task for group in job["TaskGroups"] for task in group["Tasks"]}


def _one_job_back(exercise: Any) -> Iterator[Solution]:
    effects = exercise.effects()
    # a: Which two objects are missing?
    yield Solution("a", [object_name(effect) for effect in effects if effect.happens == "comes back"])
    # b: What would you lose in a restore?
    yield Solution("b", [object_name(effect) for effect in effects if effect.happens != "comes back"])


def _exercise_contents() -> Iterator[ExerciseContent]:
    differences = read_content("first_edition.toml")
    solutions = {2: _read_one, 4: _the_intruder, 5: _one_job_back}
    for number, plan in PLANS.items():
        fields = differences.get(number, {})
        fields["questions"] = {**plan.questions, **fields.get("questions", {})}
        fields["solutions"] = solutions.get(number, plan.solutions)
        yield replace(plan, key=str(number), **fields)


FIRST_EDITION: Mapping[int, ExerciseContent] = {plan.number: plan for plan in _exercise_contents()}


def plans_of(course: CourseFolder) -> dict[int, ExerciseContent]:
    """Return a learner's exercises. Each stays in the edition of their copy until they reset it."""
    progress = course.progress()
    plans = dict(PLANS)
    for number, old in FIRST_EDITION.items():
        has_old = old.key in progress or path_is_dir(course.folder / FILES / old.key)
        if has_old and PLANS[number].key not in progress:
            plans[number] = old
    return plans
