"""The solutions of the six exercises, computed from the snapshots. `exercises.toml` has the questions and hints.

There is a function for each exercise. It yields the solutions in the order of the questions, so that a check computes
only those up to its question. Questions about the state of a cluster have none: `judge_state()` in `live.py` answers
them. `name()` returns all accepted spellings of a name.
"""

from __future__ import annotations

import hashlib
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from importlib.resources import files
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple

import snapkit
from snapkit._internal.schema.codec import unpack
from snapkit._internal.schema.types import BY_BYTE
from snapkit.errors import SnapshotError
from snapkit.restore.planning.impact import Effect
from snapkit.training.answers import Expected, Feedback, Name, judge_answer, name
from snapkit.training.exercise_files import shelf
from snapkit.training.learner import ExerciseContent, Question

WEB = ("shop", "web")


class Solution(NamedTuple):
    """The solution of a question."""

    letter: str
    expected_answer: Expected
    mistakes: Mapping[str, Expected] = MappingProxyType({})  # wrong answers, by the names of their replies


def _what_a_snapshot_is(exercise: Any) -> Iterator[Solution]:
    file = exercise.folder / "backup.snap"
    snapshot = snapkit.open(file)
    sums = {member.name: member.sha256 for member in snapshot.archive.members}
    # a: Which files are in it?
    yield Solution("a", [name(member) for member in sums])
    # b: What is the SHA-256 checksum of state.bin?
    others = {"archive": hashlib.sha256(file.read_bytes()).hexdigest(), **sums}
    yield Solution("b", [name(sums["state.bin"])], {each: [name(digest)] for each, digest in others.items()})
    # c: When was it taken?
    assert snapshot.meta.created is not None
    yield Solution("c", snapshot.meta.created)
    # d: What is the type of the first record?
    byte, packed = next(snapshot.raw())
    kind = BY_BYTE[byte]
    accepted = name(byte) | name(f"0x{byte:02x}") | name(chr(byte)) | name(kind.name) | name(kind.table)
    yield Solution("d", [accepted], {"header": [name(128) | name("0x80") | name("80")]})
    # e: What is the Key of the first record?
    yield Solution("e", [name(unpack(packed)[b"Key"].decode())])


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
    yield Solution("c", [name(id) | name(node) for id, node in ineligible.items()])
    # d: How many allocations of front should run?
    counts = {group["Name"]: group["Count"] for group in snapshot.get("jobs", *WEB)["TaskGroups"]}
    monday = snapshot.get("job_versions", *WEB, 0)["TaskGroups"][0]["Count"]
    yield Solution("d", counts["front"], {"both": sum(counts.values()), "monday": monday})
    # e: Which table has the most bytes?
    largest = snapshot.tables.sort_values("Bytes").reset_index().iloc[-1]
    yield Solution("e", [name(largest["Table"]) | name(largest["Type"])])
    # f: Which job did somebody scale for black friday?
    scaled = dict.fromkeys(snapshot.search("black friday")["Key"])
    yield Solution("f", [_record("jobs", key) for key in scaled])


def _damaged_backups(exercise: Any) -> Iterator[Solution]:
    # a: Which files can't be opened?
    yield Solution("a", [_file(file) for file in shelf() if not _opens(exercise.folder / file)])
    # b: Which file is the good backup?
    by_kind = {kind: [_file(file)] for file, kind in shelf().items()}
    yield Solution("b", by_kind["whole"], by_kind)
    # c: What is wrong with each file?
    yield Solution("c", shelf())


def _opens(path: Path) -> bool:
    try:
        snapkit.open(path).close()
    except SnapshotError:
        return False
    return True


def _file(file: str) -> Name:
    return name(file) | name(file.removesuffix(".snap"))


