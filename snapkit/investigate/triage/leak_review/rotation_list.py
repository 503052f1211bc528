"""Lists the steps of a lock-out with their objects, and then the exposed secrets."""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Container, Iterator, Sequence
from contextlib import ExitStack, suppress
from datetime import datetime
from functools import cache
from typing import NamedTuple

import pandas as pd

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.text import counted
from snapkit._internal.parameters import normalize_arguments
from snapkit._internal.schema.credentials import mask_credentials, names_credential
from snapkit.analysis.access.holders import Holders
from snapkit.analysis.access.rotation import Secret, exposed, text_fields, unseen_jobs
from snapkit.analysis.actions import Series, enter_series
from snapkit.analysis.log import LogSource
from snapkit.analysis.records.packed import has_tokens
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.investigate.triage.leak_review.acl_review import AclReview
from snapkit.investigate.triage.leak_review.lock_out_rows import (
    RotationRow,
    RotationStep,
    lock_out_steps,
    unless_in_use,
)
from snapkit.snapshot import Snapshot, Snapshots

#: The kinds of secrets, in the order of rotation.
_KINDS = ("token", "root key", "variable", "job", "auth method", "CSI volume", "node")
#: These are issued elsewhere, so they stay valid after the cluster has deleted them.
_EXTERNAL = ("variable", "job", "auth method", "CSI volume")
#: The lock-out deals with these.
_OF_LOCK_OUT = ("token", "root key")
#: An action of a template, or an interpolation. Its value is not in the job.
_REFERENCE = re.compile(r"\{\{[^{}]*\}\}|\$\{[^{}]*\}")
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "none")


class Rotation(NamedTuple):
    """The steps of a lock-out, and the secrets to rotate, in order."""

    lock_out: Sequence[RotationStep] = ()  # empty if the leaked token could read no other token
    others: Sequence[RotationRow] = ()  # the objects that the lock-out does not deal with

    @property
    def rows(self) -> list[RotationRow]:
        """All objects."""
        of_lock_out = [row for step in self.lock_out for row in step.rows]
        return [*of_lock_out, *self.others]


@normalize_arguments
def rotation_list(
    *snapshots: Snapshots, log: LogSource | None = None, token: str | None = None, now: datetime | None = None
) -> pd.DataFrame:
    """List the steps of a lock-out, and the secrets to rotate, in order. No secret is shown.

    To lock out, use the runbook lost-token. If a script runs the column Command in one shell, it replaces all tokens,
    and appends its new one to `incident-token.txt`. With a process for each command, it deletes only the listed
    tokens, and keeps its own. A skipped command says so on standard error. The deletion of a management token needs a
    shell: without one, it fails, and deletes nothing.

    The column Step has four values:

    - `lock out`: a step of the procedure, with its title in Name. Its objects are in the rows next to it. A client
      token that could read no other token needs none of these steps, and no other token gets a command.
    - `review`: the ACL objects that are new or differ from the oldest snapshot, and every way in without a token. Only
      tokens have a command: a person decides on policies, roles, auth methods and binding rules.
    - `rotate`: the secrets that the token could read. Of a job, only the fields whose name or value looks like a
      credential are listed.
    - `check`: the number of the jobs' other masked fields, which `secrets_to_rotate()` names.

    The list omits job files with their variables, the metadata of objects other than jobs, the leader's own token, and
    what a job could read on a client's host, in Consul or in Vault.

    Args:
        snapshots: Snapshots of a cluster, in any order. The oldest should be from before the leak, and the newest as
            recent as possible. With only one, all ACL objects are listed for review.
        log: The Raft log of a server, as a path or from `snapkit.open_log()`. It adds later writes, and their authors.
        token: The leaked token's accessor ID, a prefix of it, or its name. Default: a management token or a backup.
        now: Tokens that have expired at this time are omitted. Default: the time of the newest snapshot.

    Returns:
        Step, Kind, Name, What, When (the last write of an object to review, or the creation of a token), Why, How (the
        instruction, with commands that can have placeholders), Instruction (How without commands), Command (the command
        for this row, ready to paste; empty if there is none), Label (Name without the ID). All are str.

    Raises:
        NotInSnapshotError: No snapshot has the token.
        SnapshotError: There is neither a snapshot nor a log, a snapshot can't be read, or they are from different
            clusters.
    """
    if not snapshots and log is None:
        raise SnapshotError("No snapshot is specified.", advice="Pass one from before the leak, and a current one.")
    with ExitStack() as stack:
        series = enter_series(stack, snapshots, log, notes_left_out=False)
        rotation = plan_rotation(series, token, now)
        clients = _client_tokens(series)
    rows = [row for step in rotation.lock_out for row in _lock_out_rows(step)]
    rows += rotation.others
    rows = [_sparing_own_token(row, clients) for row in rows]
    return typed_frame([name.capitalize() for name in RotationRow._fields], rows, main=("Step", "Label", "Instruction"))


