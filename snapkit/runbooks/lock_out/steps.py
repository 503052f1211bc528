"""The step of the runbook lost-token that performs a lock-out."""

from __future__ import annotations

import os
import shlex
import textwrap
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Any, Literal, TypeAlias

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.text import counted, listed
from snapkit._internal.manual import manual_page
from snapkit._internal.model import acl
from snapkit._internal.model.decoding import read
from snapkit._internal.parameters import as_flag, as_text
from snapkit.analysis.access.lock_out_tokens import run_of
from snapkit.archive.age_encryption import IdentityMissingError
from snapkit.errors import SnapshotError
from snapkit.restore.planning.lock_outs import INCIDENTS, RECORD_FILE
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH, ConfirmationError
from snapkit.runbooks.backups import ListedBackup, newest_first
from snapkit.runbooks.inputs import ask, in_notebook
from snapkit.runbooks.live_tokens import live_tokens
from snapkit.runbooks.lock_out import consequences
from snapkit.runbooks.lock_out.procedure import LockOutProcedure, created_at
from snapkit.runbooks.lock_out.removed import POLICIES
from snapkit.runbooks.lock_out.ways_in import known_regions, live_policies, ways_in
from snapkit.runbooks.lock_out.work_files import (
    EVIDENCE_FILE,
    TOKEN_FILE,
    LockOutRecord,
    evidence_files,
    read_record,
    refuse_other_cluster,
)
from snapkit.runbooks.next_runbook import with_next_runbook
from snapkit.runbooks.practice import sample
from snapkit.runbooks.runbook import Runbook, step
from snapkit.runbooks.screen import clear_cell, show
from snapkit.runbooks.tokens import Token
from snapkit.runbooks.verdict import Code, Table, Verdict

LIST = "List what to rotate"
REVOKE = "Revoke the leaked token"
LOCK_OUT = "Lock out"
CHECK_LOCK_OUT = "Check the lock-out"
WAY_BACK = "Bring back access"
SAME_INCIDENT = timedelta(hours=12)
MAX_NAMES = 5
PROMPT_WIDTH = 100  # JupyterLab wraps a verdict, but not a prompt.
SET_BASELINE = "Set `baseline` to one backup from before the leak."

_Answer: TypeAlias = Literal["lock out", "only check", "same leak", "skip", "unattended"]


