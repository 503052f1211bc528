"""The steps of the runbook lost-token."""

from __future__ import annotations

import shlex
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from snapkit.analysis.access.rotation import secrets_to_rotate
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.files import atomic, read_errors
from snapkit.parameters import as_text, is_number_of
from snapkit.report.text import counted
from snapkit.restore.preflight_inputs import oldest_release, region_servers, release
from snapkit.restore.wording import nomad_command
from snapkit.runbooks.inputs import ask_secret
from snapkit.runbooks.runbook import Runbook, step
from snapkit.runbooks.tokens import Token, has_management_rights, management_tokens
from snapkit.runbooks.verdict import Code, Detail, Table, Verdict
from snapkit.snapshot import Snapshot
from snapkit.text_files import decode

if TYPE_CHECKING:
    import pandas as pd

ANY_MANAGEMENT = "management"  # the value of `leaked` for an unknown management token, or for a stolen backup
MAX_BACKUPS = 5  # tokens are tried from this many of the newest backups
SHORT_ID = 8  # characters, as the nomad command prints them
_RESET_FILE = "DATA_DIR/server/acl-bootstrap-reset"
_REMOVE_RESET_FILE = f"rm {_RESET_FILE}   # on the leader; otherwise a later restore lets anybody bootstrap"
_LIST = "List what to rotate"