def _client_tokens(series: Series) -> set[str]:
    """Return the accessor IDs of the client tokens in the newest snapshot."""
    if not series:
        return set()
    return {accessor for accessor, token in Holders(series[-1], None).tokens.items() if token.type == "client"}


def _sparing_own_token(row: RotationRow, clients: Container[str]) -> RotationRow:
    """Only a management token can delete tokens, so a client token is never the one in use."""
    if row.kind != "token" or not row.command:
        return row
    accessor = shlex.split(row.command)[-1]
    return row if accessor in clients else row._replace(command=unless_in_use(accessor))


def plan_rotation(
    series: Series, token: str | None = None, now: datetime | None = None, *, with_secrets: bool = True
) -> Rotation:
    """Return the steps behind `rotation_list()`. Without the secrets they cost little, because no job is read."""
    states, lost, log = series.states, series.left_out, series.log
    last = states[-1] if states else None
    if now is None and last is not None:
        now = last.meta.created
    secrets = _readable_secrets([*lost, *states], token, now) if states and with_secrets else []
    # One of them is the leaked token itself.
    needs_lock_out = token is None or sum(secret.kind in _OF_LOCK_OUT for secret in secrets) > 1

    rows = list(AclReview(series, now).rows(with_unchanged=needs_lock_out))
    reviewed_tokens = {row.command for row in rows if row.command}
    if secrets:
        rows += _secret_rows([secret for secret in secrets if secret.command not in reviewed_tokens], [*lost, *states])
    if secrets and lost:
        with suppress(NotInSnapshotError):  # The leaked token is newer than these backups.
            rows += _discarded_tokens(lost, rows, token, now)
    last_index = 0 if last is None else last.meta.index or 0
    if log is not None and log.last > last_index:
        what = f"secrets that were written after index {last_index:,}"
        how = "Save a new snapshot, and list again with it."
        rows.append(_check_row("snapshot", "", what, "the log is newer than every snapshot", how))
    if not needs_lock_out:
        exposed_tokens = {secret.command for secret in secrets}
        rows = [_only_to_review(row) if row.command and row.command not in exposed_tokens else row for row in rows]
        return Rotation(others=rows)

    access = [row for row in rows if _is_access(row)]
    others = [row for row in rows if not _is_access(row)]
    has_acls = not states or has_tokens(states) or any(row.kind == "token" for row in access)
    return Rotation(lock_out_steps(access, last, has_acls=has_acls), others)


def _discarded_tokens(
    lost: Sequence[Snapshot], known: Sequence[RotationRow], token: str | None, now: datetime | None
) -> list[RotationRow]:
    """Return the further tokens in the last backup of lost servers. A restore of that backup makes them valid again."""
    commands = {row.command for row in known}
    secrets = [
        each for each in _readable_secrets(lost, token, now) if each.kind == "token" and each.command not in commands
    ]
    why = f"it is in {lost[-1].meta.source}, from before the restore"
    return [row._replace(why=why) for row in _secret_rows(secrets, lost)]


def _only_to_review(row: RotationRow) -> RotationRow:
    instruction = "The leaked token could neither read nor create other tokens."
    return row._replace(how=instruction, instruction=instruction, command="")


def _is_access(row: RotationRow) -> bool:
    return row.step == "review" or row.kind in _OF_LOCK_OUT