class LockOutSteps(Runbook):
    """The part of `LostToken` that deletes all tokens. No other step calls it, so old notebooks never do."""

    # `list_secrets()` sets these.
    _needs_lock_out = False
    _leaked: Token | None = None  # the token that `leaked` names
    _leaked_index = 0  # the Raft index of its creation
    _rotation_tasks: Sequence[str] = ()

    def __init__(
        self,
        *,
        address: str = "",
        backup: str | os.PathLike[str] = "",
        confirm: str | float | None = "",
        work: str | os.PathLike[str] = "",
        practice: bool | None = None,
        tls: Mapping[str, str] | None = None,
        keystore: str | os.PathLike[str] = "",
        timeout: float = 120,
        baseline: str | os.PathLike[str] = "",
    ) -> None:
        """Take the parameters of `Runbook`, and `baseline`: a backup from before the leak."""
        self._baseline_source = as_text(baseline)
        super().__init__(
            address=address,
            backup=backup,
            confirm=confirm,
            work=work,
            practice=None if practice is None else as_flag("practice", practice),
            tls=tls,
            keystore=keystore,
            timeout=timeout,
        )

    @cached_property
    def work(self) -> Path:
        """The private directory for this run's files. By default, an earlier lock-out's directory is used again."""
        # The default changes at midnight, and yesterday's directory may have the only token.
        records = self._files_of_all_days(RECORD_FILE)
        return records[0].parent if records else super().work

    def _files_of_all_days(self, name: str) -> list[Path]:
        """Return a file from each default work directory of this address, the newest first."""
        if self.practice or self._given_work:
            return []
        return sorted(INCIDENTS.expanduser().glob(f"????-??-??-{self.host}/{name}"), reverse=True)

    def _other_directories_hint(self) -> str:
        """Return a sentence about the token files of other addresses, or "". They may be of other clusters."""
        files = [] if self.practice else sorted(INCIDENTS.expanduser().glob(f"*/{TOKEN_FILE}"), reverse=True)
        own = [self._token_file, *self._files_of_all_days(TOKEN_FILE)]
        names = [f"`{file.parent}`" for file in files if file not in own]
        if not names:
            return ""
        return (
            f"Runs with other addresses have saved a token in {listed(names, MAX_NAMES)}. If one of them was on this "
            "cluster, set `work` to its directory, and run all cells again."
        )

    @property
    def _token_file(self) -> Path:
        return self.work / TOKEN_FILE

    @property
    def _keep_token_task(self) -> str:
        return f"Copy the secret in `{self._token_file}` to your password manager. Delete the file when you are done."

    def _finished_lock_out(self) -> LockOutRecord | None:
        """Return this directory's lock-out if it has finished, unless the leaked token is newer."""
        record = read_record(self.work, self.cluster_id)
        return record if record and self._leaked_index < record.index else None

    def check_parameters(self, parameters: Mapping[str, Any]) -> None:
        """Raise SnapshotError if a parameter would fail a later step."""
        super().check_parameters(parameters)
        if baseline := as_text(parameters.get("baseline")):
            with suppress(IdentityMissingError):  # A later step prompts for it.
                _only_backup(newest_first(baseline, self.identity))

    def _baseline(self, source: str | os.PathLike[str] = "") -> ListedBackup | None:
        """Return the backup that a step's argument names, or else the one that the run's parameter names."""
        source = as_text(source) or self._baseline_source
        if not source and self.practice:
            if self.backup:
                return self.served_backup
            source = str(sample().with_name("monday.snap"))
            self._replacements |= {shlex.quote(source): "baseline.snap", source: "baseline.snap"}
        return _only_backup(self._list_source(source)) if source else None

    @step(LOCK_OUT, after=REVOKE)
    def lock_out(self) -> Verdict:
        """Replace all tokens with one, close what gives access without a token, and rotate the root key.

        It starts only after a person has typed a phrase. The parameter `confirm` does not cover it, because the
        workspace of an unattended run may vanish with the only token.
        """
        if not self._needs_lock_out:
            return self.ok("Nothing was deleted, because `leaked` names nothing that could read other tokens.")
        for title in (LIST, REVOKE):  # From here on, this step and the next one say what is left.
            if title == LIST or self._leaked is None:
                self.verdicts[title] = replace(self.verdicts[title], status="ok", todo=())
        for title in (CHECK_LOCK_OUT, WAY_BACK):
            self.verdicts.pop(title, None)
        regions = known_regions(self.client)
        if len(regions) > 1:
            return self._refuse_federation(regions)
        refuse_other_cluster(self.work, self.cluster_id)

        tokens = live_tokens(self.client)
        record = read_record(self.work, self.cluster_id)
        earlier = self._earlier_lock_outs(tokens, record)
        is_undone = record is not None and any(0 < token.CreateIndex < record.index for token in tokens)
        answer = self._ask_phrase(len(tokens), earlier, is_undone=is_undone)
        if answer != "lock out":
            return self._skipped(earlier, answer)
        if record is None:
            record = LockOutRecord(self.cluster_id)
        elif record.finished:  # What the earlier lock-out has removed may not be back yet.
            record = LockOutRecord(self.cluster_id, began=record.began, returned=() if is_undone else record.returned)
        return self._perform(record, tokens)

    def _refuse_federation(self, regions: Sequence[str]) -> Verdict:
        text = f"Nothing was deleted, because the cluster has the regions {listed(regions, MAX_NAMES)}."
        reason = "Without its replication token, a region keeps the intruder's tokens."
        todo = f"Lock out all regions by hand, in the order of {manual_page('investigate.md#in-several-regions')}."
        return self.ok(text, reason, warn=True, todo=todo)

    def _earlier_lock_outs(self, tokens: Sequence[acl.Token], record: LockOutRecord | None) -> list[str]:
        """Describe each lock-out except this directory's interrupted one."""
        own_run = record.run if record else ""
        sentences = []
        if record and record.finished:
            sentences.append(f"A lock-out from this work directory finished at {record.finished} UTC.")
        for token in tokens:
            if run_of(token.Name) not in ("", own_run):
                created = created_at(token)
                time = f"{created} UTC" if created else "an unknown time"
                sentences.append(f'Another lock-out\'s token, "{token.Name}", is from {time}.')
        return sentences[-MAX_NAMES:]

    def _ask_phrase(self, token_count: int, earlier: Sequence[str], *, is_undone: bool) -> _Answer:
        """Ask whether to lock out, or whether this directory's finished lock-out is newer than the leak."""
        cluster = self.cluster_id[:CONFIRMATION_LENGTH]
        phrase = f"{'start again' if earlier else 'lock out'} {cluster}".strip()
        question = f"Cluster {cluster} at {self.client.address}: This deletes ALL tokens ({token_count:,})."
        tables, warnings = self._consequences(token_count)
        finished = self._finished_lock_out()
        # Enter is enough for the repeated checks of one incident. An older lock-out may be from another.
        is_recent = finished is not None and finished.finished > format_time(datetime.now(UTC) - SAME_INCIDENT)
        go_on = f"To go on, type {phrase}."
        if finished and not is_undone:
            tables = []
            again = " ".join([f"Only after a NEW leak, type {phrase}. That deletes ALL tokens again.", *warnings])
            if is_recent:
                lines = [*earlier, "Press Enter to check it.", again, "Your answer:"]
            else:
                lines = [*earlier, again, "If the leak is older than that lock-out, type same leak:"]
        elif finished:
            undone = "The cluster has tokens from before that lock-out again, as after a restore."
            otherwise = "To only check" if is_recent else "To skip"
            lines = [*earlier, undone, question, *warnings, f"{go_on} {otherwise}, press Enter:"]
        else:
            advice = ["Start again only if the leak is newer, or that lock-out was given up or is not your team's."]
            lines = [*earlier, *(advice if earlier else ()), question, *warnings, f"{go_on} To skip, press Enter:"]
        prompt = "\n".join(wrapped(self._reword(line)) for line in lines) + " "
        if self.practice:
            self._confirmations += [*tables, "A real run waits at this prompt before it writes:", Code(prompt)]
            self._begin_writing()
            return "only check" if finished else "lock out"
        entered = _ask_below(tables, prompt)
        if entered is None:
            return "unattended"
        if not entered:
            return "only check" if is_recent else "skip"
        if finished and entered.lower() == "same leak":
            return "same leak"
        if entered.lower().split() != phrase.split():
            clear_cell()  # The input may be a secret that was meant for another prompt.
            raise ConfirmationError(" ".join([f"The input is not `{phrase}`, so nothing was deleted.", *earlier]))
        self._record_confirmation(f"by typing `{phrase}`", " ".join([question, *warnings]))
        return "lock out"

    def _consequences(self, token_count: int) -> tuple[list[Table], list[str]]:
        """Return the tables above the prompt, and the warnings in it."""
        ways = ways_in(self.client)
        policies = [live.policy for live in live_policies(self.client)]
        clean_policies = None
        with suppress(SnapshotError):  # The check reports a bad baseline. It must not delay the lock-out.
            if backup := self._baseline():
                with self.open_backup(backup) as baseline:
                    clean_policies = read(baseline, POLICIES, acl.Policy)
        grants = list(consequences.surviving_grants(policies, clean_policies or ()))
        tables = [
            consequences.consequences_table(token_count, ways, self._token_file),
            consequences.grants_table(grants, has_baseline=clean_policies is not None),
        ]
        return tables, list(consequences.prompt_warnings(ways, grants))

    def _skipped(self, earlier: Sequence[str], answer: _Answer) -> Verdict:
        if answer in ("only check", "same leak"):
            choice = "You said that the leak is older." if answer == "same leak" else "This run only checks it."
            outcome = " ".join([*earlier, choice])
            return self.ok(f"Nothing was deleted. {outcome}", outcome=outcome, todo=self._token_task())
        todo = f'Run the step "{LOCK_OUT}" in JupyterLab, and answer its prompt.'
        hint = ""
        if answer == "skip" and earlier and not self._finished_lock_out():
            todo = "If that lock-out is newer than the leak, check it from its work directory. Otherwise, start again."
            hint = self._other_directories_hint()
        return self.ok("Nothing was deleted, because nobody typed the phrase.", *earlier, hint, warn=True, todo=todo)

    def _token_task(self) -> str:
        return self._keep_token_task if self._token_file.exists() else ""

    def _perform(self, record: LockOutRecord, tokens: Sequence[acl.Token]) -> Verdict:
        if self.practice:
            self._replacements[record.run] = "RUN"
        procedure = LockOutProcedure(self.client, self.work, record, tokens, self._wrote)
        try:
            procedure.run(self.new_file(EVIDENCE_FILE))
        except SnapshotError as error:
            if not procedure.deleted_tokens:
                raise
            state = (
                f"This attempt has deleted {counted(procedure.deleted_tokens, 'token')}. Old tokens and logins may "
                "still work. When the cluster responds, run all cells again to finish the lock-out."
            )
            self.fail("The lock-out is HALF DONE.", with_next_runbook(error, self._name), state)
        finally:
            self.client = procedure.client
        key = "and rotated the root key" if procedure.has_rotated_key else "but this server can't rotate a root key"
        outcome = f"Replaced all tokens with one, {key}."
        text = f"{outcome} The only copy of its secret is `{self._token_file}`."
        files = ", ".join(f"`{file.name}`" for file in evidence_files(self.work))
        evidence = f"The way back needs the evidence in that directory: {files}."
        return self.ok(text, evidence, outcome=outcome, todo=self._token_task())


def _ask_below(tables: Sequence[Table], prompt: str) -> str | None:
    """Show the consequences of the lock-out, and return the answer to the prompt."""
    if not tables:
        return ask(prompt)
    text = "Close the API to everybody else first: somebody who polls it can read your new token."
    screen = Verdict("warning", text, tuple(tables))
    if not in_notebook():
        return ask(f"{screen!r}\n{prompt}")
    show(screen)
    return ask(prompt)


def _only_backup(backups: Sequence[ListedBackup]) -> ListedBackup:
    """Refuse to choose among several, because the newest may already have the intruder's changes."""
    if len(backups) > 1:
        raise SnapshotError(f"The parameter baseline matches {len(backups):,} backups.", "", SET_BASELINE)
    return backups[0]


def wrapped(line: str) -> str:
    """Return a line of a prompt with line breaks."""
    return textwrap.fill(line, PROMPT_WIDTH, break_long_words=False, break_on_hyphens=False)
