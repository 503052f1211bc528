"""The journal, the plan and the options that all steps of a restore share."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, cast

import msgspec

from snapkit._internal.files import path_exists
from snapkit._internal.hash_chain import ChainError
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError
from snapkit.restore.journal import Journal, Status, moved_with
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.options import Options
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.planning.plan import Plan
from snapkit.restore.planning.raise_limit import why_raise_is_untested
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.plaintext_warning import plaintext_left


@dataclass(frozen=True, slots=True)
class BegunRestore:
    """The details that `apply_restore()` records in a journal's `begin` entry."""

    archive: str  # the SHA-256 of the backup
    source: str  # the path or URL of the backup; empty for bytes and streams
    accepted: tuple[str, ...]  # the IDs of the checks whose errors are accepted
    safety: str  # the path of the safety save; empty if it is skipped
    refused_safety: str  # `yes` if the user skipped the safety save
    plan: Any  # the plan, from `Plan.to_json()`
    allow_changes: bool = False  # whether the cluster may have changed since the plan


class RestoreRun:
    """A restore in progress, with its open journal."""

    def __init__(self, client: Client, journal: Journal, options: Options) -> None:
        line = journal.last(JournalStep.BEGIN, "done")
        try:
            self.begun = msgspec.convert(line and line.about, BegunRestore)  # raises if there is no such entry
        except ValueError as error:
            message = "The file is not a restore journal."
            raise ChainError(message, str(journal.path), "Specify another file.") from error
        self.journal = journal
        self.earlier_entries = len(journal.entries)  # how many were written before this call
        self.wants_rollback = False
        self.accepts: Collection[str] = ()  # the IDs of the checks whose errors a resume accepts too
        self._given_keystore = options.keystore
        self.plan = Plan.from_json(self.begun.plan, str(journal.path))
        self.why_no_raise = why_raise_is_untested(self.plan) if options.raise_index else ""
        # A runbook sets this instead of the option, because it asks first.
        self.wants_raise = options.raise_index and not self.why_no_raise
        self.options = replace(
            options,
            raise_index=self.wants_raise,
            keystore=options.keystore or self.plan.archive.get("keystore"),
            allow_changes=options.allow_changes or self.begun.allow_changes,
        )
        self.safety = moved_with(journal.path, self.begun.safety)  # the current path of the safety snapshot
        self.timeout = options.timeout
        self.clients = [client]  # with the user's token, and with the one from the backup
        if token_after := options.token_after:
            self.clients.append(client.with_token(token_after))

    @property
    def accepted(self) -> set[str]:
        """The IDs of the checks whose errors the operator has accepted, at the beginning or in a resume."""
        preflight = self.journal.last(JournalStep.PREFLIGHT, "done")
        earlier = preflight.details.get("accepted", ()) if preflight is not None else ()
        return {*self.begun.accepted, *earlier, *self.accepts}

    @property
    def resume_command(self) -> str:
        """The command that resumes this restore. It reads the same snapshot, so it needs the same keys."""
        words = ["snapkit", "restore", "--resume", str(self.journal.path)]
        identity = self.options.identity
        # The option can be the secret itself, which must not be printed.
        if isinstance(identity, str | os.PathLike) and os.path.isfile(identity):  # noqa: PTH113
            words.append(f"--identity={os.fspath(identity)}")
        if self._given_keystore:
            words.append(f"--keystore={os.fspath(self._given_keystore)}")
        awaits_raise = self.wants_raise and self.plan.has_new_servers and not self.wants_rollback
        if awaits_raise and self.journal.last(JournalStep.RAISE_INDEX, "done") is None:
            words.append("--raise-index")
        return shlex.join(words)

    def find_client(self) -> Client:
        """Return the client whose token the cluster currently accepts."""
        for client in self.clients[:-1]:  # the last one needs no test
            try:
                client.self_token()
            except PermissionDeniedError:
                continue
            except ClusterError:  # the token may still be valid
                pass
            return client
        return self.clients[-1]

    def time_left(self, step: JournalStep) -> float:
        """Return the seconds in which an interrupted upload may still take effect."""
        upload = self.journal.last(step)
        assert upload is not None
        age = datetime.now(UTC) - datetime.fromisoformat(upload.time)
        return min(max(self.timeout - age.total_seconds(), 0), self.timeout)

    def end(self, status: Status, message: str, checked: CheckResult | None = None, **details: object) -> Outcome:
        """Record the result in the journal, and return it. `checked`: None if nothing was sent or changed."""
        if checked is None:
            self.journal.end(status, message)
            return self.outcome()
        self.journal.end(status, message, ok=checked.report.ok, state_ok=checked.report.state_ok, **details)
        return replace(self.outcome(), report=checked.report, drift=checked.drift, workloads=checked.workloads)

    def outcome(self) -> Outcome:
        """Return the result recorded in the journal."""
        end = self.journal.last(JournalStep.END)
        upload = self.journal.last(JournalStep.UPLOAD)
        assert end is not None
        status = cast("Status", end.details["status"])
        ok = end.details.get("ok", status != "unchanged")  # earlier versions did not write this
        server_error = ""
        if status == "restored" and upload is not None and upload.event == "failed":
            server_error = str(upload.details["words"])
        is_saved = bool(self.safety) and path_exists(self.safety)
        # The state of new servers has no jobs, so a rollback to it is refused while clients run any.
        had_jobs = any(effect.table == "jobs" and effect.happens != "comes back" for effect in self.plan.effects)
        return Outcome(
            status,
            end.details["message"],
            report=None,
            drift=None,
            journal=str(self.journal.path),
            head=self.journal.head,
            safety=self.safety,
            confirmation=self.plan.confirmation,
            ok=ok and not end.details.get("has_steps"),
            state_ok=end.details.get("state_ok", ok),
            server_error=server_error,
            can_roll_back=status == "restored" and is_saved and (had_jobs or not self.plan.has_new_servers),
            _plaintext_warning=plaintext_left(self.journal.entries, self.options.identity),
        )
