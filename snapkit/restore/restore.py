"""Restores a snapshot into a live cluster: preflight checks, plan, upload, check, rollback.

Nothing is sent before the snapshot is verified, the current state is saved (or the save is skipped), and the user
has typed the start of the live cluster's ID. If the upload fails, the live state is read back to determine the outcome.
A journal records each step, so that an interrupted restore can continue.
"""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path
from typing import Unpack

from snapkit.archive import RereadableSource, Source
from snapkit.arguments import check_arguments
from snapkit.client.client import Client
from snapkit.errors import SnapshotError
from snapkit.files import refuse_existing
from snapkit.remedies import remedy
from snapkit.restore.clients.raised_index import require_raisable
from snapkit.restore.confirmation import confirms_restore
from snapkit.restore.journal import CHANGED_NOTHING, Journal, changed_nothing, journal_html
from snapkit.restore.options import PreflightOptions, RestoreOptions
from snapkit.restore.planning.impact import Effect
from snapkit.restore.planning.plan import (
    CONFIRMATION_LENGTH,
    ConfirmationError,
    Plan,
    PlanChangedError,
    RestoreError,
    plan,
)
from snapkit.restore.planning.preflight import preflight
from snapkit.restore.planning.same_cluster import require_cluster_of_journal, require_cluster_of_plan
from snapkit.restore.run import Outcome, RestoreRun
from snapkit.restore.state.planned_restore import PreflightError, restore_as_planned
from snapkit.restore.state.replacement import Replacement
from snapkit.restore.state.rollback import finish_rollback, roll_back
from snapkit.restore.state.safety_save import SafetySaveError, unused_path
from snapkit.restore.wording import CHECKS

__all__ = [
    "CHECKS",
    "ConfirmationError",
    "Effect",
    "Outcome",
    "Plan",
    "PlanChangedError",
    "PreflightError",
    "PreflightOptions",
    "RestoreError",
    "RestoreOptions",
    "SafetySaveError",
    "apply",
    "journal_html",
    "plan",
    "preflight",
    "resume",
    "rollback",
]


@check_arguments(RestoreOptions)
def apply(
    client: Client,
    plan: Plan,
    src: Source,
    *,
    journal: str | os.PathLike[str],
    confirm: str,
    safety: str | os.PathLike[str] | None = None,
    skip_safety_save: bool = False,
    accept: Collection[str] = (),
    **options: Unpack[RestoreOptions],
) -> Outcome:
    """Restore a backup as planned.

    Args:
        client: The live cluster.
        plan: The plan from `plan()`.
        src: The backup that the plan was created for.
        journal: A new file, or the journal of a restore that changed nothing. If nothing is sent, a new one is deleted.
        confirm: The plan's `confirmation`, as the user typed it.
        safety: Where to save the current state. Default: next to the journal, as `<journal>-before.snap`. If nothing is
            sent, the file is deleted.
        skip_safety_save: Do not save the current state. The restore can't be undone then.
        accept: The IDs of checks whose errors are accepted.
        options: See `RestoreOptions`.

    Raises:
        ConfirmationError: The confirmation is wrong. Nothing was restored. This also applies to the next four errors.
        PreflightError: There are errors that were not accepted.
        PlanChangedError: The backup or the live state changed since the plan. See the option `allow_changes`.
        SafetySaveError: The current state can't be saved.
        TargetExistsError: The journal or the file for the safety save already exists.
        ClusterError: Nomad rejected the backup. Its state has not changed.
        RestoreError: The cluster's state is unknown, and `resume()` continues. Or `raise_index` is refused.
    """
    if not confirms_restore(confirm, plan):
        message = f"The confirmation {confirm!r:.40} is not the beginning of the live cluster's ID. Nothing was sent."
        raise ConfirmationError(message, "", f"Type the {CONFIRMATION_LENGTH} characters that the plan shows.")
    if options.get("raise_index"):
        require_raisable(plan)
    require_cluster_of_plan(client, plan)
    with RereadableSource(src) as source:
        if source.sha256 != plan.archive["sha256"]:
            raise PlanChangedError(
                "The plan was created for a different file. Nothing was sent.", source.name, remedy("new_plan")
            )
        with _open_journal(Path(journal), options.get("who")) as log:
            is_new = not log.entries
            before: Path | None = None
            try:
                if not skip_safety_save:
                    before = _safety_save_path(log, safety)
                log.write(
                    "begin",
                    "done",
                    plan_id=plan.id,
                    archive=source.sha256,
                    source=source.path,
                    snapshot=plan.archive["id"],
                    address=client.address,
                    cluster=plan.live["cluster_id"],
                    confirmed=plan.confirmation,
                    accepted=sorted(accept),
                    safety=str(before.absolute()) if before is not None else "",
                    refused_safety="yes" if skip_safety_save else "",
                    plan=plan.to_json(),
                    **({"allow_changes": True} if options.get("allow_changes") else {}),
                )
                return restore_as_planned(RestoreRun(client, log, options), source)
            except SnapshotError:
                if log.last("upload") is None:  # nothing was sent, so remove the files that would block a retry
                    if before is not None and log.last("safety-save", "begun"):
                        before.unlink(missing_ok=True)
                    if is_new:
                        log.discard()
                raise


