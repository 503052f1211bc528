"""Replaces all tokens of a cluster with one.

Two rules make sure that somebody holds a management token, wherever a run stops:

- A new secret has been accepted, and is on disk, before any token is deleted.
- A run deletes another lock-out's token only if the operator saw it before the run began. That can't be true of two
  runs for each other's tokens, so they never delete both.

So the names of the tokens are the lock between two responders. Nomad 1.4 would grant the lock of a variable to both.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from snapkit._internal.display.dates import format_time
from snapkit._internal.files import atomic, path_exists, read_errors
from snapkit._internal.model.acl import Token
from snapkit._internal.model.decoding import nanoseconds
from snapkit._internal.time_units import SECOND
from snapkit.analysis.access.lock_out_tokens import run_of, token_name
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError, is_invalid_request
from snapkit.client.polling import poll
from snapkit.client.typed_reads import incomplete_response
from snapkit.errors import SnapshotError
from snapkit.restore.planning.lock_out_warning import RECORD_FILE
from snapkit.runbooks.engine.tokens_in_backup import has_management_rights
from snapkit.runbooks.steps.live_tokens import TOKENS_PATH, live_tokens, put_token
from snapkit.runbooks.steps.lost_token.access_without_token import WayIn, ways_in
from snapkit.runbooks.steps.lost_token.old_releases import KEYRING_SINCE, is_unsupported
from snapkit.runbooks.steps.lost_token.old_root_keys import prepublished_keys
from snapkit.runbooks.steps.lost_token.work_files import (
    NEW_TOKENS_FILE,
    TOKEN_FILE,
    LockOutRecord,
    token_file_lock,
    write_record,
)

MAX_ROUNDS = 5
REPLICATION_TIMEOUT = 30.0  # seconds until a follower must know a new token


def created_at(token: Token) -> str:
    """Return the time of a token's creation in UTC, or "" if it is unknown."""
    created = nanoseconds(token.CreateTime)
    return format_time(datetime.fromtimestamp(created // SECOND, UTC)) if created else ""


class LockOutProcedure:
    """One attempt. `client` always has the newest token."""

    has_rotated_key = False
    deleted_tokens = 0

    def __init__(
        self,
        client: Client,
        work: Path,
        record: LockOutRecord,
        seen: Iterable[Token],
        on_write: Callable[[str], None],
    ) -> None:
        """`seen` are the tokens about which the operator was asked."""
        self.client = client
        self._work = work
        self._record = record
        self._is_first = not path_exists(work / RECORD_FILE)
        self._known = {token.AccessorID for token in seen}
        self._on_write = on_write
        self._accessor = ""
        self._index = 0

    def run(self, evidence: Path) -> None:
        """Save the state, leave one token, close the ways in of `ways_in()`, and rotate the root key."""
        try:
            with token_file_lock(self._work):
                saved = self.client.save(evidence)
                if self._is_first:
                    self._record = replace(self._record, began=saved.meta.get("Index") or 0)
                write_record(self._work, self._record)
                self._switch_token()
                self._delete_until_alone()
                self._delete_prepublished_keys()
                self._rotate_key()
                self._finish()
        except PermissionDeniedError as error:
            advice = "Ask whether somebody else runs a lock-out. If not, run all cells again."
            raise SnapshotError("Your token was deleted or has expired.", "", advice) from error

    def _delete_until_alone(self) -> None:
        for _ in range(MAX_ROUNDS):
            self._delete_other_tokens()
            for way in ways_in(self.client):
                self._close(way)
            if not self._is_alone():
                continue
            # Everything that was deleted could read the current token.
            previous = self._accessor
            self._switch_token()
            if self._delete_other_tokens() == [previous] and self._is_alone():
                return
        message = f"New tokens or ways in have appeared in each of {MAX_ROUNDS} rounds."
        raise SnapshotError(message, "", "Close the API to everybody else, and run all cells again.")

    def _close(self, way: WayIn) -> None:
        if way.reduced is not None:
            try:
                self.client.put(way.api_path, way.reduced)
            except ServerError as error:
                if not is_invalid_request(error):
                    raise
            else:
                self._on_write(f"Reduced the policy {way.name} to its variables and denials.")
                return
        self._delete(way.api_path, f"the {way.kind} {way.name}")

    def _switch_token(self) -> None:
        name = token_name(self._record.run, done=False)
        with atomic(self._work / TOKEN_FILE, overwrite=True) as file:
            token = put_token(self.client, {"Name": name, "Type": "management"})
            self._on_write(f'Created the token "{name}".')
            client = self.client.with_token(token.SecretID)
            # The old file may have the only other secret.
            if poll(lambda: not has_management_rights(client), REPLICATION_TIMEOUT):
                raise SnapshotError("The cluster does not accept the new token.", "", "Run all cells again.")
            file.write(token.SecretID.encode())
        self.client = client
        self._accessor = token.AccessorID
        self._index = token.CreateIndex
        self._known.add(self._accessor)

    def _other_tokens(self) -> list[Token]:
        tokens = live_tokens(self.client)
        if not tokens:  # The token of this request exists, so such a list proves nothing.
            raise incomplete_response(self.client, TOKENS_PATH, "the token of this lock-out")
        others = [token for token in tokens if token.AccessorID != self._accessor]
        for token in others:
            if run_of(token.Name) and token.AccessorID not in self._known:
                message = f'Another lock-out has begun, with the token "{token.Name}".'
                raise SnapshotError(message, "", "Agree on who goes on. That person runs all cells again.")
        return others

    def _is_alone(self) -> bool:
        return not ways_in(self.client) and not self._other_tokens()

    def _delete_other_tokens(self) -> list[str]:
        """Delete them, those that can create others first. Return their accessor IDs."""
        tokens = sorted(self._other_tokens(), key=lambda token: not token.is_management)
        for token in tokens:
            accessor = token.AccessorID
            short_id = "" if run_of(token.Name) == self._record.run else f" ({accessor[:8]})"
            self._delete(f"/v1/acl/token/{accessor}", f'the token "{token.Name}"{short_id}')
            self.deleted_tokens += 1
        return [token.AccessorID for token in tokens]

    def _delete(self, path: str, description: str) -> None:
        try:
            self.client.delete(path)
        except ServerError:
            if self.client.find(path) is None:  # Nomad removes expired tokens by itself.
                return
            raise
        self._on_write(f"Deleted {description}.")

    def _put_if_supported(
        self, path: str, body: Mapping[str, str], since: tuple[int, ...] = (), *, full: bool = False
    ) -> bool:
        try:
            self.client.put(path, body, full=full)
        except ServerError as error:
            if is_unsupported(self.client, error, since):
                return False
            raise
        return True

    def _delete_prepublished_keys(self) -> None:
        """Nomad would activate such a key within 15 days, even after a rotation. It prepares a new one by itself."""
        for key_id in prepublished_keys(self.client):
            try:
                self.client.delete(f"/v1/operator/keyring/key/{key_id}")
            except ServerError as error:
                # If Nomad has just activated the key, the rotation replaces it.
                if not is_unsupported(self.client, error) and key_id in prepublished_keys(self.client):
                    raise
            else:
                self._on_write(f"Deleted the prepublished root key {key_id[:8]}.")

    def _rotate_key(self) -> None:
        self.has_rotated_key = self._put_if_supported("/v1/operator/keyring/rotate", {}, KEYRING_SINCE, full=True)
        if self.has_rotated_key:
            self._on_write("Rotated the root key.")

    def _finish(self) -> None:
        name = token_name(self._record.run, done=True)
        token = {"AccessorID": self._accessor, "Name": name, "Type": "management"}
        if self._put_if_supported(f"/v1/acl/token/{self._accessor}", token):
            self._on_write(f'Renamed the remaining token to "{name}".')
        with read_errors(self._work / NEW_TOKENS_FILE):  # The tokens of an earlier way back are deleted.
            (self._work / NEW_TOKENS_FILE).unlink(missing_ok=True)
        finished = format_time(datetime.now(UTC))
        record = replace(self._record, finished=finished, index=self._index, can_rotate_key=self.has_rotated_key)
        write_record(self._work, record)
