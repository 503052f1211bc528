"""The journal, the plan and the options that all steps of a restore share, and its result."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast

import msgspec
import pandas as pd

from snapkit._internal.display.html import plain_line, render
from snapkit._internal.hash_chain import ChainError
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError
from snapkit.diff.result import Changes
from snapkit.findings import Finding, Report, findings_frame
from snapkit.restore.clients.running_jobs import OperatorStep, Workloads
from snapkit.restore.journal import Journal, Status, moved_with
from snapkit.restore.options import TIMEOUT, RestoreOptions, with_environment
from snapkit.restore.outcome.screen import OutcomeScreen
from snapkit.restore.planning.plan import Plan
from snapkit.restore.state.after_restore import Checked


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a restore."""

    status: Status  #: `restored`, `unchanged`, `rolled back` or `unclear`
    message: str  #: The result as a sentence
    report: Report | None  #: The findings of the check after the restore; None if there was no check in this call
    drift: Changes | None  #: The differences from the backup; None if there was no check in this call
    journal: str  #: The path of the journal
    head: str  #: The SHA-256 of the journal's newest line. Store it separately
    safety: str  #: The path of the saved pre-restore state; empty if it was not saved
    workloads: Workloads | None = None  #: The actual state of each job; None if there was no check in this call
    confirmation: str = ""  #: The text that confirms a rollback
    ok: bool = True  #: Whether the cluster has the expected state, and the check found no error
    state_ok: bool = True  #: Whether the cluster has the expected state, even if jobs are not running
    server_error: str = ""  #: The server's error, if it returned one although it restored the backup
    #: All that is left to do, in order, each with its `text` and maybe a `command`. It includes `workloads.steps`
    next_steps: tuple[OperatorStep, ...] = ()
    can_roll_back: bool = False  #: Whether the saved state exists, and is not that of new servers
    needs_token_after: bool = False  #: Whether the cluster rejects the client's token, so that `token_after` was used
    _routine: tuple[Finding, ...] = field(default=(), repr=False)  # the findings that tell the operator nothing new
    _screen: OutcomeScreen | None = field(default=None, repr=False, compare=False)

    def __repr__(self) -> str:
        return plain_line(f"<Outcome {self.status}: {self.message}>")

    def _repr_html_(self) -> str:
        return render("outcome.html", outcome=self)

    def to_frame(self) -> pd.DataFrame:
        """Return the findings of the check after the restore. It has no rows if there was no check in this call."""
        return findings_frame(self.report.finding_list if self.report is not None else ())


def screen_of(outcome: Outcome) -> OutcomeScreen | None:
    """Return what a terminal shows of an outcome; None if there was no check in its call."""
    return outcome._screen


def findings_to_read(outcome: Outcome) -> list[Finding]:
    """Return the findings of an outcome, without those that only follow from the restore and its repair."""
    if outcome.report is None:
        return []
    routine = set(outcome._routine)
    return [finding for finding in outcome.report.finding_list if finding not in routine]


@dataclass(frozen=True, slots=True)
class BegunRestore:
    """The details that `apply()` records in a journal's `begin` entry."""

    archive: str  # the SHA-256 of the backup
    source: str  # the path or URL of the backup; empty for bytes and streams
    accepted: tuple[str, ...]  # the IDs of the checks whose errors are accepted
    safety: str  # the path of the safety save; empty if it is skipped
    refused_safety: str  # `yes` if the user skipped the safety save
    plan: Any  # the plan, from `Plan.to_json()`
    allow_changes: bool = False  # whether the cluster may have changed since the plan


class RestoreRun:
    """A restore in progress, with its open journal."""

    def __init__(self, client: Client, journal: Journal, options: RestoreOptions) -> None:
        line = journal.last("begin", "done")
        try:
            self.begun = msgspec.convert(line and line.about, BegunRestore)  # raises if there is no such entry
        except ValueError as error:
            message = "The file is not a restore journal."
            raise ChainError(message, str(journal.path), "Specify another file.") from error
        self.journal = journal
        self.wants_rollback = False
        self.accepts: Collection[str] = ()  # the IDs of the checks whose errors a resume accepts too
        self._given_keystore = options.get("keystore")
        self.options = options = with_environment(options)
        self.plan = Plan.from_json(self.begun.plan, str(journal.path))
        options["keystore"] = options.get("keystore") or self.plan.archive.get("keystore")
        options["allow_changes"] = options.get("allow_changes") or self.begun.allow_changes
        self.safety = moved_with(journal.path, self.begun.safety)  # the current path of the safety snapshot
        self.timeout = options.get("timeout", TIMEOUT)
        self.clients = [client]  # with the user's token, and with the one from the backup
        if token_after := options.get("token_after"):
            self.clients.append(client.with_token(token_after))

    @property
    def accepted(self) -> set[str]:
        """The IDs of the checks whose errors the operator has accepted, at the beginning or in a resume."""
        preflight = self.journal.last("preflight", "done")
        earlier = preflight.details.get("accepted", ()) if preflight is not None else ()
        return {*self.begun.accepted, *earlier, *self.accepts}

    @property
    def resume_command(self) -> str:
        """The command that resumes this restore. It reads the same snapshot, so it needs the same keys."""
        words = ["snapkit", "restore", "--resume", str(self.journal.path)]
        identity = self.options.get("identity")
        # The option can be the secret itself, which must not be printed.
        if isinstance(identity, str | os.PathLike) and os.path.isfile(identity):  # noqa: PTH113
            words.append(f"--identity={os.fspath(identity)}")
        if self._given_keystore:
            words.append(f"--keystore={os.fspath(self._given_keystore)}")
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

    def time_left(self, step: str) -> float:
        """Return the seconds in which an interrupted upload may still take effect. `step`: its name in the journal."""
        upload = self.journal.last(step)
        assert upload is not None
        age = datetime.now(UTC) - datetime.fromisoformat(upload.time)
        return min(max(self.timeout - age.total_seconds(), 0), self.timeout)

    def end(self, status: Status, message: str, checked: Checked | None = None) -> Outcome:
        """Record the result in the journal, and return it. `checked`: None if nothing was sent or changed."""
        if checked is None:
            self.journal.end(status, message)
            return self.outcome()
        self.journal.end(status, message, ok=checked.report.ok, state_ok=checked.report.state_ok)
        return replace(self.outcome(), report=checked.report, drift=checked.drift, workloads=checked.workloads)

    def outcome(self) -> Outcome:
        """Return the result recorded in the journal."""
        end = self.journal.last("end")
        upload = self.journal.last("upload")
        assert end is not None
        status = cast("Status", end.details["status"])
        ok = end.details.get("ok", status != "unchanged")  # earlier versions did not write this
        server_error = ""
        if status == "restored" and upload is not None and upload.event == "failed":
            server_error = str(upload.details["words"])
        is_saved = bool(self.safety) and Path(self.safety).exists()
        return Outcome(
            status,
            end.details["message"],
            report=None,
            drift=None,
            journal=str(self.journal.path),
            head=self.journal.head,
            safety=self.safety,
            confirmation=self.plan.confirmation,
            ok=ok,
            state_ok=end.details.get("state_ok", ok),
            server_error=server_error,
            # The state of new servers has no jobs, so a rollback to it is refused while clients run any.
            can_roll_back=status == "restored" and is_saved and not self.plan.has_new_servers,
        )
