"""Collects what the reader of the report should do: one line for the first screen, and the steps with commands."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Sequence
from itertools import cycle
from string import ascii_lowercase
from typing import NamedTuple

from snapkit.analysis.triage.rotation_list import RotationRow, review_rows, rotation_list
from snapkit.errors import SnapshotError
from snapkit.overview.evidence_files import EvidenceFile
from snapkit.overview.headline import MAX_CLAUSE, how_ended, named_jobs
from snapkit.overview.story import JobStory, Story
from snapkit.raftlog.verbs import Verb
from snapkit.report.picture import capitalized, short_job_name
from snapkit.report.text import counted, key_text, listed

MAX_OPEN = 5  # steps of a plan before its fold
MAX_NAMES = 4  # in one step
MIN_SHARING = 3  # jobs with one problem, which is then the place to start
#: Listing the secrets decodes every version of every job, which would double the time of a large report.
MAX_BYTES_FOR_SECRETS = 50_000_000  # of all states together
NO_LIMIT = "--limit 0 (in Python: rows=None)"
TOKEN_FILE = "incident-token.txt"
#: It appends to the file, so that a second attempt can't destroy the only token. Nomad 1.4 has no `-json` here.
SWITCH_TOKEN = (
    f"(umask 077 && nomad acl token create -type=management -global -name=incident >>{TOKEN_FILE})"
    f" && export NOMAD_TOKEN=$(awk '/^Secret ID/ {{print $4}}' {TOKEN_FILE} | tail -n 1)"
)


class Step(NamedTuple):
    title: str
    text: str
    commands: Sequence[str] = ()
    names: str = ""  # of the objects that it is about
    #: The name and the command of each object. They stand apart, because pasting all could delete the reader's token.
    choices: Sequence[tuple[str, str]] = ()


class Plan(NamedTuple):
    """Steps with one aim."""

    title: str
    remark: str
    steps: Sequence[Step]
    open_count: int = MAX_OPEN  # the steps before the fold. With 0, the whole plan is folded


class Rotation(NamedTuple):
    """What to review and rotate, if a change was an attack."""

    rows: Sequence[RotationRow] = ()
    has_secrets: bool = True  # False: it has only the objects to review
    problem: str = ""  # why it has no rows


def rotation_of(story: Story) -> Rotation:
    """Return the rotation list, if there is a finding to review."""
    if not story.to_review:
        return Rotation()
    try:
        if sum(snapshot.meta.size for snapshot in story.snapshots) > MAX_BYTES_FOR_SECRETS:
            return Rotation(review_rows(story.snapshots, story.log), has_secrets=False)
        frame = rotation_list(*story.snapshots, log=story.log)
    except SnapshotError as error:
        return Rotation(problem=str(error))
    return Rotation([RotationRow(*values) for values in frame.to_numpy().tolist()])


def what_to_do(story: Story, files: Sequence[EvidenceFile]) -> str:
    """Return the steps in a few words."""
    for_jobs = f"{_shared_problem(story)} {_for_jobs(story)}".strip()
    sentences = [for_jobs, _for_findings(story)]
    if not story.leads_with_jobs:
        sentences.reverse()
    if not story.snapshots:
        sentences.append("Get an intact copy, or an older backup. The folded sections show what could still be read.")
    elif any(file.verdict == "damaged" for file in files):
        sentences.append("Replace the damaged evidence with an intact copy.")
    elif story.jobs_problem or story.triage_problem or any(file.verdict == "errors" for file in files):
        sentences.append("Read the errors under Evidence.")
    elif any(file.verdict == "foreign" for file in files):
        sentences.append("Write one report for each cluster.")
    if any(sentences):
        return " ".join(filter(None, sentences))
    return "Nothing, as far as the snapshots show. If you suspect an attack, read the changes under Evidence."


def _shared_problem(story: Story) -> str:
    """Say where to start among many outages: with the cause or the symptom that most of them share."""
    if not story.is_dense or not story.down:
        return ""
    problems: Counter[tuple[str, str]] = Counter()
    for job in story.down:
        cause = job.explanation.cause if job.explanation else None
        if cause is None:
            problems["", job.reason] += 1
        else:  # The place tells the `version 1` of one job from that of another.
            problems[cause.place, cause.headline] += 1
    [((_, problem), count)] = problems.most_common(1)
    if count < MIN_SHARING or len(problem) > MAX_CLAUSE:
        return ""
    return f"Start with what {count:,} jobs share: {problem}."


def _for_jobs(story: Story) -> str:
    jobs = story.in_trouble
    traced = [job for job in jobs if job.explanation and job.explanation.cause]
    if traced and len(traced) == len(jobs):
        return f"Undo or repair the {'cause' if len(jobs) == 1 else 'causes'} named below."
    if traced:
        others = counted(len(jobs) - len(traced), "other job")
        return f"Undo or repair the causes named below, and follow up the symptoms of {others}."
    if jobs:
        return f"Follow up the {'symptom' if len(jobs) == 1 else 'symptoms'} of {named_jobs(jobs)}."
    if ended := [job for job in story.ended if job.place not in story.flagged]:
        return f"Check that {named_jobs(ended)} {'was' if len(ended) == 1 else 'were'} {how_ended(ended)} on purpose."
    if story.lost_nodes:
        return f"Check {counted(len(story.lost_nodes), 'unreachable node')}: {listed(story.lost_nodes, 3)}."
    if story.down_earlier:
        return "The outage is over. Check that its cause can't return."
    return ""


def _for_findings(story: Story) -> str:
    count = len(story.urgent or story.to_review)
    if not count:
        return ""
    changes = {1: "change 1", 2: "changes 1 and 2"}.get(count, f"changes 1 to {count:,}")
    sentence = f"Ask who made {changes}, and why."
    if story.urgent:
        lock_out = "revoke access" if story.has_tokens else "enable ACLs"
        sentence += f" If nobody can say, {lock_out}, undo the damage, and rotate the secrets."
    if others := len(story.to_review) - count:
        sentence += f" Then review {others:,} more."
    return sentence


def plans(story: Story, files: Sequence[EvidenceFile], rotation: Rotation, limit: int | None) -> list[Plan]:
    """Return the plans that have steps, the most urgent first. `limit`: the number of items of a list."""
    used = [file for file in files if file.verdict in ("intact", "errors")]
    repair = Plan("Bring the jobs back", "Suggestions. Check each against the live cluster.", _repairs(story, used))
    ordered = [Plan("Find out who made each change, and why", "", _inquiries(story, limit))]
    if story.to_review:
        ordered.append(_lockout_plan(story, _lockout(story, used, rotation, limit)))
    ordered.insert(0 if story.leads_with_jobs else len(ordered), repair)
    ordered.append(Plan("Check the evidence", "", _file_checks(files)))
    return [plan for plan in ordered if plan.steps]


def _repairs(story: Story, files: Sequence[EvidenceFile]) -> list[Step]:
    """Return one step for the jobs with the same cause and advice, and one for all that got no advice."""
    groups: dict[tuple[str, str, str], list[JobStory]] = {}
    without_advice = []
    for job in story.in_trouble:
        explanation = job.explanation
        if explanation is None or not explanation.advice:
            without_advice.append(job)
            continue
        problem = explanation.cause.headline if explanation.cause else job.reason
        groups.setdefault((problem, explanation.advice, explanation.command), []).append(job)
    steps = []
    for (problem, advice, command), jobs in groups.items():
        steps.append(Step(f"{_names(jobs)}: {problem}", advice, [command] if command else []))
    if without_advice:
        job_name = key_text(without_advice[0].key)
        command = " ".join(["snapkit why", shlex.quote(job_name), *(file.argument for file in files)])
        can_be_pasted = job_name.isprintable() and not job_name.startswith("-")
        text = "This page has no next step. To see what the snapshots know about a job:"
        steps.append(Step(_names(without_advice), text, [command] if can_be_pasted else []))
    return steps


def _names(jobs: Sequence[JobStory]) -> str:
    return listed([job.name for job in jobs], MAX_NAMES)


def _inquiries(story: Story, limit: int | None) -> list[Step]:
    steps = []
    for number, finding in enumerate(story.to_review[:limit], 1):
        commands = [finding.advice] if finding.advice else []
        steps.append(Step(f"{number}. {capitalized(finding.subject)}", finding.why, commands))
    if unlisted := len(story.to_review) - len(steps):
        steps.append(Step(f"{counted(unlisted, 'more change')} to review", f"To see all, use {NO_LIMIT}."))
    return steps


def _lockout_plan(story: Story, steps: Sequence[Step]) -> Plan:
    """Return the plan against an attack. It is folded unless a finding is urgent."""
    assumption = "Assumes that a management token leaked."
    if not story.has_tokens:
        assumption = "No snapshot has an ACL token."
        text = "Without ACLs, anybody who reaches the API can run jobs, and read the new secrets too."
        steps = [Step("Restrict access to the API, and enable ACLs", text), *steps]
    title = "If nobody can account for a change: lock out, in this order"
    return Plan(title, assumption, _lettered(steps), len(steps) if story.urgent else 0)


def _lettered(steps: Sequence[Step]) -> list[Step]:
    """Put steps in order with letters, because numbers refer to findings."""
    lettered = []
    for letter, step in zip(cycle(ascii_lowercase), steps):
        lettered.append(step._replace(title=f"{letter}. {step.title}"))
    return lettered


def _lockout(story: Story, files: Sequence[EvidenceFile], rotation: Rotation, limit: int | None) -> list[Step]:
    """Return one step for each kind of object in the rotation list, and the call that lists what the page lacks."""
    if rotation.problem:
        return [Step("The list is missing", rotation.problem)]
    groups: dict[tuple[str, str], list[RotationRow]] = {}
    for row in rotation.rows:
        groups.setdefault((row.step, row.kind), []).append(row)
    access = []
    secrets = []
    for (step, kind), group in groups.items():
        if step == "review" or kind == "token":
            access.append(_lockout_step(group, limit))
        else:
            secrets.append(_lockout_step(group, limit))
    # An intruder with access can start a job again, and a job that still runs can read the new secrets.
    steps = [*_revoke_access(access), *_flagged_jobs(story), *secrets]
    arguments = [repr(file.source) for file in files]
    if story.log is not None:
        arguments.append(f"log={story.log.source!r}")
    call = f"snapkit.rotation_list({', '.join(arguments)})"
    if not rotation.has_secrets:
        text = "The snapshots are too large for this page to list the secrets. In Python:"
        steps.append(Step("Rotate the tokens, the root keys and all other secrets", text, [call]))
    elif limit is not None and len(rotation.rows) > limit:
        steps.append(Step("Work through the whole list", "This page has only its first rows. In Python:", [call]))
    return steps


def _revoke_access(revocations: Sequence[Step]) -> list[Step]:
    """Begin with a token that none of these steps deletes, and end with a look at the tokens that are left."""
    if not revocations:
        return []
    text = (
        f"The next steps can delete your token. This saves a new one in {TOKEN_FILE}. Go on only if it works."
        " Other management tokens can read it, so replace it again when they are deleted."
    )
    switch = Step("Switch to a new management token", text, [SWITCH_TOKEN])
    text = "This page lacks the tokens that were created after its evidence. Delete each one that nobody knows."
    newer = Step("Look for newer tokens", text, ["nomad acl token list"])
    return [switch, *revocations, newer]


def _flagged_jobs(story: Story) -> list[Step]:
    """Return a step for the flagged jobs that can still run. It has no command, because only a person can decide."""
    names = {job.name for job in story.present if job.place in story.flagged and job.now.word != "stopped"}
    last_index = story.snapshots[-1].meta.index or 0
    for finding in story.to_review:
        for action in finding.actions:
            is_only_in_log = action.latest_index > last_index  # So no snapshot shows whether the job runs.
            if action.table == "jobs" and action.action == Verb.REGISTERED and is_only_in_log:
                names.add(short_job_name(key_text(action.key)))
    if not names:
        return []
    text = "A job outlives its author's token. Save the evidence. Then stop an unknown job, or revert its change."
    return [Step(f"Decide on {counted(len(names), 'flagged job')}", text, names=listed(sorted(names), MAX_NAMES))]


def _lockout_step(rows: Sequence[RotationRow], limit: int | None) -> Step:
    first = rows[0]
    title = f"{capitalized(first.step)} {counted(len(rows), first.kind)}"
    if first.step == "check":
        title = "Check what this list leaves out"
    elif first.step == "rotate" and first.kind in ("job", "node"):
        title = f"Rotate the secrets of {counted(len(rows), first.kind)}"
    names = listed([row.label or row.what for row in rows], MAX_NAMES)
    text = " ".join(dict.fromkeys(row.instruction for row in rows))
    commands = {row.command: row.label for row in rows[:limit] if row.command}
    if len(rows) == 1:
        return Step(title, text, list(commands), names)
    return Step(title, text, names=names, choices=[(label, command) for command, label in commands.items()])


def _file_checks(files: Sequence[EvidenceFile]) -> list[Step]:
    steps = []
    for file in files:
        if file.verdict in ("damaged", "errors"):
            problem = "is damaged" if file.verdict == "damaged" else "failed verification"
            steps.append(Step(f"{file.name} {problem}", "To see what is wrong:", [f"snapkit verify {file.argument}"]))
    return steps
