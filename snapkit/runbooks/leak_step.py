"""The functions behind the step "List what to rotate" of the runbook lost-token: it finds the leaked token."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from snapkit._compat.modules import with_moved_names
from snapkit._internal.model import acl
from snapkit._internal.model.decoding import read
from snapkit._internal.parameters import as_text, is_number_of
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.runbooks.access_step import SHORT_ID
from snapkit.runbooks.lock_out.incident import Incident
from snapkit.runbooks.timeline import Timeline
from snapkit.runbooks.tokens import Token
from snapkit.snapshot import Snapshot

ANY_MANAGEMENT = "management"  # the value of `leaked` for an unknown management token, or for a stolen backup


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


if not TYPE_CHECKING:  # mypy would accept any name
    __getattr__ = with_moved_names(__name__)