def _open_journal(path: Path, who: str | None) -> Journal:
    """Create a journal, or open that of a restore that changed nothing."""
    if not changed_nothing(path):
        return Journal(path, new=True, who=who)
    journal = Journal(path, new=False, who=who)
    if journal.state not in CHANGED_NOTHING:  # another process has just resumed it
        journal.close()
        return Journal(path, new=True, who=who)  # raises TargetExistsError
    return journal


def _safety_save_path(journal: Journal, safety: str | os.PathLike[str] | None) -> Path:
    """Return the path of the safety save. It never overwrites a file, such as the save of an earlier restore."""
    path = Path(safety or journal.path.with_name(f"{journal.path.stem}-before.snap"))
    if journal.entries and safety is None:
        path = unused_path(path)
    refuse_existing(path, False)
    return path


@check_arguments(RestoreOptions)
def resume(
    client: Client,
    journal: str | os.PathLike[str],
    *,
    src: Source | None = None,
    rollback: bool = False,
    confirm: str | None = None,
    **options: Unpack[RestoreOptions],
) -> Outcome:
    """Determine the cluster's state, and resume the restore from there, or roll it back.

    A finished restore is checked again. One that Nomad rejected is not sent again.

    Args:
        client: The live cluster.
        journal: The journal of the restore.
        src: The backup, if it has moved from the path in the journal.
        rollback: Restore the pre-restore state, unless the cluster already has it.
        confirm: The plan's confirmation. Only a rollback of a finished restore needs it.
        options: See `RestoreOptions`.

    Returns:
        The same as `apply()`.

    Raises:
        ChainError: The journal was altered, or another process uses it.
        ConfirmationError: The confirmation is missing or wrong.
        SnapshotError: See `apply()`.
    """
    with Journal(journal, new=False, who=options.get("who")) as log:
        run = RestoreRun(client, log, options)
        require_cluster_of_journal(run.find_client(), run.plan, log.path, run.safety)
        if rollback or log.state == "rolling back":
            return roll_back(run, confirm)
        if log.state == "rolled back":
            with RereadableSource(run.safety) as before, Replacement(run, before, is_rollback=True) as replacement:
                return finish_rollback(run, replacement)
        if src is None:
            src = run.begun.source
        if src:
            with RereadableSource(src) as backup:
                return restore_as_planned(run, backup)
        if log.last("end"):  # without the backup, the cluster can't be checked again
            return run.outcome()
        message = "The journal does not contain the path of the backup."
        raise RestoreError(message, "", "Pass it again, as FILE or `src=`.")


@check_arguments(RestoreOptions)
def rollback(
    client: Client, journal: str | os.PathLike[str], *, confirm: str | None = None, **options: Unpack[RestoreOptions]
) -> Outcome:
    """Roll back a restore. The same as `resume(…, rollback=True)`."""
    return resume(client, journal, rollback=True, confirm=confirm, **options)
