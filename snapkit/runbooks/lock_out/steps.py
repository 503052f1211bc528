"""The two steps of the runbook lost-token that perform and check a lock-out."""

from __future__ import annotations

import os
import shlex
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Any, Literal, TypeAlias

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.text import counted, listed
from snapkit._internal.manual import manual_page
from snapkit._internal.parameters import as_list, as_text
from snapkit.archive.age_encryption import IdentityMissingError
from snapkit.errors import SnapshotError
from snapkit.investigate.triage.net_differences import NetDifference
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH, ConfirmationError
from snapkit.restore.planning.preflight_inputs import oldest_release, region_servers, release
from snapkit.runbooks.backups import ListedBackup, newest_first
from snapkit.runbooks.inputs import ask
from snapkit.runbooks.lock_out import check_details, leftovers
from snapkit.runbooks.lock_out.leftovers import OldAllocations
from snapkit.runbooks.lock_out.procedure import ListedToken, LockOutProcedure, created_at, live_tokens, run_of
from snapkit.runbooks.lock_out.way_back import DeletedObject, acl_paths, way_back
from snapkit.runbooks.lock_out.ways_in import WayIn, known_regions, ways_in
from snapkit.runbooks.lock_out.work_files import (
    EVIDENCE_FILE,
    RECORD_FILE,
    TOKEN_FILE,
    LockOutRecord,
    evidence_files,
    read_record,
    refuse_other_cluster,
)
from snapkit.runbooks.practice import sample
from snapkit.runbooks.runbook import INCIDENTS, Runbook, step
from snapkit.runbooks.screen import clear_cell
from snapkit.runbooks.tokens import Token
from snapkit.runbooks.verdict import Code, Verdict
from snapkit.snapshot import Snapshot, open_snapshot

LIST = "List what to rotate"
REVOKE = "Revoke the leaked token"
LOCK_OUT = "Lock out"
CHECK_LOCK_OUT = "Check the lock-out"
SAVE_BACKUP = "Save a new backup, because a restore of an older one brings deleted tokens back."
SAME_INCIDENT = timedelta(hours=12)
MAX_NAMES = 5
PROMPT_WIDTH = 100  # JupyterLab wraps a verdict, but not a prompt.
FOLLOWER_LAG = 3.0  # seconds for which a follower may still accept a deleted token
_SET_BASELINE = "Set `baseline` to one backup from before the leak."
_NO_NEW_SECRETS = "Do NOT store new secrets yet."
_UNSEEN = (
    "This check can't see whether somebody read your new token as it was created, or has a shell on a host, a node's "
    "secret, an old root key, or access to your identity provider, backups, Consul or Vault. It compares no "
    "variables, payloads of dispatched jobs, or contents of images and artifacts."
)

_Answer: TypeAlias = Literal["lock out", "same leak", "skip", "unattended"]