class LostToken(Runbook):
    """Regain management access, and revoke a leaked token. See `Runbook` for the parameters."""

    _borrowed = ""  # the description of the backup's token that gave access
    _leaked: Token | None = None  # the token that `list_secrets()` found, if one was named
    _leak = ""  # the parameter `leaked`
    _leak_is_number = False
    _to_rotate = ""  # the counts of the secrets that the operator must rotate

    @property
    def _token_file(self) -> Path:
        return self.work / "management-token"

    def _saved_secrets(self) -> list[str]:
        """Return the secret in the token file, if there is one."""
        if not self._token_file.exists():
            return []
        with read_errors(self._token_file, "file"), suppress(ValueError):
            secret = decode(self._token_file.read_bytes()).strip()
            if secret.isascii() and secret.isprintable():
                return [secret]
        self.fail(f"{self._token_file} does not contain a secret ID.", "Correct or delete the file.")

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

    def _command(self, command: str, *arguments: str) -> str:
        return nomad_command(command, *arguments, address=self.client_with("").address)

    def _reset_steps(self) -> list[Detail]:
        bootstrap = self._command("acl bootstrap")
        commands = [
            f"{bootstrap}   # fails, and prints a reset index",
            f"echo INDEX > {_RESET_FILE}   # on the leader",
            f"{bootstrap}   # prints the new token",
            _REMOVE_RESET_FILE,
        ]
        text = "Without a token from a backup, reset the ACL bootstrap. This needs shell access to the leader:"
        return [text, Code("\n".join(commands))]

    @step("Regain access")
    def regain_access(self) -> Verdict:
        """Find a management token that the cluster accepts: your own, or one from a backup."""
        self._borrowed = ""
        tried: set[Token] = set()
        own_secrets = self._saved_secrets()
        if not self.practice:
            own_secrets += self.known_tokens()
        client = self.management_client(own_secrets) or self._borrow(tried)
        if client is None and self.practice:
            self.client = self.client_with(self.served.token)
            self._borrowed = "of the practice cluster"
            return self.not_tried("The backup has no management token.", *self._reset_steps())
        if client is None:
            message = f"The cluster accepts neither your token nor any of {counted(len(tried), 'token')} from backups."
            question = f"{message} Paste another secret, or press Enter to see how to reset the bootstrap: "
            secret = ask_secret(question, self.address)
            client = self.management_client([secret] if secret else [])
            if client is None:
                advice = "Set `backup`, or reset the ACL bootstrap. Then run this cell again."
                self.fail(message, advice, *self._reset_steps())
        self.client = client
        with client.snapshot() as live:
            self.cluster_id = live.meta.cluster_id or ""
            if not live.records("acl_tokens") and not self.practice:
                self.fail("The cluster has no ACLs, so it needs no token.", "Check the parameter `address`.")
        token = self._borrowed or "that you have"
        return self.ok(f"Cluster {self.cluster_id[:SHORT_ID]} accepts the management token {token}.")

    def _borrow(self, tried: set[Token]) -> Client | None:
        """Return a client with the first token from the backups that the cluster accepts. Add each one to `tried`."""
        with closing(self._backups()) as backups:
            for name, snapshot in backups:
                untried = [token for token in management_tokens(snapshot, self.now) if token not in tried]
                for token in untried:
                    tried.add(token)
                    if client := self.management_client([token.secret]):
                        self._borrowed = f"{token} from `{name}`"
                        return client
        return None

    @step(_LIST, after="Regain access")
    def list_secrets(self, leaked: str = "") -> Verdict:
        """List everything that a leaked token could read.

        Args:
            leaked: The token's accessor ID or name, or `management` for any management token or a stolen backup.
        """
        self._leaked = None
        self._to_rotate = ""
        self._leak = as_text(leaked) or (ANY_MANAGEMENT if self.practice else "")
        if not self._leak:
            advice = "If someone else may have the token, set it."
            return self.ok("Nothing was listed, because `leaked` is empty.", advice)
        details: list[Detail] = []
        with ExitStack() as stack:
            live = stack.enter_context(self.client.snapshot())
            if self._leak == ANY_MANAGEMENT:
                secrets = secrets_to_rotate(live, now=self.now)
            else:
                token, state = self._find_leaked(leaked, stack, live)
                self._leaked = token
                self._leak_is_number = is_number_of(leaked, token.accessor[:SHORT_ID])
                secrets = secrets_to_rotate(live, token.accessor, rights_from=state, now=self.now)
                secrets = secrets[~secrets["Name"].str.endswith(f"({token.accessor})")]
                if state is live:
                    details.append(f"The leaked token {token} still exists. Delete it before you rotate anything:")
                    details.append(Code(self._command("acl token delete", token.accessor)))
        if (secrets["Kind"] == "token").any():
            details.append(
                "A leaked management token can read new tokens too. Delete it first, and replace yours last."
            )
        sizes = secrets.groupby("Kind", sort=False).size()
        self._to_rotate = ", ".join(counted(count, str(kind)) for kind, count in sizes.items())
        if not self._to_rotate:
            return self.ok("The leaked token could read no other secret.", *details, warn=details)
        return self.ok(f"Rotate {self._to_rotate}, in this order.", *details, *_rotation_steps(secrets), warn=True)

    def _find_leaked(self, leaked: object, stack: ExitStack, live: Snapshot) -> tuple[Token, Snapshot]:
        """Return the leaked token, and the newest state that has it."""
        with suppress(NotInSnapshotError):
            return _find_token(live, leaked), live
        for backup in self.list_backups()[:MAX_BACKUPS] if self.backup else ():
            with suppress(SnapshotError):
                snapshot = stack.enter_context(self.open_backup(backup))
                return _find_token(snapshot, leaked), snapshot
        # The value is not repeated: it may be a secret.
        advice = f'Set it to an accessor ID or a name, never a secret. If in doubt, set it to "{ANY_MANAGEMENT}".'
        self.fail("Neither the cluster nor the newest backups have the token in `leaked`.", advice)

    @step("Create your own token", after="Regain access")
    def create_token(self, name: str = "on-call") -> Verdict:
        """Create a management token if access came from a backup or from the leaked token.

        Its secret is saved in the work directory.

        Args:
            name: The name of the new token.
        """
        name = as_text(name)
        export_command = Code(f"export NOMAD_TOKEN=$(cat {shlex.quote(str(self._token_file))})")
        if not self._borrowed and not self._uses_leaked():
            details = [export_command] if self._token_file.exists() else []
            return self.ok("You have a management token, so none was created.", *details)
        self.require_confirmation(f'This creates the management token "{name}".')
        with atomic(self._token_file, overwrite=True) as file:  # first, so that no token is created that can't be saved
            token = self.client.put("/v1/acl/token", {"Name": name, "Type": "management"}).value
            file.write(token["SecretID"].encode())
        self.client = self.client.with_token(token["SecretID"])
        self._borrowed = ""
        if self.practice:
            self._replacements[token["AccessorID"]] = "NEW-ACCESSOR"
        # A follower may not have the new token yet.
        if self.wait_until_empty(lambda: [] if has_management_rights(self.client) else ["rejected"]):
            self.fail("The cluster does not accept the new token.", "Run all cells again.")
        return self.ok(
            f'Created the token "{token["Name"]}" ({token["AccessorID"]}), and logged in with it.',
            "To use it in a shell:",
            export_command,
            "Move the secret to your password manager, and delete the file.",
        )

    def _uses_leaked(self) -> bool:
        return self._leaked is not None and self.client.self_token()["AccessorID"] == self._leaked.accessor

    @step("Revoke the leaked token", after=_LIST)
    def revoke_token(self) -> Verdict:
        """Delete the token that `list_secrets()` found."""
        token = self._leaked
        if token is None and self._leak:
            advice = "Delete each token in the list, after you have replaced it."
            return self.ok("Nothing was revoked, because `leaked` names no single token.", advice, warn=True)
        if token is None:
            return self.ok("Nothing was revoked, because `leaked` is empty.")
        path = f"/v1/acl/token/{token.accessor}"
        if self.client.find(path) is None:
            return self.ok(f"The token {token} has already been deleted.")
        if self._uses_leaked():
            self.fail("This run uses the leaked token.", "Run the previous cell, which creates another one.")
        if self._leak != token.name and len(self._leak) < SHORT_ID and not self._leak_is_number:
            self.fail(f"`leaked` is too short to be sure that it means {token}.", "Set it to the accessor ID.")
        deleted = f'Deleted the token "{token.name}" '
        # After a first run, the same name may belong to the replacement.
        is_name_reused = any(entry.text.startswith(deleted) for entry in self._timeline.entries())
        if self._leak == token.name and is_name_reused:
            advice = "To delete this one too, set `leaked` to its accessor ID."
            return self.ok(f"An earlier run deleted another token with the name of {token}.", advice, warn=True)
        self.require_confirmation(f"This deletes the token {token}. Programs that use it lose their access.")
        self.client._request("DELETE", path, {})
        return self.ok(f"Deleted the token {token}.", "If its owner still needs access, create a new token for them.")

    @step("Check the result", after="Revoke the leaked token")
    def check(self) -> Verdict:
        """Check that the leaked token is rejected, and that no reset file lets anybody bootstrap the ACLs again."""
        if not has_management_rights(self.client):
            self.fail("The cluster no longer accepts your token.", "Run all cells again.")
        sentences = ["Your management token works."]
        details: list[Detail] = []
        is_accepted = False
        if self._leaked is not None:
            is_accepted = self.verdicts["Revoke the leaked token"].status == "warning"
            if not is_accepted and self.wait_until_empty(self._accepted_leaks):
                self.fail(f"The cluster still accepts the leaked token {self._leaked}.", "Run all cells again.")
            sentences.append(f"The token {self._leaked} {'still works' if is_accepted else 'is rejected'}.")
            details.append("A restore of an older backup brings the leaked token back, so save a new backup now.")
        has_reset_file = self._has_reset_file()
        if has_reset_file:
            sentences.append("The leader still has the file that resets the ACL bootstrap. Remove it.")
            details.append(Code(_REMOVE_RESET_FILE))
        if self._to_rotate:
            sentences.append(f"It is left to you to rotate {self._to_rotate}.")
        return self.ok(" ".join(sentences), *details, warn=is_accepted or has_reset_file or self._to_rotate)

    def _accepted_leaks(self) -> list[Token]:
        """Return the leaked token, unless the cluster rejects its secret."""
        assert self._leaked is not None
        try:
            self.client.with_token(self._leaked.secret).self_token()
        except PermissionDeniedError:
            return []
        return [self._leaked]

    def _has_reset_file(self) -> bool:
        """Whether the leader has a reset file. Fail if it allows a bootstrap now.

        Nomad checks the file first, and then rejects a secret that is not a UUID, so this request writes nothing.
        """
        if self.practice:
            return False
        _, servers = region_servers(self.client)
        if release(oldest_release(servers)) < (1, 4):  # Old releases ignore the secret.
            return False
        try:
            self.client.put("/v1/acl/bootstrap", {"BootstrapSecret": "not-a-uuid"})
        except ServerError as error:
            if "invalid acl token" not in error.body:
                return "Invalid bootstrap reset index" in error.body
        message = "Anybody can create a management token, because the ACL bootstrap has been reset."
        self.fail(message, "Remove the reset file, and run this cell again.", Code(_REMOVE_RESET_FILE))


def _find_token(snapshot: Snapshot, leaked: object) -> Token:
    """Return the token with a name or an accessor ID. papermill turns a short ID such as `06338844` into a number."""
    records = snapshot.objects("acl_tokens", dict.fromkeys(("AccessorID", "Name", "SecretID")), reveal=True)
    tokens = [Token(each.get("AccessorID", ""), each.get("Name") or "", each.get("SecretID", "")) for each in records]
    as_numbers = [token for token in tokens if is_number_of(leaked, token.accessor[:SHORT_ID])]
    if len(as_numbers) == 1:
        return as_numbers[0]
    (accessor,) = snapshot.find("acl_tokens", as_text(leaked))
    return next(token for token in tokens if token.accessor == accessor)


def _rotation_steps(secrets: pd.DataFrame) -> Iterator[Detail]:
    """Yield a numbered instruction and a table for each kind of secret."""
    for number, (kind, group) in enumerate(secrets.groupby("Kind", sort=False), 1):
        rows = list(group[["Name", "What", "Why"]].itertuples(index=False, name=None))
        yield f"{number}. {group['How'].iloc[0]}"
        yield Table(f"{kind}s".capitalize(), ("Name", "Description", "Reason"), rows)
