"""Decides whether an input confirms a write to a cluster. All commands, widgets and runbooks use this rule."""

from __future__ import annotations

from snapkit._internal.parameters import is_number_of
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH, ConfirmationError, Plan


def confirms(given: object, cluster_id: str) -> bool:
    """Whether a confirmation is a cluster's ID, or at least its first eight characters, in any letter case.

    papermill passes `01234567` as 1234567 (from YAML as an octal number), and `1234e012` as a float.
    """
    if isinstance(given, str):
        typed = given.strip().lower()
        return len(typed) >= CONFIRMATION_LENGTH and cluster_id.lower().startswith(typed)
    return is_number_of(given, cluster_id[:CONFIRMATION_LENGTH])


def confirms_restore(given: object, plan: Plan) -> bool:
    """Whether a confirmation names the cluster of a plan. The plan's own ID stands in if the cluster has none."""
    return confirms(given, str(plan.live["cluster_id"] or plan.id))


def confirms_rollback(given: object, plan: Plan) -> bool:
    """Whether a confirmation names the cluster by its ID before the restore, or by the one that the backup gave it."""
    return confirms_restore(given, plan) or confirms(given, str(plan.archive["cluster_id"] or ""))


def wrong_confirmation(given: object) -> ConfirmationError:
    """Return the error that stops the upload of a backup."""
    message = f"The confirmation {given!r:.40} is not the beginning of the live cluster's ID. Nothing was sent."
    return ConfirmationError(message, "", f"Type the {CONFIRMATION_LENGTH} characters that the plan shows.")
