"""The solutions of the six exercises, computed from the snapshots. `exercises.toml` has the questions and hints.

There is a function for each exercise. It yields the solutions in the order of the questions, so that a check computes
only those up to its question. Questions about the state of a cluster have none: `judge_state()` in `live.py` answers
them. `name()` returns all accepted spellings of a name.
"""

from __future__ import annotations

import hashlib
import tomllib
from collections.abc import Iterator, Mapping
from importlib.resources import files
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

import snapkit
from snapkit._internal.schema.codec import unpack
from snapkit._internal.schema.types import BY_BYTE
from snapkit.errors import SnapshotError
from snapkit.restore.planning.object_effects import Effect
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.training.answer_objects import simplified
from snapkit.training.answers import (
    Feedback,
    Name,
    Solution,
    Unreadable,
    file_name,
    judge_answer,
    name,
    only,
    record_name,
    text_of,
    written,
)
from snapkit.training.exercise_files import DAYS, shelf
from snapkit.training.learner import ExerciseContent, Question

if TYPE_CHECKING:
    import pandas as pd


def _what_a_snapshot_is(exercise: Any) -> Iterator[Solution]:
    file = exercise.folder / "backup.snap"
    snapshot = snapkit.open(file)
    sums = {member.name: member.sha256 for member in snapshot.archive.members}
    # a: Which files are in it?
    yield Solution("a", [name(member) for member in sums])
    # b: What is the SHA-256 checksum of state.bin?
    others = {"archive": hashlib.sha256(file.read_bytes()).hexdigest(), **sums}
    mistakes = {each: [name(digest)] for each, digest in others.items()}
    yield Solution("b", [name(sums["state.bin"])], mistakes, field="sha256")
    # c: When was it taken?
    assert snapshot.meta.created is not None
    yield Solution("c", snapshot.meta.created, field="created")
    # d: What is the type of the first record?
    byte, packed = next(snapshot.raw())
    kind = BY_BYTE[byte]
    accepted = name(byte) | name(f"0x{byte:02x}") | name(chr(byte)) | name(kind.name) | name(kind.table)
    yield Solution("d", [accepted], {"header": [name(128) | name("0x80") | name("80")]})
    # e: What is the Key of the first record?
    yield Solution("e", [name(unpack(packed)[b"Key"].decode())])


def _why_is_it_down(exercise: Any) -> Iterator[Solution]:
    backups = {day: snapkit.open(exercise.folder / f"{day}.snap") for day in DAYS}
    monday, friday = backups["monday"], backups["friday"]
    health = snapkit.health(friday)
    down = [record_name("jobs", key) for key in health.query("Down").index]
    stopped = [record_name("jobs", key) for key in health.query("State == 'stopped'").index]
    # a: Which jobs are down?
    yield Solution("a", down, {"stopped": down + stopped})
    # b: With which exit code does storefront end?
    failed = friday.table("task_states").query("Failed and JobID == 'storefront'")
    yield Solution("b", float(failed["LastExitCode"].max()), field="LastExitCode")
    # c: Which other job probably explains that?
    yield Solution("c", stopped)
    # d: Which changed object is the cause for checkout?
    [policy] = _changed_keys(monday, friday, "acl_policies")
    drained = friday.nodes.query("SchedulingEligibility == 'ineligible'")
    nodes = [record_name("nodes", [node_id], label) for node_id, label in drained["Name"].items()]
    variable = record_name("variables", ["default", "shared/db"])
    yield Solution("d", [record_name("acl_policies", policy)], {"trigger": nodes, "variable": [variable]})
    # e: On which node was the trigger?
    yield Solution("e", nodes)
    # f: Which is the newest backup with the working version of that object?
    working = [day for day in DAYS if not _changed_keys(monday, backups[day], "acl_policies")]
    later = [file_name(f"{day}.snap") for day in DAYS if day not in working]
    yield Solution("f", [file_name(f"{working[-1]}.snap")], {"changed": [frozenset().union(*later)]})


def _changed_keys(before: Snapshot, after: Snapshot, table: str) -> list[tuple[str, ...]]:
    return list(snapkit.compare(before, after, tables=[table]).objects["Key"])


def _damaged_backups(exercise: Any) -> Iterator[Solution]:
    # a: Which files can't be opened?
    yield Solution("a", [file_name(file) for file in shelf() if not _can_open(exercise.folder / file)])
    # b: Which file is the good backup?
    by_kind = {kind: [file_name(file)] for file, kind in shelf().items()}
    yield Solution("b", by_kind["whole"], by_kind)
    # c: What is wrong with each file?
    yield Solution("c", shelf())


def _can_open(path: Path) -> bool:
    try:
        open_snapshot(path).close()  # without its notes, which would give answers away
    except SnapshotError:
        return False
    return True


