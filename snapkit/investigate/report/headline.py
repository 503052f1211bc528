"""Writes the report's headline, and the three answers below it: about jobs, changes and evidence."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from snapkit._internal.display.dates import format_clock, format_day
from snapkit._internal.display.text import capitalized, counted, joined, listed
from snapkit._internal.shortening import shorten_middle
from snapkit.investigate.report.evidence_files import EvidenceFile
from snapkit.investigate.report.facts import Incident, JobFacts
from snapkit.investigate.triage.findings import TriageFinding, count_severities

MAX_NAMES = 3  # of jobs in a sentence
MAX_NAMES_LENGTH = 40  # characters of those names together
MAX_TITLE = 200  # characters. Only a very long name makes a title or a cause exceed it


class Answer(NamedTuple):
    """One of the three tiles below the headline."""

    question: str
    answer: str
    limit: str  # how sure the answer is
    colour: str = "rule"  # a name in the palette


def headline(incident: Incident, files: Sequence[EvidenceFile]) -> str:
    """Return what happened. A flaw in the evidence is always added."""
    if not incident.snapshots:
        subject = "No file is intact" if len(files) > 1 else "The file is damaged"
        return f"{subject}, so the state of the cluster is unknown."
    facts = _headline_facts(incident)
    verdicts = Counter(file.verdict for file in files)
    if damaged := verdicts["damaged"]:
        facts.append(f"{counted(damaged, 'snapshot file')} {'is' if damaged == 1 else 'are'} damaged")
    if verdicts["unreadable"]:
        facts.append(f"{counted(verdicts['unreadable'], 'file')} can't be read")
    if incident.has_damaged_log:
        facts.append("The Raft log has lost entries")
    if verdicts["errors"]:
        facts.append(f"{counted(verdicts['errors'], 'file')} failed verification")
    if verdicts["foreign"]:
        facts.append("The files are from different clusters")
    return ". ".join(facts) + "."


def _headline_facts(incident: Incident) -> list[str]:
    """Return the facts of the headline: the jobs that are down, those that would not start again, and the findings."""
    by_rule: dict[str, str] = {}
    # What is new, and still there in the last snapshot, comes first.
    for finding in sorted(incident.errors, key=lambda finding: (finding.is_standing, finding.outcome == "undone")):
        by_rule.setdefault(finding.check, _short_title(finding))
    titles = list(by_rule.values())
    jobs = _about_jobs(incident)
    if new := incident.new_warnings:
        first = shorten_middle(incident.findings[new[0] - 1].subject, MAX_TITLE)
        news = f"{len(new):,} new changes need review, starting with {first}"
        if len(new) == 1:
            news = f"A change to {first} needs review"
        titles = [f"{news}. Older error: {titles[0]}"]
    if titles:
        return [*jobs, titles[0]] if incident.leads_with_jobs else titles[:2]
    lead = jobs or [_no_outage_text(incident)]
    if incident.triage_problem:
        return [*lead, "The changes could not be examined"]
    if count := len(incident.to_review):
        return [*lead, f"{counted(count, 'change')} {'needs' if count == 1 else 'need'} review"]
    if incident.has_damaged_log:  # The lost entries may have had such a change.
        return lead
    return jobs or [*lead, "No change was flagged for review"]


def _about_jobs(incident: Incident) -> list[str]:
    if not incident.at_risk:
        return list(filter(None, [_worst_fact(incident)]))
    risk = f"{named_jobs(incident.at_risk)} would not start again"
    if incident.down:
        return [_worst_fact(incident), capitalized(risk)]
    facts = [f"{_no_outage_text(incident)}, but {risk}"]
    if incident.down_earlier and not incident.errors:
        facts.append(_was_down(incident))
    return facts


def _short_title(finding: TriageFinding) -> str:
    if finding.is_exposure and finding.token_made:  # This tells a breach from a bad habit.
        return f"An exposed management token was used for {counted(len(finding.token_made), 'flagged change')}"
    return shorten_middle(finding.named_title or finding.title, MAX_TITLE)


def _no_outage_text(incident: Incident) -> str:
    if not incident.present:
        return f"The cluster had no job {moment(incident)}"
    return f"No job was down {moment(incident)}"


def _worst_fact(incident: Incident) -> str:
    """Return the worst fact about the jobs and the nodes. Empty if there is none."""
    if incident.jobs_problem:
        return "The health of the jobs is unknown"
    if incident.down:
        when = "in every snapshot" if all(map(incident.was_so_throughout, incident.down)) else moment(incident)
        predicate = f"{_was(incident.down)} down {when}"
        if incident.errors:  # The finding takes most of the line.
            return f"{counted(len(incident.down), 'job')} {predicate}"
        return f"{_jobs_phrase(incident.down, len(incident.present))} {predicate}{_shared_cause(incident.down)}"
    if incident.down_earlier:
        return _earlier_outage(incident)
    if incident.failed:
        return f"{_no_outage_text(incident)}, but {named_jobs(incident.failed)} had failed"
    if incident.retired:
        return f"{_no_outage_text(incident)}, but {named_jobs(incident.retired)} had been {how_ended(incident.retired)}"
    if incident.impaired:
        return f"{_no_outage_text(incident)}, but {named_jobs(incident.impaired)} did not fully work"
    if incident.lost_nodes:
        nodes = counted(len(incident.lost_nodes), "node")
        return f"{_no_outage_text(incident)}, but {nodes} {_was(incident.lost_nodes)} unreachable"
    return ""


def _was_down(incident: Incident) -> str:
    jobs = incident.down_earlier
    ends = {job.last_down or 0 for job in jobs}
    when = moment(incident, min(ends)) if len(ends) == 1 else "in earlier snapshots"
    return f"{capitalized(named_jobs(jobs))} {_was(jobs)} down {when}"


def _earlier_outage(incident: Incident) -> str:
    jobs = incident.down_earlier
    fact = _was_down(incident)
    if all(job.now.tone == "healthy" for job in jobs):
        return f"{fact}, and {_was(jobs)} back by the last snapshot"
    return f"{fact}. No job was down in the last snapshot"


def _shared_cause(jobs: Sequence[JobFacts]) -> str:
    """Return `, because ...` if one change explains all of these jobs."""
    causes = [job.explanation.cause if job.explanation else None for job in jobs]
    first = causes[0]
    if first is None:
        return ""
    word = "because"
    for cause in causes:
        if cause is None or (cause.place, cause.headline, cause.when) != (first.place, first.headline, first.when):
            return ""
        if cause.role != "cause":
            word = "probably because"
    reason = first.reason if len(jobs) == 1 else ""  # It can name its job.
    return f", {word} {shorten_middle(reason or first.headline, MAX_TITLE)}"


def _jobs_phrase(jobs: Sequence[JobFacts], total: int) -> str:
    if _are_nameable(jobs):
        return capitalized(named_jobs(jobs))
    return f"{len(jobs):,} of {counted(total, 'job')}"


def _are_nameable(jobs: Sequence[JobFacts]) -> bool:
    return len(jobs) <= MAX_NAMES and sum(len(job.name) for job in jobs) <= MAX_NAMES_LENGTH


def named_jobs(jobs: Sequence[JobFacts]) -> str:
    """Return `job web`, `jobs web and db`, or `12 jobs`."""
    if not _are_nameable(jobs):
        return counted(len(jobs), "job")
    return f"{'job' if len(jobs) == 1 else 'jobs'} {joined([job.name for job in jobs])}"


def _was(subjects: Sequence[object]) -> str:
    return "was" if len(subjects) == 1 else "were"


def how_ended(jobs: Sequence[JobFacts]) -> str:
    """Return `stopped`, or `purged or stopped`."""
    return joined(sorted({_ending_word(job) for job in jobs}), "or")


def _ending_word(job: JobFacts) -> str:
    if job.now.tone != "absent":
        return job.now.word
    if job.ending is None:
        return "removed"  # by a purge, a garbage collection or a restore
    return job.ending.action.action.value


def moment(incident: Incident, position: int = -1) -> str:
    """Return when a snapshot was taken: `at 07:20`, or `on 26 Dec at 07:20` if the snapshots span several days."""
    taken = incident.snapshots[position].meta.taken
    if taken is None:
        return "in the last snapshot" if position == -1 else f"in snapshot {position + 1}"
    if incident.axis.is_one_day:
        return f"at {format_clock(taken, seconds=False)}"
    return f"on {format_day(taken)} at {format_clock(taken, seconds=False)}"


# -- the three answers


def answers(incident: Incident, files: Sequence[EvidenceFile]) -> list[Answer]:
    """Return the answers about the jobs, the changes and the evidence, in the order of the picture."""
    if not incident.snapshots:
        limit = "It takes an intact snapshot to tell."
        return [
            _evidence_answer(incident, files),
            Answer("Jobs", "Unknown", limit),
            Answer("Suspicious changes", "Unknown", limit),
        ]
    if incident.leads_with_jobs:
        return [_jobs_answer(incident), _changes_answer(incident), _evidence_answer(incident, files)]
    return [_changes_answer(incident), _jobs_answer(incident), _evidence_answer(incident, files)]


def _jobs_answer(incident: Incident) -> Answer:
    if incident.jobs_problem:
        return Answer("Jobs", "Unknown", "A record can't be read.", "impaired")
    question = f"{counted(len(incident.present), 'job')}, in the last snapshot"
    counts = {"failed": len(incident.failed), **Counter(job.now.word for job in incident.impaired)}
    counts["would not start again"] = len(incident.at_risk)
    answer = f"{len(incident.down):,} down" if incident.down else "None down"
    answer = ", ".join([answer, *_counted_words(counts)])
    if incident.in_trouble:
        colour = "down" if incident.down or incident.failed else "impaired"
        return Answer(question, answer, _describe_certainty([*incident.in_trouble, *incident.at_risk]), colour)
    if incident.at_risk:
        return Answer(question, answer, _describe_certainty(incident.at_risk), "impaired")
    # Alone, "None down" would hide that a service is gone.
    endings = Counter(map(_ending_word, incident.ended))
    answer = ", ".join([answer, *_counted_words(endings)])
    if incident.down_earlier:
        return Answer(question, answer, f"Earlier: {len(incident.down_earlier):,} down.", "impaired")
    if endings:
        return Answer(question, answer, "A job that was turned off does not count as down.")
    return Answer(question, answer, "A snapshot has no results of health checks.")


def _describe_certainty(jobs: Sequence[JobFacts]) -> str:
    counts = dict.fromkeys(("with a known cause", "with a likely cause", "with no cause found", "not examined"), 0)
    for job in jobs:
        if job.explanation is None:
            counts["not examined"] += 1
        elif not job.is_in_trouble:  # Only certain obstacles are listed.
            counts["with a known cause"] += 1
        elif job.explanation.diagnosis:
            counts["with a likely cause"] += 1
        elif job.explanation.cause is None:
            counts["with no cause found"] += 1
        elif job.explanation.cause.role == "cause":
            counts["with a known cause"] += 1
        else:
            counts["with a likely cause"] += 1
    return ", ".join(_counted_words(counts)) + "."


def _changes_answer(incident: Incident) -> Answer:
    question = "Suspicious changes"
    if incident.triage_problem:
        return Answer(question, "Unknown", "They could not be examined.", "impaired")
    if incident.to_review:
        limit = "Rules flagged these changes. Each may be benign."
        return Answer(question, count_severities(incident.to_review.values()), limit, "change")
    if incident.has_damaged_log:
        return Answer(question, "Unknown", "No change was flagged, but the Raft log has lost entries.", "impaired")
    limit = "Rules miss some attacks, and changes that were undone between snapshots."
    if incident.log is not None:
        limit = "Rules miss an attack that looks like ordinary work."
    elif len(incident.snapshots) == 1:
        limit = "One snapshot shows little history."
    return Answer(question, "No errors or warnings", limit)


def _evidence_answer(incident: Incident, files: Sequence[EvidenceFile]) -> Answer:
    for verdict, words, limit in (
        ("damaged", "damaged", "Left out of the answers"),
        ("unreadable", "unreadable", "Left out of the answers"),
        ("foreign", "from another cluster", "Left out of the answers"),
        ("errors", "with errors", "Readable, but verify found errors"),
    ):
        names = [file.name for file in files if file.verdict == verdict]
        if names:
            share = f"{len(names):,} of {len(files):,} files" if len(files) > 1 else "1 file"
            answer = f"{share} {words}"
            return Answer("Evidence", answer, f"{limit}: {listed(names, 2)}.", "down")
    if incident.has_damaged_log:
        return Answer("Evidence", "The Raft log is damaged", "Its lost entries are missing from the answers.", "down")
    if redacted := sum(file.is_redacted for file in files):
        share = f"{redacted:,} of {len(files):,} files" if len(files) > 1 else "1 file"
        return Answer("Evidence", f"{share} redacted", "For complete answers, ask for the originals.", "impaired")
    subject = {1: "The file is", 2: "Both files are"}.get(len(files), f"All {len(files):,} files are")
    return Answer("Evidence", f"{subject} intact", "Checksums rule out damage, but not forgery.")


def _counted_words(counts: dict[str, int]) -> list[str]:
    return [f"{count:,} {words}" for words, count in counts.items() if count]
