"""The step of the runbook lost-token that regains management access."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing, suppress
from pathlib import Path

from snapkit._internal.display.text import counted
from snapkit._internal.files import read_errors
from snapkit._internal.manual import manual_page
from snapkit._internal.text_files import decode
from snapkit.client.client import Client
from snapkit.errors import SnapshotError
from snapkit.runbooks.bootstrap_reset import reset_instructions
from snapkit.runbooks.inputs import ask_secret
from snapkit.runbooks.lock_out.steps import wrapped
from snapkit.runbooks.lock_out.way_back_step import WayBackStep
from snapkit.runbooks.lock_out.work_files import (
    TOKEN_FILE,
)
from snapkit.runbooks.next_runbook import without_leader
from snapkit.runbooks.runbook import step
from snapkit.runbooks.tokens import Token, management_tokens
from snapkit.runbooks.verdict import Verdict
from snapkit.snapshot import Snapshot

MAX_BACKUPS = 5  # tokens are tried from this many of the newest backups
SHORT_ID = 8  # characters, as the nomad command prints them


class AccessStep(WayBackStep):
    """The part of `LostToken` that finds a management token."""

    _borrowed = ""  # the description of the backup's token that gave access

    def _saved_secrets(self, file: Path) -> list[str]:
        """Return the secret in a token file, if there is one."""
        if not file.exists():
            return []
        with read_errors(file, "file"), suppress(ValueError):
            secret = decode(file.read_bytes()).strip()
            if secret.isascii() and secret.isprintable():
                return [secret]
        self.fail(f"{file} does not contain a secret ID.", "Correct or delete the file.")

    def _backups(self) -> Generator[tuple[str, Snapshot], None, None]:
        """Yield the newest readable backups with their names. Each is closed when the next one is opened."""
        if not self.backup and not self.practice:
            return
        for backup in self.list_backups()[:MAX_BACKUPS]:
            try:
                snapshot = self.open_backup(backup)
            except SnapshotError:
                continue
            with snapshot:
                yield backup.name, snapshot

    @property
    def _shown_address(self) -> str:
        """The cluster's address for a printed command."""
        return self.client_with("").address

    @step("Regain access")
    def regain_access(self) -> Verdict:
        """Find a management token that the cluster accepts: your own, or one from a backup."""
        self._borrowed = ""
        tried: set[Token] = set()
        own_secrets = self._saved_secrets(self._token_file)
        if not self.practice:
            own_secrets += self.known_tokens()
        client = self.management_client(own_secrets) or self._borrow(tried)
        if client is None and self.practice:
            self.client = self.client_with(self.served.token)
            self.cluster_id = "practice"
            self._borrowed = "of the practice cluster"
            return self.not_tried("The backup has no management token.", *reset_instructions(self._shown_address))
        if client is None:
            message = f"The cluster accepts neither your token nor any of {counted(len(tried), 'token')} from backups."
            hint = self._other_directories_hint()
            question = f"{message} Paste another secret, or press Enter to see how to reset the bootstrap: "
            if hint:
                question = f"{wrapped(hint)}\n{question}"
            secret = ask_secret(question, self.address)
            client = self.management_client([secret] if secret else [])
            if client is None:
                if not self._leader():  # A server that has restarted without a leader may know no token.
                    self.fail(f"{message} It has no leader.", without_leader(self._name))
                advice = (
                    "Set `backup`, or reset the ACL bootstrap. Then run this cell again. "
                    "If the servers are new and empty, use the runbook restore-cluster."
                )
                self._pause(message, advice, hint, *reset_instructions(self._shown_address))
        self.client = client
        with client.snapshot() as live:
            self.cluster_id = live.meta.cluster_id or ""
            if not live.records("acl_tokens") and not self.practice:
                page = manual_page("investigate.md#without-acls")
                advice = f"Check the parameter `address`. After an intrusion, follow {page}."
                self.fail("The cluster has no ACLs, so it needs no token.", advice)
        token = self._borrowed or "that you have"
        return self.ok(f"Cluster {self.cluster_id[:SHORT_ID]} accepts the management token {token}.")

    def _borrow(self, tried: set[Token]) -> Client | None:
        """Return a client with the first accepted token of earlier days or backups. Add the latter to `tried`."""
        for file in self._files_of_all_days(TOKEN_FILE):
            with suppress(SnapshotError):
                if client := self.management_client(self._saved_secrets(file)):
                    self._borrowed = f"in `{file}`"
                    return client
        with closing(self._backups()) as backups:
            for name, snapshot in backups:
                untried = [token for token in management_tokens(snapshot, self.now) if token not in tried]
                for token in untried:
                    tried.add(token)
                    if client := self.management_client([token.secret]):
                        self._borrowed = f"{token} from `{name}`"
                        return client
        return None
