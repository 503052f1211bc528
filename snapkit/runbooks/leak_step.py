"""The functions behind the step "List what to rotate" of the runbook lost-token."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from snapkit._compat.modules import with_moved_names
from snapkit._internal.model import acl
from snapkit._internal.model.decoding import read
from snapkit._internal.parameters import as_text, is_number_of
from snapkit.analysis.records.packed import index_of
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.investigate.triage.lock_out import RotationRow
from snapkit.investigate.triage.rotation_list import plan_rotation
from snapkit.runbooks.access_step import SHORT_ID
from snapkit.runbooks.lock_out.incident import Incident
from snapkit.runbooks.lock_out.removed import POLICIES, RULES, TOKENS, AclObject, find_object, objects_of
from snapkit.runbooks.lock_out.work_files import LockOutRecord
from snapkit.runbooks.timeline import Timeline
from snapkit.runbooks.tokens import Token
from snapkit.snapshot import Snapshot

ANY_MANAGEMENT = "management"  # the value of `leaked` for an unknown management token, or for a stolen backup
_KINDS = {TOKENS: "token", RULES: "binding rule", POLICIES: "policy"}
_MAY_HAVE_CREATED = (
    "The leaked token may have had other permissions, and so may have created these tokens. If nobody knows one of "
    f'them, set `leaked` to "{ANY_MANAGEMENT}", and run all cells again.'
)


def find_leaked(
    leaked: object, live: Snapshot, older: Iterable[Snapshot], replacements: Iterable[str]
) -> tuple[Token, Snapshot]:
    """Return the leaked token, and the newest state that has it. It is none of the accessor IDs in `replacements`."""
    with suppress(NotInSnapshotError):
        token = _find_token(live, leaked)
        if as_text(leaked) != token.name or token.accessor not in replacements:
            return token, live
    for snapshot in older:
        with suppress(SnapshotError):
            return _find_token(snapshot, leaked), snapshot
    # The value is not repeated: it may be a secret.
    advice = f'Set it to an accessor ID or a name, never a secret. If in doubt, set it to "{ANY_MANAGEMENT}".'
    raise SnapshotError("Neither the cluster nor the newest backups have the token in `leaked`.", "", advice)


def _find_token(snapshot: Snapshot, leaked: object) -> Token:
    """Return the token with a name or an accessor ID. papermill turns a short ID such as `06338844` into a number."""
    tokens = [Token.of(record) for record in read(snapshot, "acl_tokens", acl.Token)]
    as_numbers = [token for token in tokens if is_number_of(leaked, token.accessor[:SHORT_ID])]
    if len(as_numbers) == 1:
        return as_numbers[0]
    (accessor,) = snapshot.find("acl_tokens", as_text(leaked))
    return next(token for token in tokens if token.accessor == accessor)


def earlier_deletions(incident: Incident, timeline: Timeline) -> list[str]:
    """Return what the timeline says of revoked tokens whose name is the parameter `leaked`."""
    return [entry.text for entry in timeline.entries() if entry.deleted_token == incident.leak]


def is_locked_out(incident: Incident, live: Snapshot, record: LockOutRecord | None) -> bool:
    """Whether a lock-out has finished since the leaked token was created, and no restore has undone it."""
    if record is None or incident.leaked_index >= record.index:
        return False
    return all(token.CreateIndex >= record.index for token in read(live, TOKENS, acl.Token))


def without_own_writes(
    rows: Sequence[RotationRow],
    live: Snapshot,
    baseline: Snapshot | None,
    record: LockOutRecord | None,
    own_secrets: Collection[str],
) -> list[RotationRow]:
    """Leave out of the review what this runbook has written, unless somebody has changed it since."""
    own = set()
    for each in _own_writes(live, baseline, record, own_secrets):
        key = str(each.key[0])
        name = f"{each.token.Name} ({key})" if each.table == TOKENS else key
        own.add((_KINDS[each.table], name))
    return [row for row in rows if row.step != "review" or (row.kind, row.name) not in own]


def _own_writes(
    live: Snapshot, baseline: Snapshot | None, record: LockOutRecord | None, own_secrets: Collection[str]
) -> Iterator[AclObject]:
    """Yield these objects. No name decides, because an intruder can choose it."""
    for each in objects_of(live, TOKENS):
        is_back = record is not None and each.token.AccessorID in record.new_tokens
        if each.token.SecretID in own_secrets or (is_back and each.index == each.token.CreateIndex):
            yield each
    if record is None:
        return
    for each in [*objects_of(live, RULES), *objects_of(live, POLICIES)]:
        # The reduced form of any other version than the baseline's can have an intruder's grants.
        clean = find_object(baseline, each.table, each.key)
        if each.index in record.writes or (clean is not None and each.is_reduction_of(clean)):
            yield each


def may_have_created_tokens(leaked: Token, state: Snapshot, baseline: Snapshot | None) -> bool:
    """Whether a token that exposes no other one in `state` may have done so earlier. It can demote itself."""
    key = (leaked.accessor,)
    record = state.records(TOKENS)[key]
    if baseline is None or key not in baseline.records(TOKENS):
        return index_of(record) != index_of(record, "CreateIndex")
    if index_of(record) != index_of(baseline.records(TOKENS)[key]):
        return True
    return bool(plan_rotation([baseline], token=leaked.accessor).lock_out)


def review_tokens(rows: Sequence[RotationRow], *, may_have_created: bool) -> list[RotationRow]:
    """Return the rows for a leak without a lock-out. Other tokens stay only if the leaked one may have made them."""
    kept = []
    for row in rows:
        if (row.step, row.kind) != ("review", "token"):
            kept.append(row)
        elif may_have_created:
            kept.append(row._replace(how=_MAY_HAVE_CREATED))
    return kept


if not TYPE_CHECKING:  # mypy would accept any name
    __getattr__ = with_moved_names(__name__)
