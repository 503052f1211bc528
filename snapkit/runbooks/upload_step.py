"""The upload in restore-cluster and undo-restore, with its journal, its tokens, and the expected state."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Any, cast

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model import acl
from snapkit._internal.parameters import as_list, expand_home
from snapkit.archive import describe
from snapkit.client.cluster_errors import ServerError
from snapkit.client.typed_reads import parse_response
from snapkit.client.upload_result import table_indexes
from snapkit.errors import SnapshotError
from snapkit.findings import Finding
from snapkit.restore import procedure
from snapkit.restore.dialog import NotebookDialog
from snapkit.restore.journal import JournalEntry, moved_with, newest_restore, read
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import DELETE_THE_COPIES
from snapkit.restore.options import TIMEOUT, RestoreOptions
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.planning.job_effect import JobEffect
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH, Plan
from snapkit.restore.planning.same_cluster import require_cluster_of_journal
from snapkit.restore.state.check_result import CheckResult
from snapkit.restore.state.opening import reopen, session_of
from snapkit.restore.state.session import RestoreSession
from snapkit.restore.sticky.disk_list import DiskRecord, SavedDisk, read_record
from snapkit.runbooks.inputs import remembered
from snapkit.runbooks.live_tokens import OWN_TOKEN_PATH
from snapkit.runbooks.runbook import Runbook
from snapkit.runbooks.tokens import Token, management_tokens
from snapkit.runbooks.verdict import Code, Detail, Table, Verdict
from snapkit.snapshot import Snapshot, open_snapshot

REPLACE = "Replace the state"  # the title of the step that the steps here follow
#: A step of the journal -> its row in the timeline.
_WRITES: dict[str, str] = {
    JournalStep.UPLOAD: "Restored the backup.",
    JournalStep.ROLLBACK_UPLOAD: "Restored the state from before the restore.",
    JournalStep.RAISE_INDEX: "Restored the backup once more, with a higher Raft index.",
    JournalStep.PROBE: "Woke the clients with a probe job, and purged it.",
    JournalStep.PROBE_COLLECTORS: "Tested the clients' garbage collection with a probe job, and purged it.",
    JournalStep.RESTART_LOST: "Restarted jobs that had no processes.",
    JournalStep.DELETE_ADDRESSES: "Deleted service addresses without a process.",
}
#: Later steps report these.
_LATER_CHECKS = (
    *("check.job-", "check.node-", "check.server-", "check.evals-pending"),
    *("check.client-", "check.restart-clients", "check.index-not-raised"),
    *("check.consul-not-read", "check.address-kept"),
)


def begin_entry(journal: Path) -> JournalEntry:
    """Return the first line of the newest restore in a journal."""
    entries = newest_restore(read(journal))
    if not entries or not {"address", "archive", "source", "safety", "plan"} <= entries[0].details.keys():
        raise SnapshotError("The file is not the journal of a restore.", str(journal), "Specify another file.")
    return entries[0]


def tasks_of(findings: Table) -> list[str]:
    """Return the rows of a table of findings as tasks for the summary."""
    return [f"{message} {advice}".strip() for _, _, message, advice in findings.rows]


class UploadStep(Runbook):
    """The part of `RestoreSteps` that uploads the state, and reopens the restore for each later step."""

    journal: Path | None = None  #: The journal of the restore, once there is one
    outcome: Outcome  #: The result of the latest check
    _successor: Token | None = None  # works after the replacement, if the operator's token does not
    _secret = ""  # of the token that `client` sends, from the step Plan on
    _table_indexes: Mapping[str, int] = {}  # as last seen while the cluster had the expected state
    _checked: CheckResult  # what the steps after the upload have found so far
    _accept: Sequence[str] = ()  # the checks whose errors don't stop the restore
    _saved_disks: Sequence[SavedDisk] = ()  # those for the restore, and for its rollback
    _allows_changes = False
    _may_put_back = False  # whether this run has uploaded, and has not yet listed the disks to put back
    _awaits_data = False  # whether this run has uploaded the backup to new servers, and has not yet listed the steps
    _restart: Sequence[str] = ()  # the parameter `restart`, if it is known before its step

    def open_wanted(self) -> Snapshot:
        """Open the state that the cluster should have afterwards."""
        raise NotImplementedError

    def _wanted_source(self) -> str:
        """Return the file of that state."""
        raise NotImplementedError

    @cached_property
    def _wanted(self) -> Snapshot:
        """That state, which stays open until the run ends or is planned again."""
        return self._stack.enter_context(self.open_wanted())

    def _forget_wanted(self) -> None:
        if (opened := vars(self).pop("_wanted", None)) is not None:
            opened.close()

    def check_parameters(self, parameters: Mapping[str, Any]) -> None:
        """Also check `servers`. The step Plan checks `restart`, which needs the state."""
        super().check_parameters(parameters)
        self._restart = as_list(parameters.get("restart"))
        if not self.practice:
            for address in as_list(parameters.get("servers")):
                self.client_with("").at(address)

    def _require_known_jobs(self, names: Iterable[str]) -> None:
        procedure.require_known_jobs(self._wanted, list(names))

    def find_journal(self) -> Path | None:
        """Return the journal of an earlier restore that this run continues."""
        raise NotImplementedError

    def known_tokens(self) -> Iterator[str]:
        """Yield the secrets to try. After a restore into this address, only tokens from its two states work."""
        yield from super().known_tokens()
        if (journal := self.find_journal()) is None:
            return
        details = begin_entry(journal).details
        if details["address"] == self.client_with("").address:
            for source in self._token_sources(journal):
                tokens = []
                with suppress(SnapshotError), open_snapshot(source, identity=self.identity) as snapshot:
                    tokens = management_tokens(snapshot, self.now)
                yield from (token.secret for token in tokens)

    def _token_sources(self, journal: Path) -> list[str]:
        """Return the files of the two states of a restore."""
        details = begin_entry(journal).details
        return [moved_with(journal, path) for path in (details["source"], details["safety"]) if path]

    def require_same_cluster(self, journal: Path) -> None:
        """Fail unless the journal belongs to these servers. A copy of a cluster has the same cluster ID."""
        details = begin_entry(journal).details
        safety = moved_with(journal, details["safety"])
        require_cluster_of_journal(self.client, Plan.from_json(details["plan"]), journal, safety)

    def choose_successor(self) -> str:
        """Choose a token from the restored state if it lacks the operator's. Return a paragraph about that, or ""."""
        self._successor = None
        own_token = None
        with suppress(ServerError):  # without ACLs
            own_token = self.client.self_token(reveal=True)
        own_secret = self._secret = parse_response(self.client, OWN_TOKEN_PATH, own_token, acl.Token).SecretID
        tokens = {token.secret: token for token in management_tokens(self._wanted, self.now)}
        if self.practice or not own_secret or not tokens or own_secret in tokens:
            return ""
        given = [tokens[secret] for secret in super().known_tokens() if secret in tokens]
        self._successor = given[0] if given else next(iter(tokens.values()))
        return (
            f"Your token will stop working, because the restored state lacks it. The runbook then uses the token "
            f"{self._successor} of that state, and shows the command that sets it in your terminal."
        )

    def _token_command(self) -> str:
        """Return the command that gives a terminal the run's token, or "" if the operator has supplied that token."""
        supplied = (os.environ.get("NOMAD_TOKEN", "").strip(), remembered(self.address))
        if self.practice or self._secret in supplied:
            return ""
        token = next((each for each in management_tokens(self._wanted, self.now) if each.secret == self._secret), None)
        if token is None:
            return ""
        source = self._wanted_source()
        location = describe(source) if "://" in source else str(Path(source).absolute())
        show = ["snapkit", "show", location, "acl_tokens", token.accessor, "--reveal"]
        # The identity can be the secret itself, which must not be printed.
        if self.identity and os.path.isfile(expand_home(self.identity)):  # noqa: PTH113
            show.append(f"--identity={Path(expand_home(self.identity)).absolute()}")
        return f"NOMAD_TOKEN=$({shell_line(show)} | jq -er .SecretID) && export NOMAD_TOKEN"

    def options(self, timeout: float = TIMEOUT) -> dict[str, Any]:
        """Return the options of the restore functions."""
        token = self._successor.secret if self._successor else None
        options: dict[str, Any] = {"identity": self.identity, "keystore": self.keystore, "token_after": token}
        options |= {"timeout": min(timeout, self.timeout), "folder": self.work}
        if self.practice:
            options["now"] = self.now
        elif self._confirm == "":
            options["dialog"] = NotebookDialog()
        return options

    def check_again(self, **more: Any) -> Outcome:
        """Continue an interrupted upload, and compare the cluster with the expected state again."""
        with self._reopened(self.options(0) | more) as session:
            self._replace_state(session)
        return self.outcome

    def _replace_state(self, session: RestoreSession, confirm: str | None = None) -> None:
        known = len(session.run.journal.entries)
        if procedure.replace_state(session, confirm) == "nothing":
            self.outcome = session.run.outcome()
            return
        self._may_put_back |= not session.done_since_upload(JournalStep.END)
        self._awaits_data |= procedure.is_first_outcome(session)
        with procedure.after_upload(session):
            self._checked = procedure.check_state(session)
            self.outcome = procedure.finish(session, self._checked)
        self._note_writes(session.run.journal.entries[known:])
        self._note_copies(session.run.journal.entries)

    def _note_writes(self, entries: Iterable[JournalEntry]) -> None:
        for entry in entries:
            if entry.event == "done" and entry.step in _WRITES:
                self._wrote(_WRITES[entry.step], at=datetime.fromisoformat(entry.time))

    def _note_copies(self, entries: Sequence[JournalEntry]) -> None:
        disks: list[SavedDisk] = []
        for is_rollback in (False, True):
            if record := read_record(entries, is_rollback=is_rollback):
                disks += record.disks
        self._saved_disks = disks

    def _tasks_for_disks(self, jobs: Iterable[JobEffect], *, is_rollback: bool) -> list[str]:
        """Return a task for the planned jobs whose sticky disks were not seen to be saved just before the upload."""
        assert self.journal is not None
        record = read_record(read(self.journal), is_rollback=is_rollback) or DiskRecord()
        safe = record.checked.union(disk.source for disk in record.disks)
        names = []
        for job in jobs:
            if job.possible_disks or any(disk.allocation not in safe for disk in job.disks):
                names.append(key_text(job.key))
        if names:
            return [f"Check the sticky disks of {listed(names, 10)}: unsaved data is deleted."]
        return []

    def _follow_ups(self) -> list[str]:
        copies = [f"`{disk.source}.keep` on {disk.node}" for disk in self._saved_disks]
        if not copies:
            return []
        places = f"The saved sticky disks stay in `$DATA_DIR/alloc` until you delete them: {listed(copies, 10)}."
        return [f"{places} First check each application's data, and read {DELETE_THE_COPIES}"]

    @contextmanager
    def _reopened(self, options: dict[str, Any], *, rollback: bool = False) -> Iterator[RestoreSession]:
        assert self.journal is not None
        with (
            reopen(self.client, self.journal, cast("RestoreOptions", options), rollback=rollback) as run,
            session_of(run, self._wanted_source(), self._wanted) as session,
        ):
            if not session.is_rollback:  # An interrupted upload repeats the check of the sticky disks.
                run.accepts = self._accept
            yield session

    @contextmanager
    def _continuing(self, **options: Any) -> Iterator[RestoreSession]:
        """Open the restore for a step after the upload. Fail if the cluster does not have the expected state now."""
        if self._may_be_restored_again():
            self.check_again()
        self._require_state()
        with self._reopened(self.options(self.timeout) | options) as session:
            journal = session.run.journal
            known = len(journal.entries)
            try:
                with procedure.after_upload(session):
                    yield session
            finally:
                if journal.entries[-1].step != JournalStep.END:
                    journal.repeat_end()
                self.outcome = replace(self.outcome, head=journal.head)
                self._note_writes(journal.entries[known:])
                self._note_copies(journal.entries)

    def _may_be_restored_again(self) -> bool:
        """Whether the index of a table has changed in a way that no write explains. Only a download can tell more."""
        earlier = self._table_indexes
        self._table_indexes = table_indexes(self.client)
        restored_at = self._index_before
        for table, index in self._table_indexes.items():
            if index != earlier.get(table, index) and index <= max(earlier[table], restored_at):
                return True
        return False

    @property
    def _plan(self) -> Plan:
        """The plan in the journal."""
        assert self.journal is not None
        return Plan.from_json(begin_entry(self.journal).details["plan"])

    @property
    def _index_before(self) -> int:
        """The highest Raft index that the plan knows. The upload has a higher one."""
        plan = self._plan
        return max(int(state["index"] or 0) for state in (plan.live, plan.archive))

    @property
    def _findings(self) -> Sequence[Finding]:
        return self.outcome.report.finding_list if self.outcome.report else ()

    def _require_state(self) -> None:
        if self.outcome.workloads is None or not (self.outcome.state_ok or self._only_lacks_keystore()):
            advice = f'Run the cells again from the step "{REPLACE}".'
            self.fail(self.outcome.message, advice, self.findings("Findings", self._findings))

    def switch_token(self) -> None:
        """Use the token of the restored state from now on, if the cluster accepts it."""
        if self._successor is not None and (client := self.management_client([self._successor.secret])):
            self.client = client
            self._secret = self._successor.secret

    def _note_replacement(self) -> str:
        """Set the open tasks that follow from the upload, and return its outcome for the summary."""
        raise NotImplementedError

    def judge_state(self, text: str, *details: Detail, warn: object = False) -> Verdict:
        """Return the verdict on the state after an upload."""
        outcome = self.outcome
        self.switch_token()
        self._table_indexes = table_indexes(self.client)
        wanted_id = self._wanted.meta.cluster_id
        if wanted_id not in (None, self.cluster_id) and outcome.state_ok:
            self.cluster_id = wanted_id or ""
            text += f" Its ID is now {self.cluster_id[:CONFIRMATION_LENGTH]}."
        table = self.findings("Findings", (f for f in self._findings if not f.check.startswith(_LATER_CHECKS)))
        files = f"The journal is `{outcome.journal}`. The state from before the restore is `{outcome.safety}`."
        if not self.practice:
            files += f" The SHA-256 of the journal's last line is {outcome.head}."
        if self._only_lacks_keystore():
            return self.not_tried(f"{text} But its variables were not read: set `keystore` to decrypt them.", files)
        if not outcome.state_ok or outcome.report is None:
            advice = "See the findings. To restore once more, set `work` to a new directory."
            self.fail(outcome.message, advice, table, files)
        problems = replace(table, rows=[row for row in table.rows if row[1] != "check.index"])
        summary = self._note_replacement()
        if command := self._token_command():
            details = (
                *details,
                "Your token is not in the restored state. In a terminal, set one that is:",
                Code(command),
            )
        return self.ok(
            text, *details, table, files, warn=warn or problems.rows, outcome=summary, todo=tasks_of(problems)
        )

    def _only_lacks_keystore(self) -> bool:
        """Whether the state is correct, except that a practice cluster has none of the keys that real servers have."""
        errors = {f.check for f in self._findings if f.severity == "error" and not f.check.startswith("check.job-")}
        return self.practice and self.keystore is None and errors == {"check.variable"}

    def _require_confirmation_again(self, change: str) -> None:
        """Require a confirmation. The cluster IDs from before and after the restore are both accepted."""
        plan = self._plan
        ids = self.cluster_id, plan.live["cluster_id"] or plan.id, plan.archive["cluster_id"] or self.cluster_id
        self.require_confirmation(change, *ids)
