"""Finds the miners and reverse shells in the jobs of a state, whichever action put them there."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from snapkit._internal.schema.codec import Buffer, pick, text_field
from snapkit.analysis.actions import Action
from snapkit.analysis.indicators.definitions import HARD_EVIDENCE
from snapkit.analysis.indicators.job_contents import job_content
from snapkit.analysis.records.packed import Key, index_of
from snapkit.snapshot.ids import job_of_run


def attacks_in(key: Key, job: bytes | None) -> set[tuple[Key, str]]:
    """Return the ID of each piece of hard evidence in a job, with the job's key. A run has that of its job."""
    return {(_owner(key), each.id) for each in job_content(job) if each.id in HARD_EVIDENCE}


def runnable(jobs: Mapping[Key, Buffer]) -> Iterator[tuple[Key, bytes]]:
    """Yield the jobs that are neither stopped nor runs that have ended. A run outlasts the repair of its job."""
    for key, job in jobs.items():
        fields = pick(job, {"Stop": None, "Status": None})
        has_ended = key != _owner(key) and text_field(fields.get(b"Status")) == "dead"
        if not fields.get(b"Stop") and not has_ended:
            yield key, bytes(job)


def attacks_without_author(
    jobs: Mapping[Key, Buffer], by_users: Sequence[Action], others: Sequence[Action]
) -> Iterator[Action]:
    """Yield the restores and launches among `others` that are the only record of how an attack got into `jobs`."""
    known = {
        attack for each in by_users if each.table == "jobs" and each.key for attack in attacks_in(each.key, each.after)
    }
    for key, job in runnable(jobs):
        if (attacks := attacks_in(key, job)) <= known:
            continue
        launch = "jobs", _owner(key), index_of(job, "CreateIndex")
        for action in reversed(others):
            if action.after == job or (action.table, action.key, action.index) == launch:
                known |= attacks
                yield replace(action, key=key, after=job)
                break


def _owner(key: Key) -> Key:
    namespace, name = key
    return namespace, job_of_run(str(name))