def _lock_out_rows(step: RotationStep) -> list[RotationRow]:
    """Return the row of a step with those of its objects, so that the column Command can be run from top to bottom."""
    own_commands = {row.command for row in step.rows if row.command}
    commands = [command for command in (step.command, step.next_command) if command]
    how = "\n".join([step.text, *commands, *step.forms])
    command = " && ".join(command for command in commands if command not in own_commands)
    row = RotationRow("lock out", "cluster", step.title, "", "", "", how, step.text, command, step.title)
    return [*step.rows, row] if own_commands else [row, *step.rows]


def _check_row(kind: str, name: str, what: str, why: str, how: str) -> RotationRow:
    return RotationRow("check", kind, name, what, "", why, how, instruction=how, command="", label=name)


# -- secrets


def _readable_secrets(states: Sequence[Snapshot], token: str | None, now: datetime | None) -> list[Secret]:
    """Return the secrets that a token could read in any of the snapshots, each once, in the order of rotation."""
    rights_from = states[-1] if token is None else _newest_with(token, states)
    secrets: dict[tuple[str, str], Secret] = {}
    seen: set[bytes] = set()
    for state in reversed(states):
        for secret in exposed(state, token, rights_from, now, seen):
            if state is states[-1] or secret.kind in _EXTERNAL:
                known = secrets.get((secret.kind, secret.name), secret)
                secrets[secret.kind, secret.name] = known._replace(fields=known.fields | secret.fields)
    return sorted(secrets.values(), key=lambda secret: _KINDS.index(secret.kind))


def _newest_with(token: str, states: Sequence[Snapshot]) -> Snapshot:
    """Return the newest snapshot that has a token; the oldest if none has it."""
    for state in reversed(states):
        with suppress(NotInSnapshotError):
            state.find("acl_tokens", token)
            return state
    return states[0]


def _secret_rows(secrets: Sequence[Secret], states: Sequence[Snapshot]) -> Iterator[RotationRow]:
    tokens = Holders(states[-1], None).tokens
    probable = _probable_secrets(states)
    other_fields: dict[str, int] = {}  # by job
    for secret in secrets:
        what, when = secret.what, ""
        if secret.kind == "token":
            if secret.key[0] not in tokens:  # the leaked token, if it was deleted
                continue
            created = tokens[secret.key[0]].created
            when = "" if created is None else format_time(pd.Timestamp(created))
        if secret.kind == "job":
            what = ", ".join(sorted(secret.fields & probable[secret.key]))
            if others := secret.fields - probable[secret.key]:
                other_fields[secret.name] = len(others)
        if what:
            yield RotationRow(
                step="rotate",
                kind=secret.kind,
                name=secret.name,
                what=what,
                when=when,
                why=secret.why,
                how=secret.how,
                instruction=secret.instruction or secret.how,
                command=secret.command,
                label=secret.label or secret.name,
            )
    if other_fields:
        what = counted(sum(other_fields.values()), "other masked field")
        why = "neither their names nor their values look like credentials"
        how = "Check them for secrets: snapkit.secrets_to_rotate() names them."
        yield _check_row("job", counted(len(other_fields), "job"), what, why, how)


def _probable_secrets(states: Sequence[Snapshot]) -> dict[tuple[str, ...], set[str]]:
    """Return the fields of each job that look like credentials, in any of its versions."""
    fields: dict[tuple[str, ...], set[str]] = defaultdict(set)
    seen: set[bytes] = set()
    is_credential = cache(_is_credential)  # Versions of a job share most of their fields.
    for state in states:
        for key, job in unseen_jobs(state, seen, reveal=True):
            fields[key].update(field for field, text in text_fields(job) if is_credential(field, text))
    return fields


def _is_credential(field: str, text: str) -> bool:
    if field == "Payload":  # compressed, and so it always looks random
        return False
    literal = _REFERENCE.sub(" ", text)
    if names_credential(field):
        return literal.strip().lower() not in _SWITCHES
    return mask_credentials(literal, _blank_mask, free_text=True) != literal


def _blank_mask(_secret: bytes) -> str:
    return ""
