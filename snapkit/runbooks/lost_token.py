"""The steps of the runbook lost-token."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from snapkit.analysis.access.rotation import secrets_to_rotate
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.files import atomic
from snapkit.report.text import counted
from snapkit.restore.wording import nomad_command
from snapkit.runbooks.inputs import ask_secret
from snapkit.runbooks.runbook import Runbook, step
from snapkit.runbooks.tokens import management_tokens
from snapkit.runbooks.verdict import Code, Table, Verdict
from snapkit.snapshot import Snapshot

ANY_MANAGEMENT = "management"  # the value of `leaked` for an unknown management token, or for a stolen backup
MAX_BACKUPS = 5  # tokens are tried from this many of the newest backups
_RESET = (
    "Without a token from a backup, reset the ACL bootstrap. This needs shell access to the leader:",
    Code(
        "nomad acl bootstrap   # fails, and prints a reset index\n"
        "echo INDEX > DATA_DIR/server/acl-bootstrap-reset   # on the leader\n"
        "nomad acl bootstrap   # prints the new token"
    ),
)


class LostToken(Runbook):
    """Regain management access, and list what to rotate after a leak. See `Runbook` for the parameters."""

    _borrowed = ""  # the description of the backup's token that gave access

    @property
    def _token_file(self) -> Path:
        return self.work / "management-token"

    def _backups(self) -> Iterator[tuple[str, Snapshot]]:
        """Yield the newest readable backups with their names. Each is closed when the next one is opened."""
        for backup in self.list_backups()[:MAX_BACKUPS] if self.backup or self.practice else ():
            try:
                snapshot = self.open_backup(backup)
            except SnapshotError:
                continue
            with snapshot:
                yield backup.name, snapshot

    @step("Regain access")
    def regain_access(self) -> Verdict:
        """Find a management token that the cluster accepts: your own, or one from a backup."""
        own_secrets = [] if self.practice else list(self.known_tokens())
        if self._token_file.exists():
            own_secrets.insert(0, self._token_file.read_text(encoding="utf-8"))
        client, self._borrowed, tried = self.management_client(own_secrets), "", set()
        for name, snapshot in self._backups() if client is None else ():
            for token in management_tokens(snapshot, self.now):
                if client is None and token not in tried:
                    client, self._borrowed = self.management_client([token.secret]), f"{token} from `{name}`"
                    tried.add(token)
        if client is None and self.practice:
            self.client, self._borrowed = self.client_with(self.served.token), "of the practice cluster"
            return self.not_tried("The backup has no management token.", *_RESET)
        if client is None:
            message = f"The cluster accepts neither your token nor any of {counted(len(tried), 'token')} from backups."
            secret = ask_secret(f"{message} If you have reset the bootstrap, paste the new secret: ", self.address)
            client, self._borrowed = self.management_client([secret] if secret else []), ""
            if client is None:
                self.fail(message, "Set `backup`, or reset the ACL bootstrap. Then run this cell again.", *_RESET)
        self.client = client
        with client.snapshot() as live:
            self.cluster_id = live.meta.cluster_id or ""
            if not live.records("acl_tokens") and not self.practice:
                self.fail("The cluster has no ACLs, so it needs no token.", "Check the parameter `address`.")
        return self.ok(
            f"Cluster {self.cluster_id[:8]} accepts the management token {self._borrowed or 'that you have'}."
        )

    def _accessor(self, leaked: str, stack: ExitStack, live: Snapshot) -> tuple[str, Snapshot]:
        """Return the accessor ID of the leaked token, and the newest state that has it."""
        with suppress(NotInSnapshotError):
            return live.find("acl_tokens", leaked)[0], live
        for backup in self.list_backups()[:MAX_BACKUPS] if self.backup else ():
            with suppress(SnapshotError):
                snapshot = stack.enter_context(self.open_backup(backup))
                return snapshot.find("acl_tokens", leaked)[0], snapshot
        # The value is not repeated: it may be a secret.
        advice = f'Set it to an accessor ID or a name, never a secret. If in doubt, set it to "{ANY_MANAGEMENT}".'
        self.fail("Neither the cluster nor the newest backups have the token in `leaked`.", advice)

    @step("Create your own token", after="Regain access")
    def create_token(self, name: str = "on-call") -> Verdict:
        """Create a management token if access came from a backup, and save its secret in the work directory.

        Args:
            name: The name of the new token.
        """
        export_command = Code(f"export NOMAD_TOKEN=$(cat {shlex.quote(str(self._token_file))})")
        if not self._borrowed:
            return self.ok(
                "You have a management token, so none was created.", export_command if self._token_file.exists() else ""
            )
        self.require_confirmation(f'This creates the management token "{name}".')
        with atomic(self._token_file, overwrite=True) as file:  # first, so that no token is created that can't be saved
            token = self.client.put("/v1/acl/token", {"Name": str(name), "Type": "management"}).value
            file.write(token["SecretID"].encode())
        self.client, self._borrowed = self.client.with_token(token["SecretID"]), ""
        if self.practice:
            self._replacements[token["AccessorID"]] = "NEW-ACCESSOR"
        text = f'Created the token "{self.client.self_token()["Name"]}" ({token["AccessorID"]}), and logged in with it.'
        return self.ok(
            text,
            "To use it in a shell:",
            export_command,
            "Move the secret to your password manager, and delete the file.",
        )

    @step("List what to rotate", after="Regain access")
    def list_secrets(self, leaked: str = "") -> Verdict:
        """List everything that a leaked token could read.

        Args:
            leaked: The token's accessor ID or name, or `management` for any management token or a stolen backup.
        """
        leaked = str(leaked or (ANY_MANAGEMENT if self.practice else ""))
        if not leaked:
            return self.ok(
                "Nothing was listed, because `leaked` is empty.", "If someone else may have the token, set it."
            )
        with ExitStack() as stack:
            live = stack.enter_context(self.client.snapshot())
            accessor, permissions_source = (
                (None, live) if leaked == ANY_MANAGEMENT else self._accessor(leaked, stack, live)
            )
            secrets = secrets_to_rotate(live, accessor, rights_from=permissions_source, now=self.now)
            is_valid = (accessor,) in live.records("acl_tokens")
        details: list[str | Table | Code] = []
        if accessor and is_valid:
            details += [
                "The leaked token still exists. Delete it first:",
                Code(nomad_command("acl token delete", accessor)),
            ]
        if (secrets["Kind"] == "token").sum() > 1:
            details.append(
                "A leaked management token can read new tokens too. Delete it first, and replace yours last."
            )
        for number, (kind, group) in enumerate(secrets.groupby("Kind", sort=False), 1):
            rows = list(group[["Name", "What", "Why"]].itertuples(index=False, name=None))
            details += [
                f"{number}. {group['How'].iloc[0]}",
                Table(f"{kind}s".capitalize(), ("Name", "Description", "Reason"), rows),
            ]
        counts = ", ".join(
            counted(count, str(kind)) for kind, count in secrets.groupby("Kind", sort=False).size().items()
        )
        return self.ok(f"Rotate {counts}, in this order.", *details, warn=True)
