"""The steps that the journal of a restore records."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple


class JournalStep(StrEnum):
    """The steps in their usual order. Journals store the values, so these never change."""

    BEGIN = "begin"  # has the plan. If a restore changed nothing, the next one can begin in the same file
    PREFLIGHT = "preflight"
    SAFETY_SAVE = "safety-save"
    SAVED_DISKS = "saved-disks"  # the latest line has the sticky disks to hand over
    UPLOAD = "upload"
    READ_BACK = "read-back"  # reads the state of the cluster after an ambiguous response to the upload
    UNCLEAR = "unclear"  # that state is not the uploaded one, or is unreadable
    SEEN = "processes-seen"  # has the unknown allocations whose processes the operator has seen
    CHECK = "check"
    RENEW_IDENTITIES = "renew-identities"  # has the nodes that have accepted the request
    IDENTITIES_RENEWED = "identities-renewed"  # has those that have shown a new identity
    COMPARE_SERVERS = "compare-servers"
    PROBE = "probe"
    RAISE_INDEX = "raise-index"
    TASKS_STOPPED = "tasks-stopped"  # has clients that have shown that all their removed allocations have ended
    PROBE_COLLECTORS = "probe-collectors"  # prepares the hand-over of sticky disks
    DELETE_ADDRESSES = "delete-addresses"
    RESTART_LOST = "restart-lost"
    INELIGIBLE = "ineligible"  # has the nodes that are ineligible while allocations are stopped
    END = "end"  # has the result. Another check or a rollback can follow
    ROLLBACK = "rollback"
    ROLLBACK_SAVE = "rollback-save"
    ROLLBACK_SAVED_DISKS = "rollback-saved-disks"
    ROLLBACK_UPLOAD = "rollback-upload"
    ROLLBACK_READ_BACK = "rollback-read-back"
    ROLLBACK_CHECK = "rollback-check"


class UploadSteps(NamedTuple):
    """The steps that both a restore and its rollback have, each under its own name."""

    save: JournalStep
    saved_disks: JournalStep
    upload: JournalStep
    read_back: JournalStep
    check: JournalStep


def upload_steps(*, is_rollback: bool) -> UploadSteps:
    """Return the steps of a restore, or those of a rollback."""
    if is_rollback:
        return UploadSteps(
            save=JournalStep.ROLLBACK_SAVE,
            saved_disks=JournalStep.ROLLBACK_SAVED_DISKS,
            upload=JournalStep.ROLLBACK_UPLOAD,
            read_back=JournalStep.ROLLBACK_READ_BACK,
            check=JournalStep.ROLLBACK_CHECK,
        )
    return UploadSteps(
        save=JournalStep.SAFETY_SAVE,
        saved_disks=JournalStep.SAVED_DISKS,
        upload=JournalStep.UPLOAD,
        read_back=JournalStep.READ_BACK,
        check=JournalStep.CHECK,
    )
