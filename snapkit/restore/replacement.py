"""Replaces a cluster's state with a snapshot: the backup in a restore, the state from before in a rollback.

The response to an upload can be lost, or report an error although the state was replaced. In both cases, the live state
is compared with the snapshot that was `sent` and with the state from `before`. It can also be `other` or `unreadable`.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from snapkit.archive import RereadableSource
from snapkit.client.cluster_errors import RestoreUnclearError, ServerError
from snapkit.client.result import PAUSE, Found, is_refusal, look, wait_for_snapshot
from snapkit.errors import SnapshotError, as_sentence
from snapkit.report.html import plain
from snapkit.restore.plan import RestoreError
from snapkit.restore.run import RestoreRun
from snapkit.restore.safety_save import SafetySave
from snapkit.snapshot import Snapshot, open_snapshot

REPLICATION_TIMEOUT = 5.0  # seconds for a follower to receive the restored state from the leader


class Replacement:
    """The replacement of a cluster's state with that of one snapshot.

    |            | sends `target`                    | and first saves the old state as `saved` |
    | ---------- | --------------------------------- | ---------------------------------------- |
    | a restore  | the backup                        | the state from before the restore        |
    | a rollback | the state from before the restore | the state from before the rollback       |
    """

    def __init__(self, run: RestoreRun, target: RereadableSource, *, is_rollback: bool = False) -> None:
        self.run = run
        self.target = target
        self.is_rollback = is_rollback
        self.prefix = "rollback-" if is_rollback else ""  # of the steps in the journal
        self.saved = SafetySave(run.journal, is_rollback=is_rollback)
        self._identity = None if is_rollback else run.options.get("identity")  # only the backup can be encrypted

    def send(self, live: Mapping[str, Any]) -> None:
        """Send the snapshot, and return when the cluster has its state.

        `live` is for the journal: the Raft index of the state that is replaced, and what the clients run.
        """
        journal = self.run.journal
        options = self.run.options
        client = self.run.find_client()
        step = f"{self.prefix}upload"
        what = "the safety save" if self.is_rollback else "archive"
        journal.write(step, "begun", what=what, **live)
        started = time.monotonic()
        error = None
        try:
            client.restore(
                self.target.source,
                force=not self.is_rollback,  # the preflight checks have verified the backup
                progress=options.get("progress"),
                identity=self._identity,
                wait=0,  # `_resolve_unclear_upload()` does this
                before_end=partial(self.saved.save_again, client),
            )
        except SnapshotError as caught:
            error = caught
        seconds = round(time.monotonic() - started, 3)
        if error is None:
            server_snapshot = wait_for_snapshot(self.run.find_client(), self._saved_index, REPLICATION_TIMEOUT)
            unsaved = self._count_unsaved(server_snapshot)
            journal.write(step, "done", status=200, unsaved=unsaved, seconds=seconds)
        elif isinstance(error, ServerError) and not is_refusal(error):
            response = {"status": error.status, "words": plain(error.message), "answer": plain(error.body)}
            journal.write(step, "failed", **response, seconds=seconds)
            self._resolve_unclear_upload(error)
        else:  # Nomad refused it, or did not get all of it. So the cluster has not changed
            status = getattr(error, "status", 0)
            journal.write(step, "failed", status=status, words=plain(str(error)), seconds=seconds)
            self._record_refusal(error)
            raise error

    def has_arrived(self) -> bool:
        """Whether the upload of an earlier process took effect. If it still may, wait for that."""
        upload = self.run.journal.last(f"{self.prefix}upload")
        if upload is not None and upload.event == "done":
            return True
        with self.run.journal.step(f"{self.prefix}read-back") as journal_entry:
            time_left = self.run.time_left(f"{self.prefix}upload")
            found, reason = self.identify_state(time_left)
            journal_entry.update(where=found, words=plain(reason))
        if found == "unreadable":
            raise self._state_error(found, reason)
        return found == "sent"

    # -- after the upload

    def _record_refusal(self, error: SnapshotError) -> None:
        """Write the result into the journal: after a refused rollback, it is still that of the restore."""
        if self.is_rollback:
            self.run.journal.repeat_end()
            return
        message = plain(str(error))
        if isinstance(error, ServerError):
            message = f"The cluster has not changed. {message}"
        self.run.journal.end("unchanged", message)

    def _resolve_unclear_upload(self, error: ServerError) -> None:
        """Return when the cluster has the state of the snapshot, although the upload ended with this error.

        For example, a proxy stops waiting after a minute, and the server finishes the restore a moment later. After a
        restore, a server makes a snapshot of its own, so wait for that. This wait can end too early, because a server
        also makes a snapshot for each save. In that case, poll until the timeout.
        """
        may_still_apply = isinstance(error, RestoreUnclearError)  # otherwise, a proxy did not pass the snapshot on
        timeout = self.run.timeout if may_still_apply else 0
        deadline = time.monotonic() + timeout
        with self.run.journal.step(f"{self.prefix}read-back") as journal_entry:
            server_snapshot = wait_for_snapshot(self.run.find_client(), self._saved_index, timeout)
            found, reason = self.identify_state()
            if found == "sent":
                journal_entry["unsaved"] = self._count_unsaved(server_snapshot)
            elif may_still_apply:
                time_left = max(deadline - time.monotonic(), PAUSE)
                found, reason = self.identify_state(time_left)
            journal_entry.update(where=found, words=plain(reason))
        if found != "sent":
            advice = "" if may_still_apply else error.advice
            raise self._state_error(found, reason or error.message, advice)

    def _count_unsaved(self, restored_index: int | None) -> int | None:
        """Return how many entries the Raft log got between the last save of the old state and the restore.

        For example, the save has index 100, and the restore 103: the final check reports 101 and 102 as lost. But a
        backup with index 500 is restored as 501, however many entries came before. Then the count is None: unknown.
        """
        backup_index = int(self.run.plan.archive["index"] or 0)
        if restored_index is None or backup_index > self._saved_index:
            return None
        return restored_index - self._saved_index - 1

    @property
    def _saved_index(self) -> int:
        """The newest Raft index of the old state in the journal: `send()` writes one, and a second save another."""
        return self.saved.detail("index") or 0

    def _state_error(self, found: Found, reason: str, advice: str = "") -> RestoreError:
        """Return the error for a cluster that does not have the state of the snapshot, or can't be read."""
        self.run.journal.write("unclear", "done", where=found, words=plain(reason))
        if found == "unreadable":
            message = f"The state of the cluster can't be read. {as_sentence(reason)}"
            advice = "If this server does not come back, set NOMAD_ADDR to another one."
        elif found == "other":
            message = "The cluster does not have the state of the snapshot."
        else:
            message = f"{as_sentence(reason)} The cluster still has the old state."
            if not advice:
                message += " The restore may still be running."
        next_step = (
            f"To check again and continue, type `snapkit restore --resume {self.run.journal.path}`. "
            "With --rollback in place of --resume, it brings back the state from before."
        )
        return RestoreError(message, self.run.clients[0].address, f"{as_sentence(advice)} {next_step}".strip())

    # -- comparing the cluster with the snapshot

    def identify_state(self, seconds: float = 0, until: tuple[Found, ...] = ("sent",)) -> tuple[Found, str]:
        """Return whose state the cluster has, and why it can't be read.

        Poll for up to `seconds`, until the cluster has one of the states `until`: by default that of the snapshot.
        """
        with self.states() as states:
            return look(self.run.clients, states, self.index_before, seconds, until=until)

    def is_already_applied(self, seconds: float = 0) -> bool:
        """Whether the cluster has the state of the snapshot already, and does not lose it in the given time.

        An earlier upload may still replace it. So poll until the state changes, or until the timeout.
        """
        found, _ = self.identify_state(seconds, until=("before", "other"))
        return found == "sent"

    @contextmanager
    def states(self) -> Iterator[Mapping[Found, Snapshot]]:
        """Open the snapshot to be `sent`, and the state that was saved `before` the upload, if it is there."""
        with ExitStack() as stack:
            states: dict[Found, Snapshot] = {
                "sent": stack.enter_context(open_snapshot(self.target.source, identity=self._identity))
            }
            if self.saved.path and Path(self.saved.path).exists():
                states["before"] = stack.enter_context(open_snapshot(self.saved.path))
            yield states

    @property
    def index_before(self) -> int:
        """The newest Raft index that is known from before the upload. What has a higher one was written since."""
        plan = self.run.plan
        known_states = (plan.live, plan.archive, self.saved.about)
        return max(int(state.get("index") or 0) for state in known_states)