class LockOutSteps(Runbook):
    """The part of `LostToken` that deletes all tokens. No other step calls it, so old notebooks never do."""

    # `list_secrets()` sets these.
    _needs_lock_out = False
    _leaked: Token | None = None  # the token that `leaked` names
    _leaked_index = 0  # the Raft index of its creation
    _rotation_tasks: Sequence[str] = ()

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

    @property
    def _token_file(self) -> Path:
        return self.work / TOKEN_FILE

    @property
    def _keep_token_task(self) -> str:
        return f"Move the secret in `{self._token_file}` to your password manager, and delete the file."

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

    # -- the lock-out

    @step(LOCK_OUT, after=REVOKE)
    def lock_out(self) -> Verdict:
        """Replace all tokens with one, delete what gives access without a token, and rotate the root key.

        It starts only after a person has typed a phrase. The parameter `confirm` does not cover it, because the
        workspace of an unattended run may vanish with the only token.
        """
        if not self._needs_lock_out:
            return self.ok("Nothing was deleted, because `leaked` names nothing that could read other tokens.")
        for title in (LIST, REVOKE):  # From here on, this step and the next one say what is left.
            if title == LIST or self._leaked is None:
                self.verdicts[title] = replace(self.verdicts[title], status="ok", todo=())
        self.verdicts.pop(CHECK_LOCK_OUT, None)
        regions = known_regions(self.client)
        if len(regions) > 1:
            return self._refuse_federation(regions)
        refuse_other_cluster(self.work, self.cluster_id)

        tokens = live_tokens(self.client)
        record = read_record(self.work, self.cluster_id)
        earlier = self._earlier_lock_outs(tokens, record)
        change = _change(tokens, ways_in(self.client))
        answer = self._ask_phrase(change, earlier)
        if answer != "lock out":
            return self._skipped(earlier, answer)
        if record is None or record.finished:
            record = LockOutRecord(self.cluster_id)
        return self._perform(record, tokens)

    def _refuse_federation(self, regions: Sequence[str]) -> Verdict:
        text = f"Nothing was deleted, because the cluster has the regions {listed(regions, MAX_NAMES)}."
        reason = "Without its replication token, a region keeps the intruder's tokens."
        todo = f"Lock out all regions by hand, in the order of {manual_page('investigate.md#in-several-regions')}."
        return self.ok(text, reason, warn=True, todo=todo)

    def _earlier_lock_outs(self, tokens: Sequence[ListedToken], record: LockOutRecord | None) -> list[str]:
        """Describe each lock-out except this directory's interrupted one."""
        own_run = record.run if record else ""
        sentences = []
        if record and record.finished:
            sentences.append(f"A lock-out from this work directory finished at {record.finished} UTC.")
        for token in tokens:
            if run_of(token) not in ("", own_run):
                sentences.append(f'Another lock-out\'s token, "{token["Name"]}", is from {created_at(token)} UTC.')
        return sentences[-MAX_NAMES:]

    def _ask_phrase(self, change: str, earlier: Sequence[str]) -> _Answer:
        """Ask whether to lock out, or whether this directory's finished lock-out is newer than the leak."""
        cluster = self.cluster_id[:CONFIRMATION_LENGTH]
        phrase = f"{'start again' if earlier else 'lock out'} {cluster}".strip()
        lines = list(earlier)
        if earlier:
            lines.append("Start again only if the leak is newer, or that lock-out was given up or is not your team's.")
        question = f"Cluster {cluster} at {self.client.address}: {change}"
        lines += [
            question,
            f"Logins, CI and BACKUPS stop. The only token will be in {self._token_file}.",
            "Close the API to others first: somebody who polls it can read your new token.",
        ]
        wrapped = "\n".join(_wrapped(self._reword(line)) for line in lines)
        finished = self._finished_lock_out()
        # Enter is enough for the repeated checks of one incident. An older lock-out may be from another.
        is_recent = finished is not None and finished.finished > format_time(datetime.now(UTC) - SAME_INCIDENT)
        otherwise = "To skip, press Enter"
        if finished:
            otherwise = f"If the leak is older than that lock-out, {'press Enter' if is_recent else 'type same leak'}"
        prompt = f"{wrapped}\nTo go on, type {phrase}. {otherwise}: "
        if self.practice:
            self._confirmations += ["A real run waits at this prompt before it writes:", Code(prompt)]
            self._begin_writing()
            return "same leak" if finished else "lock out"
        entered = ask(prompt)
        if entered is None:
            return "unattended"
        if not entered:
            return "same leak" if is_recent else "skip"
        if finished and entered.lower() == "same leak":
            return "same leak"
        if entered.lower().split() != phrase.split():
            clear_cell()  # The input may be a secret that was meant for another prompt.
            raise ConfirmationError(" ".join([f"The input is not `{phrase}`, so nothing was deleted.", *earlier]))
        self._record_confirmation(f"by typing `{phrase}`", question)
        return "lock out"

    def _skipped(self, earlier: Sequence[str], answer: _Answer) -> Verdict:
        if answer == "same leak":
            outcome = " ".join([*earlier, "You said that the leak is older."])
            return self.ok(f"Nothing was deleted. {outcome}", outcome=outcome)
        todo = f'Run the step "{LOCK_OUT}" in JupyterLab, and answer its prompt.'
        if answer == "skip" and earlier and not self._finished_lock_out():
            todo = "If that lock-out is newer than the leak, check it from its work directory. Otherwise, start again."
        return self.ok("Nothing was deleted, because nobody typed the phrase.", *earlier, warn=True, todo=todo)

    def _perform(self, record: LockOutRecord, tokens: Sequence[ListedToken]) -> Verdict:
        if self.practice:
            self._replacements[record.run] = "RUN"
        evidence = self.new_file(EVIDENCE_FILE)
        procedure = LockOutProcedure(self.client, self.work, record, tokens, self._wrote)
        try:
            procedure.run(evidence)
        finally:
            self.client = procedure.client
        key = "and rotated the root key" if procedure.has_rotated_key else "but this server can't rotate a root key"
        outcome = f"Replaced all tokens with one, {key}."
        text = f"{outcome} The only copy of its secret is `{self._token_file}`."
        return self.ok(text, f"`{evidence}` has what was deleted.", outcome=outcome, todo=self._keep_token_task)

    # -- its check

    @step(CHECK_LOCK_OUT, after=LOCK_OUT)
    def check_lock_out(self, baseline: str | os.PathLike[str] = "", accepted: str | Sequence[str] = ()) -> Verdict:
        """List what could still receive a new secret, and the commands that bring access back. This only reads.

        Args:
            baseline: A backup from before the leak.
            accepted: The differences from it that somebody has accounted for, such as `jobs/shop/web@502`.
        """
        if not self._needs_lock_out:
            return self.ok("There is no lock-out to check.")
        record = self._finished_lock_out() if self.verdicts[LOCK_OUT].status == "ok" else None
        backup = self._baseline(as_text(baseline), record)
        mask_key = "sample" if self.practice and not self.backup else None
        with ExitStack() as stack:
            live = stack.enter_context(self.client.snapshot(key=mask_key))
            clean = stack.enter_context(self.open_backup(backup)) if backup else None
            differences = [] if clean is None else leftovers.differences_to_settle(clean, live)
            accepted_ids = as_list(accepted)
            unsettled = [each for each in differences if each.id not in accepted_ids]
            details = list(check_details.difference_details(differences, accepted_ids))
            todo = _difference_tasks(backup, unsettled)
            if record is None:
                text = f"No lock-out is known to have finished since the leak. {_NO_NEW_SECRETS}"
                return self.ok(text, *details, _UNSEEN, warn=True, outcome=_NO_NEW_SECRETS, todo=todo)
            tokens, existed = self._read_evidence(record, [live] if clean is None else [live, clean])
            old = leftovers.old_allocations(self.client, record.index)
            deleted = [] if clean is None else list(way_back(clean, live, existed, old, has_differences=bool(todo)))

        tested = self._test_access(tokens)
        details.append(check_details.allocations_table(old))
        may_reschedule = bool(old) and not todo  # Otherwise a new allocation could start on a planted node.
        if deleted or may_reschedule:
            details += ["For the commands below, prepare a shell:", self._shell_setup()]
        if may_reschedule:
            _, servers = region_servers(self.client)
            details += check_details.reschedule_details(old, deleted, release(oldest_release(servers)))
        if backup:
            details += check_details.way_back_details(deleted, backup)
        details += [check_details.newer_tokens_table(live_tokens(self.client), record.index), _UNSEEN]
        todo += _allocation_tasks(old, are_next=not todo)
        bring_back = _way_back_tasks(deleted)
        if todo:
            text = f"{_NO_NEW_SECRETS} {tested}"
            return self.ok(text, *details, warn=True, outcome=text, todo=[*todo, *bring_back])
        text = f"{tested} No old allocation runs, and no difference from the baseline is unaccounted for."
        follow_ups = [*bring_back, *self._rotation_tasks, SAVE_BACKUP]
        return self.ok(text, *details, outcome=f"{text} {_UNSEEN}", todo=follow_ups)

    def _baseline(self, source: str, record: LockOutRecord | None) -> ListedBackup | None:
        if not source and self.practice:
            if self.backup:
                return self.served_backup
            source = str(sample().with_name("monday.snap"))
            self._replacements |= {shlex.quote(source): "baseline.snap", source: "baseline.snap"}
        if not source:
            return None
        backup = _only_backup(self._list_source(source))
        is_evidence = Path(backup.source).resolve() in map(Path.resolve, evidence_files(self.work))
        if is_evidence or (record and (backup.index or 0) >= record.index):
            self.fail("The baseline was saved during or after the lock-out.", _SET_BASELINE)
        return backup

    def _read_evidence(self, record: LockOutRecord, states: Sequence[Snapshot]) -> tuple[set[Token], set[str]]:
        """Return the old tokens of the evidence and of other states, and the paths of the evidence's ACL objects."""
        tokens: set[Token] = set()
        paths: set[str] = set()
        for state in states:
            tokens |= leftovers.old_tokens(state, record.index)
        for file in evidence_files(self.work):
            with open_snapshot(file) as state:
                tokens |= leftovers.old_tokens(state, record.index)
                paths |= acl_paths(state)
        if self._leaked:
            paths.discard(f"acl_tokens/{self._leaked.accessor}")
        return tokens, paths

    def _test_access(self, tokens: set[Token]) -> str:
        """Try the old tokens, and requests without one. Return the result, or fail if an old token works."""
        working = self.wait_until_empty(lambda: leftovers.accepted_tokens(self.client, tokens), FOLLOWER_LAG)
        if working:
            names = listed(sorted(map(str, working)), MAX_NAMES)
            message = f"The cluster accepts {counted(len(working), 'old token')}: {names}. {_NO_NEW_SECRETS}"
            self.fail(message, "Run all cells, and start the lock-out again.")
        lists = ", ".join(leftovers.anonymous_lists(self.client)) or "no job, variable, node or namespace"
        return f"The cluster rejects all old tokens ({len(tokens):,} tried). Without a token, one can list {lists}."

    def _shell_setup(self) -> Code:
        variables = {"NOMAD_ADDR": self.client.address, **self._tls}
        words = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
        if self._token_file.exists():
            words.append(f'NOMAD_TOKEN="$(cat {shlex.quote(str(self._token_file))})"')
        return Code(f"export {' '.join(words)}")


