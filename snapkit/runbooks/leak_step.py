"""The step of the runbook lost-token that finds the leaked token, and lists what it exposes."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, suppress

from snapkit._internal.display.dates import format_time
from snapkit._internal.model import acl
from snapkit._internal.model.decoding import read
from snapkit._internal.parameters import as_text, is_number_of
from snapkit.analysis.access.rotation import delete_command
from snapkit.analysis.records.packed import index_of
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.investigate.triage.lock_out import RotationRow
from snapkit.investigate.triage.rotation_list import Rotation, plan_rotation
from snapkit.restore.messages import nomad_command
from snapkit.runbooks import rotation_tables
from snapkit.runbooks.access_step import MAX_BACKUPS, SHORT_ID, AccessStep
from snapkit.runbooks.lock_out.steps import CHECK_LOCK_OUT, LIST, LOCK_OUT, REVOKE
from snapkit.runbooks.lock_out.work_files import (
    evidence_files,
    read_record,
)
from snapkit.runbooks.runbook import step
from snapkit.runbooks.summary import Goal
from snapkit.runbooks.tokens import Token
from snapkit.runbooks.verdict import Code, Detail, Verdict
from snapkit.snapshot import Snapshot, open_snapshot

ANY_MANAGEMENT = "management"  # the value of `leaked` for an unknown management token, or for a stolen backup
CHECK = "Check the result"
_FIRST_STEPS = ("Regain access", LIST, "Create your own token", REVOKE)
#: Older copies of the notebook lack the steps of the lock-out, so these count only if one is needed.
_ACCESS_GOAL = Goal((*_FIRST_STEPS, CHECK), reached="You have management access")
_LOCK_OUT_GOAL = Goal((*_FIRST_STEPS, LOCK_OUT, CHECK_LOCK_OUT, CHECK), reached="The lock-out has passed its check")
_LOCK_OUT_FIRST = (
    f'Rotate nothing until the steps "{LOCK_OUT}" and "{CHECK_LOCK_OUT}" have passed. If this notebook lacks them, '
    "`snapkit lab --folder NEW_FOLDER` has a current copy."
)
_SAY_IF_LEAKED = (
    "Decide whether somebody else may have the token. If so, set `leaked` to its name or accessor ID: until then, it "
    "keeps working. If not, set `leaked = False`. Then run all cells again."
)


class LeakStep(AccessStep):
    """The part of `LostToken` that decides whether a leak needs a lock-out."""

    _goal = _ACCESS_GOAL
    _leak = ""  # the parameter `leaked`
    _leak_is_number = False

    @step(LIST, after="Regain access")
    def list_secrets(self, leaked: str = "") -> Verdict:
        """List the ACL objects to review, and the secrets that the token could read.

        Args:
            leaked: The token's accessor ID or name, or `management` for any management token or a stolen backup.
                False if nothing has leaked.
        """
        self._leaked = None
        self._leaked_index = 0
        self._leak = ""
        self._needs_lock_out = False
        self._goal = _ACCESS_GOAL
        if as_text(leaked).lower() == "false":
            return self.ok("Nothing was listed, because nothing has leaked.", outcome="You said that nothing leaked.")
        self._leak = as_text(leaked) or (ANY_MANAGEMENT if self.practice else "")
        details: list[Detail] = []
        with ExitStack() as stack:
            live = state = stack.enter_context(self.client.snapshot())
            if self._leak not in ("", ANY_MANAGEMENT):
                token, state = self._find_leaked(leaked, stack, live)
                self._leaked = token
                self._leaked_index = index_of(state.records("acl_tokens")[token.accessor,], "CreateIndex")
                self._leak_is_number = is_number_of(leaked, token.accessor[:SHORT_ID])
            rotation, compared_with = self._rotation(stack, state, live)
        # The runbook itself deletes the leaked token.
        own_command = delete_command(self._leaked.accessor) if self._leaked else None
        rows = [row for row in rotation.rows if row.command != own_command]
        if not self._leak:
            newer = [row for row in rows if row.step == "review" and row.when and compared_with]
            text = "Nobody has said whether the token has leaked."
            return self.ok(text, *rotation_tables.tables(newer, compared_with), warn=True, todo=_SAY_IF_LEAKED)
        if rotation.lock_out:
            return self._announce_lock_out(rotation, rows, compared_with)
        todo = rotation_tables.rotation_tasks(rows)
        if self._leaked and state is live:
            details.append(f"The leaked token {self._leaked} still exists. Delete it before you rotate anything:")
            command = nomad_command("acl token delete", self._leaked.accessor, address=self._shown_address)
            details.append(Code(command))
        steps = list(rotation_tables.instructions(rows, compared_with))
        if not todo:
            return self.ok("The leaked token could read no other secret.", *details, *steps, warn=details)
        return self.ok("Deleting the leaked token is not enough.", *details, *steps, warn=True, todo=todo)

    def _announce_lock_out(self, rotation: Rotation, rows: Sequence[RotationRow], compared_with: str) -> Verdict:
        self._needs_lock_out = True
        self._goal = _LOCK_OUT_GOAL
        self._rotation_tasks = rotation_tables.rotation_tasks(rotation.others)
        to_review = [row for row in rows if row.step == "review"]
        details = rotation_tables.before_lock_out(to_review, rotation.others, compared_with)
        text = "The leak exposes all tokens, so deleting one is not enough."
        return self.ok(text, *details, warn=True, todo=_LOCK_OUT_FIRST)

    def _rotation(self, stack: ExitStack, state: Snapshot, live: Snapshot) -> tuple[Rotation, str]:
        """Return the steps that end the leak, and words about the baseline or "".

        Without the parameter `baseline`, it is the oldest of the recent backups, because the newest may already have
        an intruder's token. `state` has the leaked token.
        """
        states = [live] if state is live else [state, live]
        backups = []
        with suppress(SnapshotError):  # The list needs no backup.
            backups = self.list_backups()[:MAX_BACKUPS]
        given = None
        with suppress(SnapshotError):  # The check reports a bad baseline. It must not delay the revocation.
            given = self._baseline() if self._baseline_source else None
        accessor = self._leaked.accessor if self._leaked else None
        for backup in [given, *reversed(backups)] if given else reversed(backups):
            with suppress(SnapshotError):  # It is damaged, or from another cluster.
                baseline = stack.enter_context(self.open_backup(backup))
                rotation = plan_rotation([baseline, *states], token=accessor, now=self.now)
                name = "baseline" if backup is given else "backup"
                return rotation, f", compared with the {name} of {format_time(backup.time)} UTC"
        return plan_rotation(states, token=accessor, now=self.now), ""

    def _find_leaked(self, leaked: object, stack: ExitStack, live: Snapshot) -> tuple[Token, Snapshot]:
        """Return the leaked token, and the newest state that has it."""
        with suppress(NotInSnapshotError):
            token = _find_token(live, leaked)
            if not self._has_replaced_leaked(token):
                return token, live
        for file in reversed(evidence_files(self.work)):
            with suppress(SnapshotError):
                snapshot = stack.enter_context(open_snapshot(file))
                return _find_token(snapshot, leaked), snapshot
        for backup in self.list_backups()[:MAX_BACKUPS] if self.backup else ():
            with suppress(SnapshotError):
                snapshot = stack.enter_context(self.open_backup(backup))
                return _find_token(snapshot, leaked), snapshot
        # The value is not repeated: it may be a secret.
        advice = f'Set it to an accessor ID or a name, never a secret. If in doubt, set it to "{ANY_MANAGEMENT}".'
        self.fail("Neither the cluster nor the newest backups have the token in `leaked`.", advice)

    def _has_replaced_leaked(self, token: Token) -> bool:
        """Whether the way back has created a token in place of the one with its name that this runbook revoked."""
        if self._leak != token.name or all(entry.deleted_token != token.name for entry in self._timeline.entries()):
            return False
        record = read_record(self.work, self.cluster_id)
        return record is not None and token.accessor in record.new_tokens


def _find_token(snapshot: Snapshot, leaked: object) -> Token:
    """Return the token with a name or an accessor ID. papermill turns a short ID such as `06338844` into a number."""
    tokens = [Token.of(record) for record in read(snapshot, "acl_tokens", acl.Token)]
    as_numbers = [token for token in tokens if is_number_of(leaked, token.accessor[:SHORT_ID])]
    if len(as_numbers) == 1:
        return as_numbers[0]
    (accessor,) = snapshot.find("acl_tokens", as_text(leaked))
    return next(token for token in tokens if token.accessor == accessor)
