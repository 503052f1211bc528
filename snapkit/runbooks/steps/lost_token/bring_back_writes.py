"""Writes the objects of the way back, and saves the secrets of new tokens.

The record names an object before it is written. So if a run stops between the creation of a token and the saving of
its secret, the next run finds that token, and neither creates a second one nor takes it for finished.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

from snapkit._internal.display.html import plain_line
from snapkit._internal.files import atomic, path_exists, read_errors
from snapkit._internal.model.acl import Token
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError, is_invalid_request
from snapkit.runbooks.steps.live_tokens import put_token
from snapkit.runbooks.steps.lost_token.access_without_token import policy_path
from snapkit.runbooks.steps.lost_token.bring_back_plan import Item, Stage
from snapkit.runbooks.steps.lost_token.removed_objects import POLICIES, TOKENS
from snapkit.runbooks.steps.lost_token.work_files import NEW_TOKENS_FILE, LockOutRecord, write_record

_HEADER = b"SecretID\tAccessorID\tName\tGrants\tOld AccessorID\n"


class WayBackWriter:
    """The caller holds the lock of the work directory."""

    def __init__(self, client: Client, work: Path, record: LockOutRecord, on_write: Callable[[str], None]) -> None:
        self._client = client
        self._work = work
        self._record = record
        self._on_write = on_write

    def finish_interrupted(self, items: Iterable[Item]) -> None:
        """Complete the object that an earlier run has written, but not recorded."""
        for item in items:
            if item.live is not None and item.removed.last.id == self._record.returning:
                if item.live.table == TOKENS:
                    self._save_secret(item.live.token, item)
                self._mark_as_returned(item)

    def write_all(self, items: Iterable[Item]) -> dict[str, str]:
        """Write the bodies of some items. Return Nomad's reason for each that it has rejected, by its ID."""
        rejected = {}
        for item in items:
            try:
                self._write(item)
            except ServerError as error:
                if not is_invalid_request(error):  # A newer release can reject what an older one has stored.
                    raise
                self._update(replace(self._record, returning=""))
                rejected[item.version.id] = plain_line(error.body)
        return rejected

    def _write(self, item: Item) -> None:
        assert item.body is not None
        version = item.version
        if item.stage is not Stage.READY:
            self._client.put(policy_path(version.policy.Name), item.body)
            self._on_write(f"Wrote the variables and denials of `{version.id}`.")
            return
        self._update(replace(self._record, returning=item.removed.last.id))
        if version.table == TOKENS:
            self._save_secret(put_token(self._client, item.body), item)
        else:
            path = policy_path(version.policy.Name) if version.table == POLICIES else "/v1/acl/binding-rule"
            if index := self._client.put(path, item.body).index:
                self._record = replace(self._record, writes=(*self._record.writes, index))
        self._mark_as_returned(item)

    def _mark_as_returned(self, item: Item) -> None:
        self._on_write(f"Brought back the {item.removed.last.label}: {item.version.grant}.")
        self._update(replace(self._record, returning="", returned=(*self._record.returned, item.removed.last.id)))

    def _update(self, record: LockOutRecord) -> None:
        write_record(self._work, record)
        self._record = record

    def _save_secret(self, token: Token, item: Item) -> None:
        self._record = replace(self._record, new_tokens=(*self._record.new_tokens, token.AccessorID))
        path = self._work / NEW_TOKENS_FILE
        with read_errors(path):
            content = path.read_bytes() if path_exists(path) else _HEADER
        if token.AccessorID.encode() in content:
            return
        cells = (token.SecretID, token.AccessorID, token.Name, item.version.grant)
        line = "\t".join(map(plain_line, (*cells, item.removed.last.key[0])))
        with atomic(path, overwrite=True) as file:
            file.write(content.rstrip(b"\r\n") + f"\n{line}\n".encode())