def _the_intruder(exercise: Any) -> Iterator[Solution]:
    tuesday, wednesday, thursday = (snapkit.open(exercise.folder / f"{day}.snap") for day in DAYS[1:4])
    # a: Which job did the intruder run?
    [key] = wednesday.jobs.index.difference(thursday.jobs.index)
    yield Solution("a", [record_name("jobs", key)])
    # b: Which token registered it?
    job = wednesday.get("jobs", *key, reveal=True)
    used_token = _token_names(wednesday.acl_tokens.loc[[job["NomadTokenID"]]])
    yield Solution("b", used_token)
    # c: To which host did the job connect?
    [address] = job["TaskGroups"][0]["Tasks"][0]["Env"].values()
    host, _, _ = address.rpartition(":")
    yield Solution("c", [name(address) | name(host)])
    # d: Which policy was a second way in?
    [policy] = _changed_keys(tuesday, wednesday, "acl_policies")
    yield Solution("d", [record_name("acl_policies", policy)])
    # e: Which of today's tokens must be replaced?
    management = _token_names(thursday.acl_tokens.query("Type == 'management'"))
    tokens = _token_names(thursday.acl_tokens)
    all_tokens = ("all", "all of them", "all tokens", f"all {len(tokens)}", "every token")
    yield Solution("e", tokens, {"deleted": used_token, "management": management}, all_tokens)
    # f: When do you store the new password?
    too_early = {choice: [name(choice)] for choice in ("at once", "after the lock-out")}
    yield Solution("f", [name("after the check") | name("after check")], too_early)


def _token_names(tokens: pd.DataFrame) -> list[Name]:
    return [record_name("acl_tokens", [accessor], label) for accessor, label in tokens["Name"].items()]


def _one_job_back(exercise: Any) -> Iterator[Solution]:
    effects = exercise.effects()
    # a: Which two objects are missing?
    yield Solution("a", [object_name(effect) for effect in effects if effect.happens == "comes back"])
    # b: Which objects would a restore delete?
    deleted = [object_name(effect) for effect in effects if effect.happens == "goes away"]
    undone = [object_name(effect) for effect in effects if effect.happens != "comes back"]
    yield Solution("b", deleted, {"reverted": undone})


def object_name(effect: Effect) -> Name:
    """Return the accepted spellings of an object in a plan."""
    return record_name(effect.table, effect.key, effect.name)


def _the_drill(exercise: Any) -> Iterator[Solution]:
    mistakes = {file: [file_name(file)] for file in ("friday.snap", "wednesday.snap")}
    # a: Which backup do you restore?
    yield Solution("a", [file_name(exercise.backup_name)], mistakes)
    # c: Which tokens stopped working?
    ended = [each for each in exercise.effects() if each.table == "acl_tokens" and each.happens == "goes away"]
    yield Solution("c", [object_name(token) for token in ended])


SOLUTIONS = (_what_a_snapshot_is, _why_is_it_down, _damaged_backups, _the_intruder, _one_job_back, _the_drill)


def judge(exercise: Any, letter: str, answer: Any) -> tuple[Feedback, str]:
    """Return the feedback on an answer, which is "" if it is correct, and the answer as text for the summary page."""
    plan: ExerciseContent = exercise.plan
    if plan.questions[letter].of_state:
        return str(exercise.judge_state()), ""
    solution = next(each for each in plan.solutions(exercise) if each.letter == letter)
    answer = simplified(getattr(answer, solution.field, answer) if solution.field else answer)
    return _feedback(exercise, solution, answer), written(answer)


def _feedback(exercise: Any, solution: Solution, answer: Any) -> Feedback:
    """Grade an answer. Common mistakes get a reason, others a pointer to the hints."""
    letter = solution.letter
    question: Question = exercise.plan.questions[letter]
    feedback = judge_answer(answer, solution.expected_answer, question.what)
    if isinstance(feedback, Unreadable):
        return feedback
    if not feedback or text_of(only(answer)) in solution.in_words:
        return ""
    for mistake, expected_answer in solution.mistakes.items():
        if mistake in question.mistakes and not judge_answer(answer, expected_answer):
            return question.mistakes[mistake]
    return f'{feedback} For a hint, run `{exercise.variable}.hint("{letter}")`.'


def read_content(file: str) -> dict[int, dict[str, Any]]:
    """Return the fields of `ExerciseContent` in a TOML file of this package, by the number of the exercise."""
    document = tomllib.loads(files(__package__).joinpath(file).read_text(encoding="utf-8"))
    for content in document.values():
        content["questions"] = {letter: Question(**each) for letter, each in content["questions"].items()}
    return {int(number): content for number, content in document.items()}


def _exercise_contents() -> Iterator[ExerciseContent]:
    for number, content in read_content("exercises.toml").items():
        yield ExerciseContent(number, solutions=SOLUTIONS[number - 1], **content)


#: The content of each exercise, by its number.
PLANS: Mapping[int, ExerciseContent] = MappingProxyType({plan.number: plan for plan in _exercise_contents()})
