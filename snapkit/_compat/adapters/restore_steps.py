"""Stands in for the former base classes of `RestoreCluster` and `UndoRestore`."""

from __future__ import annotations

from abc import ABC
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from snapkit.runbooks.restore_cluster import RestoreCluster
from snapkit.runbooks.runbook import Runbook
from snapkit.runbooks.steps.restore.restore_progress import RestoreProgress
from snapkit.runbooks.steps.restore.upload_step import secrets_in, token_sources
from snapkit.runbooks.undo_restore import UndoRestore
from snapkit.runbooks.verdict import Verdict


class RestoreSteps(Runbook, ABC):
    """A runbook that replaces the whole state of a cluster. A subclass may also derive from one of the two."""

    journal: Path | None = None
    # These are the same in both runbooks.
    check_again = UndoRestore.check_again
    choose_successor = UndoRestore.choose_successor
    compare_servers = UndoRestore.compare_servers
    judge_state = UndoRestore.judge_state
    options = UndoRestore.options
    require_same_cluster = UndoRestore.require_same_cluster
    restart_jobs = UndoRestore.restart_jobs
    save_new_backup = UndoRestore.save_new_backup
    switch_token = UndoRestore.switch_token

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._progress = RestoreProgress(self._stack, prompts=self._confirm == "")

    def known_tokens(self: Any) -> Iterator[str]:
        yield from super().known_tokens()
        if not isinstance(self, RestoreCluster | UndoRestore) and (journal := self.find_journal()):
            yield from secrets_in(self, token_sources(self, journal))

    def wait_for_clients(self: Any) -> Verdict:
        runbook = RestoreCluster if isinstance(self, RestoreCluster) else UndoRestore
        return runbook.wait_for_clients(self)


RestoreSteps.register(RestoreCluster)
RestoreSteps.register(UndoRestore)
