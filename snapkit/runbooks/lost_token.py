"""The steps of the runbook lost-token."""

from __future__ import annotations

import shlex
from collections.abc import Generator, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.text import counted
from snapkit._internal.files import atomic, read_errors
from snapkit._internal.manual import manual_page
from snapkit._internal.parameters import as_text, is_number_of
from snapkit._internal.text_files import decode
from snapkit.analysis.access.rotation import delete_command
from snapkit.analysis.records.packed import index_of
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.investigate.triage.lock_out import RotationRow
from snapkit.investigate.triage.rotation_list import Rotation, plan_rotation
from snapkit.restore.messages import nomad_command
from snapkit.restore.planning.preflight_inputs import oldest_release, region_servers, release
from snapkit.runbooks import rotation_tables
from snapkit.runbooks.inputs import ask_secret
from snapkit.runbooks.live_tokens import own_accessor, put_token
from snapkit.runbooks.lock_out.check_step import SAVE_BACKUP
from snapkit.runbooks.lock_out.steps import CHECK_LOCK_OUT, LIST, LOCK_OUT, REVOKE, wrapped
from snapkit.runbooks.lock_out.way_back_step import WayBackStep
from snapkit.runbooks.lock_out.work_files import (
    EVIDENCE_FILE,
    TOKEN_FILE,
    evidence_files,
    read_record,
    refuse_other_cluster,
    token_file_lock,
)
from snapkit.runbooks.next_runbook import NO_LEADER
from snapkit.runbooks.runbook import step
from snapkit.runbooks.summary import Goal
from snapkit.runbooks.tokens import Token, has_management_rights, management_tokens, token_records
from snapkit.runbooks.verdict import UNKNOWN_SERVER_DIRECTORY, Code, Detail, Verdict
from snapkit.snapshot import Snapshot, open_snapshot

ANY_MANAGEMENT = "management"  # the value of `leaked` for an unknown management token, or for a stolen backup
MAX_BACKUPS = 5  # tokens are tried from this many of the newest backups
SHORT_ID = 8  # characters, as the nomad command prints them
_RESET_FILE = f"{UNKNOWN_SERVER_DIRECTORY}/acl-bootstrap-reset"
_REMOVE_RESET_FILE = f"rm {_RESET_FILE}"
_RESET_SERVER = "the leader (with several regions, that of the authoritative one)"
_CHECK = "Check the result"
_FIRST_STEPS = ("Regain access", LIST, "Create your own token", REVOKE)
#: Older copies of the notebook lack the steps of the lock-out, so these count only if one is needed.
_ACCESS_GOAL = Goal((*_FIRST_STEPS, _CHECK), reached="You have management access")
_LOCK_OUT_GOAL = Goal((*_FIRST_STEPS, LOCK_OUT, CHECK_LOCK_OUT, _CHECK), reached="The lock-out has passed its check")
_LOCK_OUT_FIRST = (
    f'Rotate nothing until the steps "{LOCK_OUT}" and "{CHECK_LOCK_OUT}" have passed. If this notebook lacks them, '
    "`snapkit lab --folder NEW_FOLDER` has a current copy."
)
_SAY_IF_LEAKED = (
    "Decide whether somebody else may have the token. If so, set `leaked` to its name or accessor ID: until then, it "
    "keeps working. If not, set `leaked = False`. Then run all cells again."
)