def _the_intruder(exercise: Any) -> Iterator[Solution]:
    evening, night, morning = (
        snapkit.open(exercise.folder / f"{time}.snap") for time in ("evening", "night", "morning")
    )
    changed = list(snapkit.compare(evening, night, tables=["jobs"]).objects["Key"])
    # a: Which jobs did somebody register in the night?
    yield Solution("a", [_record("jobs", key) for key in changed])
    # b: Which token was used to register the other jobs?
    known = set(evening.jobs["NomadTokenID"])
    [intruder] = {night.get("jobs", *key)["NomadTokenID"] for key in changed} - known
    mistake = frozenset().union(*map(name, [*known, *evening.acl_tokens["Name"][list(known)]]))
    yield Solution("b", [name(intruder) | name(night.acl_tokens["Name"][intruder])], {"known": [mistake]})
    # c: Which policy gave this token excessive permissions?
    yield Solution("c", [name(policy) for policy in night.get("acl_tokens", intruder)["Policies"]])
    # d: Which task was added to the job web?
    tasks = _tasks(night.get("jobs", *WEB, reveal=True))
    [added_task] = tasks.keys() - _tasks(evening.get("jobs", *WEB))
    yield Solution("d", [name(added_task)])
    # e: To which host did this task send data?
    [address] = tasks[added_task]["Env"].values()
    yield Solution("e", [name(address) | name(address.rpartition(":")[0])])  # with or without its port
    # f: Which version of web still has the task?
    versions = [key for key in morning.job_versions.index if key[:2] == WEB]
    [infected] = [key[2] for key in versions if added_task in _tasks(morning.get("job_versions", *key))]
    yield Solution("f", float(infected), {"current": morning.get("jobs", *WEB)["Version"]})


def _tasks(job: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    return {task["Name"]: task for group in job["TaskGroups"] for task in group["Tasks"]}


def _one_job_back(exercise: Any) -> Iterator[Solution]:
    effects = exercise.effects()
    # a: Which two objects are missing?
    yield Solution("a", [_object(effect) for effect in effects if effect.happens == "comes back"])
    # b: What would you lose in a restore?
    yield Solution("b", [_object(effect) for effect in effects if effect.happens != "comes back"])


def _object(effect: Effect) -> Name:
    return _record(effect.table, effect.key) | name(effect.name or effect.key[-1])


def _record(table: str, key: Sequence[object]) -> Name:
    """Return the accepted names of a record: its key, with or without the table before it, or the end of its key."""
    return name(*key, alone=True) | name(table, *key)


def _the_drill(exercise: Any) -> Iterator[Solution]:
    mistakes = {file: [_file(file)] for file in ("friday.snap", "wednesday.snap")}
    # a: Which backup do you restore?
    yield Solution("a", [_file(exercise.backup_name)], mistakes)
    # c: Which tokens stopped working?
    ended = [each for each in exercise.effects() if each.table == "acl_tokens" and each.happens == "goes away"]
    yield Solution("c", [name(token.key[0]) | name(token.name) for token in ended])


SOLUTIONS = (_what_a_snapshot_is, _read_one, _damaged_backups, _the_intruder, _one_job_back, _the_drill)


def judge(exercise: Any, letter: str, answer: Any) -> Feedback:
    """Return the feedback on an answer, or "" if it is correct. Common mistakes get specific feedback."""
    plan: ExerciseContent = exercise.plan
    question = plan.questions[letter]
    if question.of_state:
        return str(exercise.judge_state())
    solution = next(each for each in SOLUTIONS[plan.number - 1](exercise) if each.letter == letter)
    feedback = judge_answer(answer, solution.expected_answer, question.what)
    if feedback:
        for mistake, expected_answer in solution.mistakes.items():
            if mistake in question.mistakes and not judge_answer(answer, expected_answer):
                return question.mistakes[mistake]
    return feedback


def _contents() -> Iterator[ExerciseContent]:
    document = tomllib.loads(files(__package__).joinpath("exercises.toml").read_text(encoding="utf-8"))
    for number, content in document.items():
        questions = {letter: Question(**each) for letter, each in content.pop("questions").items()}
        yield ExerciseContent(int(number), questions=questions, **content)


#: The content of each exercise, by its number.
PLANS: Mapping[int, ExerciseContent] = MappingProxyType({plan.number: plan for plan in _contents()})
