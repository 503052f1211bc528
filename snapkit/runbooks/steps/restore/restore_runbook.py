"""The base class of the runbooks restore-cluster and undo-restore."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from pathlib import Path

from snapkit._internal.display.text import listed
from snapkit.restore.messages import DELETE_THE_COPIES
from snapkit.restore.outcome.result import Outcome
from snapkit.runbooks.engine.unknown_parameters import NARROW_A_RESTORE
from snapkit.runbooks.runbook import Runbook
from snapkit.runbooks.steps.restore.restore_progress import RestoreProgress
from snapkit.snapshot import Snapshot


class RestoreRunbook(Runbook):
    """A runbook that replaces the state of a cluster."""

    journal: Path | None = None  #: The journal of the restore, once there is one
    outcome: Outcome  #: The result of the latest check
    progress: RestoreProgress
    _narrowing = NARROW_A_RESTORE
    _restart: Sequence[str] = ()  # the parameter `restart`, if it is known before its step
    _loss_reminders: Sequence[str] = ()  # about what the upload has deleted with the operator's consent

    @abstractmethod
    def open_wanted(self) -> Snapshot:
        """Open the state that the cluster should have afterwards."""

    @abstractmethod
    def wanted_source(self) -> str:
        """Return the file of that state."""

    @abstractmethod
    def note_replacement(self) -> str:
        """Set the reminders that follow from the upload, and return its outcome for the summary."""

    def _follow_ups(self) -> list[str]:
        tasks = [*self._loss_reminders, *self.progress.can_wait]
        if copies := [f"`{disk.source}.keep` on {disk.node}" for disk in self.progress.saved_disks]:
            places = f"The saved sticky disks stay in `$DATA_DIR/alloc` until you delete them: {listed(copies, 10)}."
            tasks.append(f"{places} First check each application's data, and read {DELETE_THE_COPIES}")
        return tasks


def wanted_state(run: RestoreRunbook) -> Snapshot:
    """Return the state that the cluster should have afterwards. It stays open until the next plan."""
    if run.progress.opened is None:
        run.progress.opened = run.progress.stack.enter_context(run.open_wanted())
    return run.progress.opened


def reopen_wanted_state(run: RestoreRunbook) -> Snapshot:
    """Open that state anew, for a plan."""
    earlier = run.progress.opened
    run.progress.opened = None
    if earlier is not None:
        earlier.close()
    return wanted_state(run)
