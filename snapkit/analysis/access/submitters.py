"""Finds who can use a variable through a job. Nomad denies them the variable, but not a job whose template reads it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from snapkit.analysis.access.holder_permissions import OWN_VARIABLES
from snapkit.analysis.access.possible_actors import PossibleActor
from snapkit.analysis.access.scopes import RequiredPermission, required_right


class _Job(NamedTuple):
    """A job whose tasks can get at the variable."""

    namespace: str | None  # None: any
    description: str
    could: str  # `yes` or `unknown`


def with_submitters(
    rows: Sequence[PossibleActor],
    required: RequiredPermission,
    actors_with: Callable[[RequiredPermission], Sequence[PossibleActor]],
) -> list[PossibleActor]:
    """Return who has a permission on a variable, together with those who may submit a job that has it.

    `actors_with` returns the subjects that have a permission.
    """
    if required.scope != "variable":
        return list(rows)
    combined = list(rows)
    positions = {_subject_of(row): position for position, row in enumerate(rows)}
    jobs = [_job_of(row) for row in rows if row.Type == "workload"]
    only_reads = required.alternatives[0] in (("read",), ("list",))
    if only_reads and f"{required.path}/".startswith(f"{OWN_VARIABLES}/"):
        jobs.insert(0, _Job(required.name, "a job that reads it", "yes"))  # It need not exist yet.
    asked = set()
    while jobs:
        job = jobs.pop(0)
        if (job.namespace, job.could) in asked:
            continue
        asked.add((job.namespace, job.could))
        for submitter in actors_with(required_right("submit-job", job.namespace, None, None, None)):
            row = submitter._replace(Why=f"may submit {job.description}: {submitter.Why}")
            if job.could != "yes":
                row = row._replace(Could=job.could)
            position = positions.setdefault(_subject_of(row), len(combined))
            if position == len(combined):
                combined.append(row)
            elif row.Could == "yes" and combined[position].Could != "yes":
                combined[position] = row
            if row.Type == "workload":  # A deployer can submit the job, and so can whoever may replace the deployer.
                jobs.append(_job_of(row))
    return combined


def _job_of(workload: PossibleActor) -> _Job:
    return _Job(workload.Name.partition("/")[0], f"the job of the workload {workload.Name}", workload.Could)


def _subject_of(row: PossibleActor) -> tuple[str | None, str, str]:
    return row.AccessorID, row.Name, row.Type