def _only_backup(backups: Sequence[ListedBackup]) -> ListedBackup:
    """Refuse to choose among several, because the newest may already have the intruder's changes."""
    if len(backups) > 1:
        raise SnapshotError(f"The parameter baseline matches {len(backups):,} backups.", "", _SET_BASELINE)
    return backups[0]


def _wrapped(line: str) -> str:
    return textwrap.fill(line, PROMPT_WIDTH, break_long_words=False, break_on_hyphens=False)


def _change(tokens: Sequence[ListedToken], ways: Sequence[WayIn]) -> str:
    """Return what the lock-out would delete."""
    policies = [way.name for way in ways if way.kind == "policy"]
    text = f"This deletes ALL tokens ({len(tokens):,})"
    if rules := len(ways) - len(policies):
        text += f" and binding rules ({rules:,})"
    if not policies:
        return f"{text}."
    names = listed(policies, 2 * MAX_NAMES)
    return f"{text}, and {counted(len(policies), 'policy')}: {names}. A task that needs a deleted policy can fail."


def _allocation_tasks(old: Sequence[OldAllocations], *, are_next: bool) -> Iterator[str]:
    if jobs := [each.name for each in old if each.can_reschedule]:
        verb = "Reschedule" if are_next else "Then reschedule"
        yield f"{verb} {counted(len(jobs), 'job')} with old allocations: {listed(jobs, MAX_NAMES)}."
    if jobs := [each.name for each in old if not each.can_reschedule]:
        yield f"Wait for the end of the old allocations of {listed(jobs, MAX_NAMES)}."


def _way_back_tasks(deleted: Sequence[DeletedObject]) -> list[str]:
    labels = [each.label for each in deleted if not each.waits_for]
    return [f"Bring back what backups, CI and people need: {listed(labels, MAX_NAMES)}."] if labels else []


def _difference_tasks(baseline: ListedBackup | None, unsettled: Sequence[NetDifference]) -> list[str]:
    if baseline is None:
        return [f"{_SET_BASELINE} Then run all cells again."]
    if unsettled:
        return [f"Revert, remove or accept {counted(len(unsettled), 'difference')} from `{baseline.name}`."]
    return []
