"""The runbook lost-token, and its steps that replace one token. Its base classes have the other steps."""

from __future__ import annotations

import shlex
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from snapkit._compat.modules import with_moved_names
from snapkit._internal.files import atomic
from snapkit._internal.parameters import as_text
from snapkit.errors import SnapshotError
from snapkit.runbooks.access_step import SHORT_ID
from snapkit.runbooks.bootstrap_reset import REMOVE_RESET_FILE, RESET_SERVER, reset_file_state
from snapkit.runbooks.leak_step import CHECK, LeakStep
from snapkit.runbooks.live_tokens import own_accessor, put_token
from snapkit.runbooks.lock_out.check_step import SAVE_BACKUP
from snapkit.runbooks.lock_out.leftovers import accepted_tokens
from snapkit.runbooks.lock_out.steps import LIST, REVOKE
from snapkit.runbooks.lock_out.work_files import EVIDENCE_FILE, refuse_other_cluster, token_file_lock
from snapkit.runbooks.runbook import step
from snapkit.runbooks.tokens import has_management_rights
from snapkit.runbooks.verdict import Code, Verdict


class LostToken(LeakStep):
    """Regain management access, revoke a leaked token, lock out, and bring access back.

    `baseline` is a backup from before the leak. See `Runbook` for the other parameters.
    """

    @step("Create your own token", after="Regain access")
    def create_token(self, name: str = "on-call") -> Verdict:
        """Create a management token if access came from a backup or from the leaked token.

        Its secret is saved in the work directory.

        Args:
            name: The name of the new token.
        """
        name = as_text(name)
        export_command = Code(f"export NOMAD_TOKEN=$(cat {shlex.quote(str(self._token_file))})")
        todo = "" if self._needs_lock_out else self._keep_token_task  # The lock-out replaces this token.
        if not self._borrowed and not self._uses_leaked():
            text = "You have a management token, so none was created."
            return self.ok(text, export_command, todo=todo) if self._token_file.exists() else self.ok(text)
        refuse_other_cluster(self.work, self.cluster_id)
        self.require_confirmation(f'This creates the management token "{name}".')
        # The file is opened first, so that no token is created that can't be saved.
        with token_file_lock(self.work), atomic(self._token_file, overwrite=True) as file:
            token = put_token(self.client, {"Name": name, "Type": "management"})
            file.write(token.SecretID.encode())
        self.client = self.client.with_token(token.SecretID)
        self._borrowed = ""
        if self.practice:
            self._replacements[token.AccessorID] = "NEW-ACCESSOR"
            self._replacements[token.AccessorID[:SHORT_ID]] = "NEW-ACCESSOR"
        created = f'Created the token "{name}" ({token.AccessorID})'
        self._wrote(f"{created}.")
        # A follower may not have the new token yet.
        if self.wait_until_empty(lambda: [] if has_management_rights(self.client) else ["rejected"]):
            self.fail("The cluster does not accept the new token.", "Run all cells again.")
        return self.ok(
            f"{created}, and logged in with it.",
            "To use it in a shell:",
            export_command,
            outcome=f"{created}.",
            todo=todo,
        )

    def _uses_leaked(self) -> bool:
        return self._leaked is not None and own_accessor(self.client) == self._leaked.accessor

    @step(REVOKE, after=LIST)
    def revoke_token(self) -> Verdict:
        """Delete the token that `list_secrets()` found."""
        token = self._leaked
        if token is None and self._leak and not self._finished_lock_out():
            todo = "The leaked token works until the lock-out has deleted all tokens."
            return self.ok("Nothing was revoked, because `leaked` names no single token.", warn=True, todo=todo)
        if token is None:
            return self.ok("Nothing was revoked, because `leaked` names no single token.")
        path = f"/v1/acl/token/{token.accessor}"
        if self.client.find(path) is None:
            return self.ok(f"The token {token} has already been deleted.")
        if self._uses_leaked():
            self.fail("This run uses the leaked token.", "Run the previous cell, which creates another one.")
        if self._leak != token.name and len(self._leak) < SHORT_ID and not self._leak_is_number:
            self.fail(f"`leaked` is too short to be sure that it means {token}.", "Set it to the accessor ID.")
        # After a first run, the same name may belong to the replacement.
        deletions = [entry.text for entry in self._timeline.entries() if entry.deleted_token == token.name]
        if self._leak == token.name and deletions:
            text = f"An earlier run deleted another token with the name of {token}."
            todo = "Set `leaked` to the accessor ID of the one that leaked, and run all cells again."
            return self.ok(text, f"The timeline has: {deletions[-1]}", warn=True, todo=todo)
        self.require_confirmation(f"This deletes the token {token}. Programs that use it lose their access.")
        if self._needs_lock_out:  # A later run must find the token, which no backup may have.
            with suppress(SnapshotError):  # A full disk must not keep it valid.
                self.client.save(self.new_file(EVIDENCE_FILE))
        self.client.delete(path)
        text = f"Deleted the token {token}."
        self._wrote(text, deleted_token=token.name)
        return self.ok(text, "If its owner still needs access, give them a new token last.", outcome=text)

    @step(CHECK, after=REVOKE)
    def check(self) -> Verdict:
        """Check that the leaked token is rejected, and that no reset file lets anybody bootstrap the ACLs again."""
        if not has_management_rights(self.client):
            self.fail("The cluster no longer accepts your token.", "Run all cells again.")
        sentences = ["Your management token works."]
        todo = []
        is_accepted = False
        if self._leaked is not None:
            is_accepted = self.verdicts[REVOKE].status == "warning"
            try_secret = partial(accepted_tokens, self.client, [self._leaked])
            if not is_accepted and self.wait_until_empty(try_secret):
                self.fail(f"The cluster still accepts the leaked token {self._leaked}.", "Run all cells again.")
            sentences.append(f"The token {self._leaked} {'still works' if is_accepted else 'is rejected'}.")
            todo.append(SAVE_BACKUP)
        has_reset_file = self._has_reset_file()
        if has_reset_file:
            sentences.append("The leader still has the file that resets the ACL bootstrap.")
            todo.append(f"On {RESET_SERVER}, run `{REMOVE_RESET_FILE}`. Otherwise a restore lets anybody bootstrap.")
        outcome = " ".join(sentences)
        is_leak_open = bool(self._leak and self.verdicts[LIST].todo)
        text = f"{outcome} The rotation is left to you." if is_leak_open else outcome
        return self.ok(text, warn=is_accepted or has_reset_file or is_leak_open, outcome=outcome, todo=todo)

    def _has_reset_file(self) -> bool:
        """Whether the leader has a reset file. Fail if it allows a bootstrap now."""
        if self.practice:
            return False
        state = reset_file_state(self.client)
        if state == "valid":
            message = "Anybody can create a management token, because the ACL bootstrap has been reset."
            advice = f"Remove the reset file on {RESET_SERVER}, and run this cell again."
            self.fail(message, advice, Code(REMOVE_RESET_FILE))
        return state == "stale"


if not TYPE_CHECKING:  # mypy would accept any name
    __getattr__ = with_moved_names(__name__)
