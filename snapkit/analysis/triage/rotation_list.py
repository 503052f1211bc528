"""Lists what ends an intruder's access: the ACL objects that were written in a period, and then the exposed secrets."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from datetime import datetime
from functools import cache
from typing import Any, NamedTuple

import pandas as pd

from snapkit.analysis.access.holders import Holders, field_of
from snapkit.analysis.access.rotation import Secret, delete_command, exposed, text_fields, unseen_jobs
from snapkit.analysis.actions import SAME_CONTENT, ActionTimes, find_actions, mask_of, names_of_tokens
from snapkit.analysis.actions.ledger import all_snapshots
from snapkit.analysis.actions.objects import Action, capabilities_of
from snapkit.analysis.actions.selection import Selection
from snapkit.analysis.log import Log, LogSource, enter_log
from snapkit.analysis.records.packed import Key, index_of, time_of
from snapkit.analysis.triage.deciding_values import binding_of
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.raftlog.verbs import Verb
from snapkit.report.frames import typed_frame
from snapkit.report.text import counted, format_time, key_text
from snapkit.schema.codec import pick, to_json, unpack
from snapkit.schema.credentials import mask_credentials, names_credential
from snapkit.schema.types import BY_TABLE
from snapkit.snapshot import Snapshot, Snapshots, enter_series

#: The kind of each ACL object, and the subcommand of `nomad acl` and the argument that delete it. Logins come first,
#: because they create new tokens.
_REVOKE = {
    "acl_auth_methods": ("auth method", "auth-method", "NAME"),
    "acl_binding_rules": ("binding rule", "binding-rule", "ID"),
    "acl_policies": ("policy", "policy", "NAME"),
    "acl_roles": ("role", "role", "ID"),
    "acl_tokens": ("token", "token", "ACCESSOR"),
}
#: The kinds of secrets, in the order of rotation.
_KINDS = ("token", "root key", "variable", "job", "auth method", "CSI volume", "node")
#: These are issued elsewhere, so they stay valid after the cluster has deleted them.
_EXTERNAL = ("variable", "job", "auth method", "CSI volume")
#: An action of a template, or an interpolation. Its value is not in the job.
_REFERENCE = re.compile(r"\{\{[^{}]*\}\}|\$\{[^{}]*\}")
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "none")


class RotationRow(NamedTuple):
    """A row of `rotation_list()`."""

    step: str
    kind: str
    name: str
    what: str
    when: str
    why: str
    how: str  # the same for all rows of a step and a kind, so its command has a placeholder
    instruction: str  # `how` without the command
    command: str  # with its arguments. Empty if there is none
    label: str  # `name` without the ID


def rotation_list(
    *snapshots: Snapshots, log: LogSource | None = None, token: str | None = None, now: datetime | None = None
) -> pd.DataFrame:
    """List what locks an intruder out, in order. No secret is shown.

    The list can include your own token, so switch to a new management token first. The rows have three steps:

    - `review`: the auth methods, binding rules, policies, roles and tokens that were created or changed after the
      oldest snapshot, and still exist. An intruder's own objects survive the rotation of all secrets.
    - `rotate`: the secrets that the token could read. Of a job, only the fields whose name or value looks like a
      credential are listed.
    - `check`: what the list leaves out. It counts the other masked fields, which `secrets_to_rotate()` names.

    Args:
        snapshots: Snapshots of a cluster, in any order. The oldest should be from before the leak, and the newest as
            recent as possible. With only one, all ACL objects are listed for review.
        log: The Raft log of a server, as a path or from `snapkit.open_log()`. It adds later writes, and their authors.
        token: The leaked token's accessor ID, a prefix of it, or its name. Default: a management token or a backup.
        now: Tokens that have expired at this time are omitted. Default: the time of the newest snapshot.

    Returns:
        Step, Kind, Name, What, When (the last write of an object to review, or the creation of a token), Why, How (an
        instruction for all rows of this step and kind), Instruction (How without its command), Command (that command
        for this row, ready to paste; empty if there is none), Label (Name without the ID). All are str.

    Raises:
        NotInSnapshotError: No snapshot has the token.
        SnapshotError: There is neither a snapshot nor a log, a snapshot can't be read, or they are from different
            clusters.
    """
    if not snapshots and log is None:
        raise SnapshotError("No snapshot is specified.", advice="Pass one from before the leak, and a current one.")
    with ExitStack() as stack:
        given = enter_series(stack, snapshots)
        log = enter_log(stack, log, given)
        states = all_snapshots(given, log)
        now = now or (states[-1].meta.created if states else None)
        writes = list(_acl_writes(given, states, log, now))
        rows = list(_review_rows(writes, states, log))
        if states:
            reviewed = {each[-1].key for each in writes if each[-1].table == "acl_tokens"}
            secrets = [each for each in _secrets(states, token, now) if each.key not in reviewed]
            rows += _secret_rows(secrets, states)
        last_index = (states[-1].meta.index or 0) if states else 0
        if log is not None and log.last > last_index:
            what = f"secrets that were written after index {last_index:,}"
            how = "Save a new snapshot, and list again with it."
            rows.append(_check_row("snapshot", "", what, "the log is newer than every snapshot", how))
        return typed_frame([name.capitalize() for name in RotationRow._fields], rows)


def review_rows(snapshots: Sequence[Snapshot], log: Log | None = None) -> list[RotationRow]:
    """Return only the `review` rows of `rotation_list()`. They cost little, because no job is read."""
    states = all_snapshots(snapshots, log)
    now = states[-1].meta.created if states else None
    writes = list(_acl_writes(snapshots, states, log, now))
    return list(_review_rows(writes, states, log))


def _check_row(kind: str, name: str, what: str, why: str, how: str) -> RotationRow:
    return RotationRow("check", kind, name, what, "", why, how, instruction=how, command="", label=name)


# -- ACL objects


def _acl_writes(
    given: Sequence[Snapshot], states: Sequence[Snapshot], log: Log | None, now: datetime | None
) -> Iterator[list[Action]]:
    """Yield the writes of each ACL object that was written in the period and is still valid, oldest write first."""
    for table in _REVOKE:
        by_key: dict[Key, list[Action]] = defaultdict(list)
        for action in find_actions(given, log, between=True, routine=True, selection=Selection(table)):
            if action.after is not None:
                by_key[action.key].append(action)
            elif not action.doubt:
                by_key.pop(action.key, None)
        if len(given) > 1:
            for action in _restored(table, states):
                by_key.setdefault(action.key, [action])
        for writes in by_key.values():
            if _exists(writes[-1], states) and not _has_expired(writes[-1], now):
                yield writes


def _restored(table: str, states: Sequence[Snapshot]) -> Iterator[Action]:
    """Yield the objects that a restore brought back. They differ from the oldest snapshot, but have no newer index."""
    oldest, newest = states[0], states[-1]
    period = (oldest.meta.index or 0, newest.meta.index or 0)
    earlier = oldest.records(table)
    for key, record in newest.records(table).items():
        is_same = key in earlier and index_of(earlier[key]) == index_of(record)
        if not is_same and index_of(record) <= period[0]:
            yield Action(Verb.RESTORED, table, key, period, after=bytes(record))


def _exists(write: Action, states: Sequence[Snapshot]) -> bool:
    """Whether an object is in the newest snapshot, or newer. Deleting an auth method also deletes its binding rules."""
    if not states or write.latest_index > (states[-1].meta.index or 0):
        return True
    return write.key in states[-1].records(write.table)


def _has_expired(write: Action, now: datetime | None) -> bool:
    if write.after is None or now is None:
        return False
    expires = time_of(pick(write.after, {"ExpirationTime": None}), "ExpirationTime")
    return expires is not None and expires <= pd.to_datetime(now, utc=True).value


def _review_rows(
    objects: Sequence[Sequence[Action]], states: Sequence[Snapshot], log: Log | None
) -> Iterator[RotationRow]:
    tokens = names_of_tokens(states, log)
    times = ActionTimes(states).describe([writes[-1] for writes in objects])
    mask = mask_of(states, reveal=False)
    for writes, when in zip(objects, times, strict=True):
        last = writes[-1]
        kind, subcommand, placeholder = _REVOKE[last.table]
        record = to_json(unpack(last.after or b""), BY_TABLE[last.table].type, mask)
        name = key_text(last.key)
        command = delete_command(subcommand, name)
        label = record.get("Name") or name[:8]
        if record.get("Name") not in (None, name):
            name = f"{record['Name']} ({name})"
        why = " and ".join(dict.fromkeys(write.action.value for write in writes))
        names = [tokens.get(write.accessor) or write.accessor or write.sender for write in writes]
        authors = dict.fromkeys(filter(None, names))
        if authors:
            why += f" by {', '.join(authors)}"
        how, instruction = _how_to_revoke(kind, f"nomad acl {subcommand} delete {placeholder}")
        yield RotationRow("review", kind, name, _grant(last, record), when, why, how, instruction, command, label)


def _how_to_revoke(kind: str, command: str) -> tuple[str, str]:
    """Return the instruction for an ACL object, with the command and without it."""
    if kind == "token":
        afterwards = "Create a new one only if you know its owner, and who asked for it."
        return f"Delete the token: {command}. {afterwards}", f"Delete the token. {afterwards}"
    instruction = f"Unless you know who wrote it and why, revert the change, or delete the {kind}"
    return f"{instruction}: {command}", f"{instruction}."


def _grant(write: Action, record: dict[str, Any]) -> str:
    """Describe the access that an ACL object grants."""
    if write.table == "acl_auth_methods":
        config = field_of(record, "Config", dict)
        issuer = config.get("OIDCDiscoveryURL") or config.get("JWKSURL") or "its own public keys"
        return f"{record.get('Type')} logins, verified with {issuer}"
    if write.table == "acl_binding_rules":
        return binding_of(record)
    if write.table == "acl_policies":
        return write.detail if write.detail not in ("", SAME_CONTENT) else capabilities_of(write.after)
    if record.get("Type") == "management":
        return "management token"
    grants = []
    for field in ("Policies", "Roles"):
        links = field_of(record, field, list)
        names = [(link.get("Name") or link.get("ID")) if isinstance(link, dict) else link for link in links]
        if names:
            grants.append(f"{field.lower()} {', '.join(map(str, names))}")
    return "; ".join(grants)


# -- secrets


def _secrets(states: Sequence[Snapshot], token: str | None, now: datetime | None) -> list[Secret]:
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
            created = tokens[secret.key[0]]["CreateTime"]
            when = "" if pd.isna(created) else format_time(created)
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
    return mask_credentials(literal, _blank, free_text=True) != literal


def _blank(_secret: bytes) -> str:
    return ""