class LostToken(WayBackStep):
    """Regain management access, revoke a leaked token, lock out, and bring access back.

    `baseline` is a backup from before the leak. See `Runbook` for the other parameters.
    """

    _goal = _ACCESS_GOAL
    _borrowed = ""  # the description of the backup's token that gave access
    _leak = ""  # the parameter `leaked`
    _leak_is_number = False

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

    def _command(self, command: str, *arguments: str) -> str:
        return nomad_command(command, *arguments, address=self.client_with("").address)

    def _reset_steps(self) -> list[Detail]:
        bootstrap = self._command("acl bootstrap")
        write_index = f'echo "${{INDEX:?}}" > {_RESET_FILE}'
        return [
            "Without a token from a backup, reset the ACL bootstrap. This command fails, and prints a reset index:",
            Code(bootstrap),
            f"On {_RESET_SERVER}, set `INDEX` to it, and `DATA_DIR` to the data directory. "
            "Then this prints a new token. "
            "If it fails, remove the file yourself: after a later restore, it would let anybody create a token.",
            Code.chain(write_index, bootstrap, _REMOVE_RESET_FILE),
        ]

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
            return self.not_tried("The backup has no management token.", *self._reset_steps())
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
                    self.fail(f"{message} It has no leader.", NO_LEADER)
                advice = (
                    "Set `backup`, or reset the ACL bootstrap. Then run this cell again. "
                    "If the servers are new and empty, use the runbook restore-cluster."
                )
                self._pause(message, advice, hint, *self._reset_steps())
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

    @step(LIST, after="Regain access")
    def list_secrets(self, leaked: str = "") -> Verdict:
        """List the ACL objects to review, and the secrets that the token could read.

        Args:
            leaked: The token's accessor ID or name, or `management` for any management token or a stolen backup.
                False if nothing has leaked.
        """
        self._leaked = None
        self._leaked_index = 0
        self._leak = ""
        self._needs_lock_out = False
        self._goal = _ACCESS_GOAL
        if as_text(leaked).lower() == "false":
            return self.ok("Nothing was listed, because nothing has leaked.", outcome="You said that nothing leaked.")
        self._leak = as_text(leaked) or (ANY_MANAGEMENT if self.practice else "")
        details: list[Detail] = []
        with ExitStack() as stack:
            live = state = stack.enter_context(self.client.snapshot())
            if self._leak not in ("", ANY_MANAGEMENT):
                token, state = self._find_leaked(leaked, stack, live)
                self._leaked = token
                self._leaked_index = index_of(state.records("acl_tokens")[token.accessor,], "CreateIndex")
                self._leak_is_number = is_number_of(leaked, token.accessor[:SHORT_ID])
            rotation, compared_with = self._rotation(stack, state, live)
        # The runbook itself deletes the leaked token.
        own_command = delete_command(self._leaked.accessor) if self._leaked else None
        rows = [row for row in rotation.rows if row.command != own_command]
        if not self._leak:
            newer = [row for row in rows if row.step == "review" and row.when and compared_with]
            text = "Nobody has said whether the token has leaked."
            return self.ok(text, *rotation_tables.tables(newer, compared_with), warn=True, todo=_SAY_IF_LEAKED)
        if rotation.lock_out:
            return self._announce_lock_out(rotation, rows, compared_with)
        todo = rotation_tables.rotation_tasks(rows)
        if self._leaked and state is live:
            details.append(f"The leaked token {self._leaked} still exists. Delete it before you rotate anything:")
            details.append(Code(self._command("acl token delete", self._leaked.accessor)))
        steps = list(rotation_tables.instructions(rows, compared_with))
        if not todo:
            return self.ok("The leaked token could read no other secret.", *details, *steps, warn=details)
        return self.ok("Deleting the leaked token is not enough.", *details, *steps, warn=True, todo=todo)

    def _announce_lock_out(self, rotation: Rotation, rows: Sequence[RotationRow], compared_with: str) -> Verdict:
        self._needs_lock_out = True
        self._goal = _LOCK_OUT_GOAL
        self._rotation_tasks = rotation_tables.rotation_tasks(rotation.others)
        to_review = [row for row in rows if row.step == "review"]
        details = rotation_tables.before_lock_out(to_review, rotation.others, compared_with)
        text = "The leak exposes all tokens, so deleting one is not enough."
        return self.ok(text, *details, warn=True, todo=_LOCK_OUT_FIRST)

    def _rotation(self, stack: ExitStack, state: Snapshot, live: Snapshot) -> tuple[Rotation, str]:
        """Return the steps that end the leak, and words about the baseline or "".

        Without the parameter `baseline`, it is the oldest of the recent backups, because the newest may already have
        an intruder's token. `state` has the leaked token.
        """
        states = [live] if state is live else [state, live]
        backups = []
        with suppress(SnapshotError):  # The list needs no backup.
            backups = self.list_backups()[:MAX_BACKUPS]
        given = None
        with suppress(SnapshotError):  # The check reports a bad baseline. It must not delay the revocation.
            given = self._baseline() if self._baseline_source else None
        accessor = self._leaked.accessor if self._leaked else None
        for backup in [given, *reversed(backups)] if given else reversed(backups):
            with suppress(SnapshotError):  # It is damaged, or from another cluster.
                baseline = stack.enter_context(self.open_backup(backup))
                rotation = plan_rotation([baseline, *states], token=accessor, now=self.now)
                name = "baseline" if backup is given else "backup"
                return rotation, f", compared with the {name} of {format_time(backup.time)} UTC"
        return plan_rotation(states, token=accessor, now=self.now), ""

    def _find_leaked(self, leaked: object, stack: ExitStack, live: Snapshot) -> tuple[Token, Snapshot]:
        """Return the leaked token, and the newest state that has it."""
        with suppress(NotInSnapshotError):
            token = _find_token(live, leaked)
            if not self._has_replaced_leaked(token):
                return token, live
        for file in reversed(evidence_files(self.work)):
            with suppress(SnapshotError):
                snapshot = stack.enter_context(open_snapshot(file))
                return _find_token(snapshot, leaked), snapshot
        for backup in self.list_backups()[:MAX_BACKUPS] if self.backup else ():
            with suppress(SnapshotError):
                snapshot = stack.enter_context(self.open_backup(backup))
                return _find_token(snapshot, leaked), snapshot
        # The value is not repeated: it may be a secret.
        advice = f'Set it to an accessor ID or a name, never a secret. If in doubt, set it to "{ANY_MANAGEMENT}".'
        self.fail("Neither the cluster nor the newest backups have the token in `leaked`.", advice)

    def _has_replaced_leaked(self, token: Token) -> bool:
        """Whether the way back has created a token in place of the one with its name that this runbook revoked."""
        if self._leak != token.name or all(entry.deleted_token != token.name for entry in self._timeline.entries()):
            return False
        record = read_record(self.work, self.cluster_id)
        return record is not None and token.accessor in record.new_tokens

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

    @step(_CHECK, after=REVOKE)
    def check(self) -> Verdict:
        """Check that the leaked token is rejected, and that no reset file lets anybody bootstrap the ACLs again."""
        if not has_management_rights(self.client):
            self.fail("The cluster no longer accepts your token.", "Run all cells again.")
        sentences = ["Your management token works."]
        todo = []
        is_accepted = False
        if self._leaked is not None:
            is_accepted = self.verdicts[REVOKE].status == "warning"
            if not is_accepted and self.wait_until_empty(self._accepted_leaks):
                self.fail(f"The cluster still accepts the leaked token {self._leaked}.", "Run all cells again.")
            sentences.append(f"The token {self._leaked} {'still works' if is_accepted else 'is rejected'}.")
            todo.append(SAVE_BACKUP)
        has_reset_file = self._has_reset_file()
        if has_reset_file:
            sentences.append("The leader still has the file that resets the ACL bootstrap.")
            todo.append(f"On {_RESET_SERVER}, run `{_REMOVE_RESET_FILE}`. Otherwise a restore lets anybody bootstrap.")
        outcome = " ".join(sentences)
        is_leak_open = bool(self._leak and self.verdicts[LIST].todo)
        text = f"{outcome} The rotation is left to you." if is_leak_open else outcome
        return self.ok(text, warn=is_accepted or has_reset_file or is_leak_open, outcome=outcome, todo=todo)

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
        advice = f"Remove the reset file on {_RESET_SERVER}, and run this cell again."
        self.fail(message, advice, Code(_REMOVE_RESET_FILE))


def _find_token(snapshot: Snapshot, leaked: object) -> Token:
    """Return the token with a name or an accessor ID. papermill turns a short ID such as `06338844` into a number."""
    tokens = [Token.of(record) for record in token_records(snapshot)]
    as_numbers = [token for token in tokens if is_number_of(leaked, token.accessor[:SHORT_ID])]
    if len(as_numbers) == 1:
        return as_numbers[0]
    (accessor,) = snapshot.find("acl_tokens", as_text(leaked))
    return next(token for token in tokens if token.accessor == accessor)
