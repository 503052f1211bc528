"""The shared parts of restore-cluster and undo-restore: the journal, the tokens, and the steps after the upload.

`restore/procedure.py` does the work of each step. This module asks for confirmations, and words the verdicts.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from functools import cached_property, partial
from pathlib import Path
from typing import Any, NoReturn, cast

from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.model import acl
from snapkit._internal.parameters import as_list, expand_home
from snapkit._internal.procedures import RESTART_AGENT
from snapkit.archive import Source, age_encryption
from snapkit.checks import verify
from snapkit.client.cluster_errors import ServerError
from snapkit.client.polling import poll
from snapkit.client.typed_reads import parse_response
from snapkit.client.upload_result import origin_of, raft_index, table_indexes
from snapkit.errors import SnapshotError, as_sentence
from snapkit.findings import CLIENT_ASLEEP, JOB_DATA, Finding, Report
from snapkit.restore import procedure
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.job_findings import JOB_CHECKS
from snapkit.restore.clients.running_jobs import Allocation
from snapkit.restore.clients.unreachable import CLIENT_UNREACHABLE
from snapkit.restore.dialog import NotebookDialog
from snapkit.restore.journal import JournalEntry, moved_with, newest_restore, read
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS, CLIENT_DOES_NOT_CONNECT, STOPS_NEWER_TASKS
from snapkit.restore.options import TIMEOUT, RestoreOptions
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.planning.impact import Effect
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH, ConfirmationError, Plan
from snapkit.restore.planning.same_cluster import require_cluster_of_journal
from snapkit.restore.state import client_status, raised_index
from snapkit.restore.state.after_restore import ready_nodes
from snapkit.restore.state.check_result import CheckResult
from snapkit.restore.state.client_status import probe_findings
from snapkit.restore.state.opening import reopen, session_of
from snapkit.restore.state.session import RestoreSession
from snapkit.restore.sticky.saved_data import restart_warning, waiting_for_data
from snapkit.runbooks.job_report import JobReport
from snapkit.runbooks.live_servers import health_reports
from snapkit.runbooks.live_tokens import OWN_TOKEN_PATH
from snapkit.runbooks.plan_details import outcome_details
from snapkit.runbooks.runbook import Runbook, step
from snapkit.runbooks.tokens import Token, management_tokens
from snapkit.runbooks.verdict import Detail, Table, Verdict, numbered
from snapkit.snapshot import Snapshot, open_snapshot

REPLACE = "Replace the state"  # the title of the step that the steps here follow
AFTER_REPLACE = ("Wait for the clients", "Restart jobs", "Compare the servers")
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
FOLLOW_THE_LIST = "Follow the steps below, in their order."
ServerRow = tuple[str, int, bool]  # the name, the Raft index, and whether the server is healthy
_SERVER_CHECKS = ("check.server-differs", "check.server-unread")
#: Later steps report these.
_LATER_CHECKS = (
    *("check.job-", "check.node-", "check.server-", "check.evals-pending"),
    *("check.client-", "check.restart-clients", "check.index-not-raised"),
    *("check.consul-not-read", "check.address-kept"),
)


def newest_journal(directories: Iterable[Path]) -> Path | None:
    """Return the journal that was written last in these directories."""
    journals = [path for directory in directories for path in directory.glob("restore*.jsonl")]
    return max(journals, key=lambda path: path.stat().st_mtime_ns, default=None)


def begin_entry(journal: Path) -> JournalEntry:
    """Return the first line of the newest restore in a journal."""
    entries = newest_restore(read(journal))
    if not entries or not {"address", "archive", "source", "safety", "plan"} <= entries[0].details.keys():
        raise SnapshotError("The file is not the journal of a restore.", str(journal), "Specify another file.")
    return entries[0]


def effects_table(effects: Iterable[Effect], title: str = "Objects that change", *, collapsed: bool = False) -> Table:
    """Return the objects that a restore changes, beginning with those that it removes."""
    ordered = sorted(effects, key=lambda effect: effect.happens != "goes away")
    rows = [(effect.happens, effect.table, key_text(effect.key) + effect.label, effect.text) for effect in ordered]
    return Table(title, ("Change", "Table", "Object", "Fields"), rows, collapsed)


def deleted_objects(effects: Iterable[Effect]) -> list[str]:
    """Return the names of the objects that a restore deletes."""
    return [f"{effect.table} {key_text(effect.key)}" for effect in effects if effect.happens == "goes away"]


def _tasks_of(findings: Table) -> list[str]:
    """Return the rows of a table of findings as tasks for the summary."""
    return [f"{message} {advice}".strip() for _, _, message, advice in findings.rows]


class RestoreSteps(Runbook):
    """A runbook that replaces the whole state of a cluster."""

    journal: Path | None = None  #: The journal of the restore, once there is one
    outcome: Outcome  #: The result of the latest check
    _successor: Token | None = None  # works after the replacement, if the operator's token does not
    _table_indexes: Mapping[str, int] = {}  # as last seen while the cluster had the expected state
    _checked: CheckResult  # what the steps after the upload have found so far
    _allows_changes = False
    _may_put_back = False  # whether this run has uploaded, and has not yet listed the disks to put back
    _awaits_data = False  # whether this run has uploaded the backup to new servers, and has not yet listed the steps
    _restart: Sequence[str] = ()  # the parameter `restart`, if it is known before its step

    def open_wanted(self) -> Snapshot:
        """Open the state that the cluster should have afterwards."""
        raise NotImplementedError

    def _wanted_source(self) -> Source:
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
        own_secret = parse_response(self.client, OWN_TOKEN_PATH, own_token, acl.Token).SecretID
        tokens = {token.secret: token for token in management_tokens(self._wanted, self.now)}
        if self.practice or not own_secret or not tokens or own_secret in tokens:
            return ""
        given = [tokens[secret] for secret in super().known_tokens() if secret in tokens]
        self._successor = given[0] if given else next(iter(tokens.values()))
        return (
            f"Your token will stop working, because the restored state lacks it. The runbook then uses the token "
            f"{self._successor} of that state. To get one for yourself, use the runbook lost-token."
        )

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

    def _note_writes(self, entries: Iterable[JournalEntry]) -> None:
        for entry in entries:
            if entry.event == "done" and entry.step in _WRITES:
                self._wrote(_WRITES[entry.step], at=datetime.fromisoformat(entry.time))

    @contextmanager
    def _reopened(self, options: dict[str, Any], *, rollback: bool = False) -> Iterator[RestoreSession]:
        assert self.journal is not None
        with (
            reopen(self.client, self.journal, cast("RestoreOptions", options), rollback=rollback) as run,
            session_of(run, self._wanted_source(), self._wanted) as session,
        ):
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
        if self._successor is not None:
            self.client = self.management_client([self._successor.secret]) or self.client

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
        return self.ok(
            text, *details, table, files, warn=warn or problems.rows, outcome=summary, todo=_tasks_of(problems)
        )

    def _only_lacks_keystore(self) -> bool:
        """Whether the state is correct, except that a practice cluster has none of the keys that real servers have."""
        errors = {f.check for f in self._findings if f.severity == "error" and not f.check.startswith("check.job-")}
        return self.practice and self.keystore is None and errors == {"check.variable"}

    def _require_confirmation_again(self, change: str, *, prompt: bool = False) -> None:
        """Require a confirmation. The cluster IDs from before and after the restore are both accepted."""
        plan = self._plan
        ids = self.cluster_id, plan.live["cluster_id"] or plan.id, plan.archive["cluster_id"] or self.cluster_id
        self.require_confirmation(change, *ids, prompt=prompt)

    @step("Wait for the clients", after=REPLACE, writes=True)
    def wait_for_clients(self) -> Verdict:
        """Wait for the clients of the restored state, and check with a probe job that each one accepts allocations."""
        if self.practice:
            return self.not_tried("A served snapshot has no clients that could connect.")
        with self._continuing(allow_changes=self._allows_changes) as session:
            was_raised = raised_index.about_raise(session.run.journal)
            procedure.wait_for_restarts(session)
            confirm = partial(self._confirm_raise, session)
            self._checked = procedure.wake_clients(session, self._checked, confirm, self.timeout)
            if self._checked.repair is not None:  # Its steps are out of date.
                self._checked = procedure.check_goal(session, replace(self._checked, repair=None))
            if session.has_new_servers and client_status.ignoring(self._checked.probes or ()):
                self._repair_before_restart(session)
            self.outcome = procedure.finish(session, self._checked)
            has_disabled_clients = bool(client_status.silent_on_servers(session, self._checked))
            note = raised_index.about_raise(session.run.journal)
        if note != was_raised:
            self._table_indexes = {}  # the second restore has reset them
            self._awaits_data = False  # Whoever raises the index wants the jobs back in one run.
        self._require_state()
        if has_disabled_clients:
            self._awaits_data = False
            self._pause("The clients on the servers do not respond.", FOLLOW_THE_LIST, *outcome_details(self.outcome))
        return self._clients_verdict(note)

    def _repair_before_restart(self, session: RestoreSession) -> None:
        """Repair the jobs that may run twice, so that each node gets its system jobs back with its restart."""
        # The confirmation of the restore has included this, if it was given in this run.
        confirm = None if self._awaits_data else partial(self._confirm_repair, session)
        repaired = procedure.repair_jobs(session, self._checked, confirm=confirm)
        self._checked = procedure.check_goal(session, repaired)
        self._awaits_data = False

    def _confirm_raise(self, session: RestoreSession, ignoring: Sequence[Probed]) -> bool:
        """Return whether to raise the Raft index for clients that ignore the scheduler."""
        return False

    def _clients_verdict(self, note: str) -> Verdict:
        probes = self._checked.probes
        if probes is None:
            self.fail("The probe failed.", "Run this cell again.", self.findings("Findings", self._findings))
        expected = ready_nodes(self._wanted)
        text = f"{note} {_count_clients(probes, expected)}".strip()
        asleep = self._findings_of(CLIENT_ASLEEP)
        others = [*self._findings_of(CLIENT_UNREACHABLE), *self._vanished(probes)]
        findings = self.findings("Findings", [*probe_findings(probes), *asleep, *others])
        details = clients_table(probes), findings

        if ignoring := client_status.ignoring(probes):
            self._fail_for_ignoring(ignoring)
        if any(not probe.responds and probe.status in ("ready", "initializing") for probe in probes):
            advice = (
                f"See {CLIENT_DOES_NOT_CONNECT}. Then run this cell again. You can run the next cells in the meantime."
            )
            self.fail(text, advice, *details)
        if any(finding.severity == "error" for finding in asleep):
            restart = numbered(RESTART_AGENT.instructions({"nodes": "each of these clients"}))
            advice = f"A restart of its agent {STOPS_NEWER_TASKS}. Afterwards, run this cell again."
            self._pause(f"{text} {asleep[0].message}", advice, *restart, *details)

        if not_probed := [probe.name for probe in probes if probe.result == "not probed"]:
            text += f" Not probed: {listed(not_probed, 10)}."
        todo = _tasks_of(findings)
        missing = expected - {probe.node for probe in probes if probe.responds}
        if missing and not todo:
            todo.append(f"Check the {counted(len(missing), 'client')} that did not respond.")
        return self.ok(text, *self._remaining_steps(), *details, warn=todo, outcome=text, todo=todo)

    def _remaining_steps(self) -> list[Detail]:
        """Return the outcome if it has steps. Stop once for disks to put back, unless the run is unattended."""
        steps = list(outcome_details(self.outcome)) if self.outcome.next_steps else []
        has_disks = any(step.kind in ("unpack", "put data back") and step.command for step in self.outcome.next_steps)
        if has_disks and self._may_put_back and self._confirm == "":
            self._may_put_back = self._awaits_data = False
            message = "Saved sticky data has to be put back before its jobs are restarted."
            self._pause(message, "Put it back as shown below. Then run this cell again.", *steps)
        return steps

    def _findings_of(self, check: str) -> list[Finding]:
        return [finding for finding in self._findings if finding.check == check]

    def _vanished(self, probes: Iterable[Probed]) -> list[Finding]:
        """Return the findings about missing clients, without those that have registered again since."""
        back = {f"node {probe.node}" for probe in probes}
        return [finding for finding in self._findings_of("check.node-vanished") if finding.place not in back]

    def _fail_for_ignoring(self, ignoring: Sequence[Probed]) -> NoReturn:
        problem = self._about_ignoring(ignoring)
        for finding in self._findings_of(client_status.NOT_RAISED):
            problem += f" The index was not raised. {as_sentence(finding.message)} {as_sentence(finding.advice)}"
        self._pause(problem, FOLLOW_THE_LIST, *outcome_details(self.outcome))

    def _about_ignoring(self, ignoring: Iterable[Probed]) -> str:
        problem = f"These clients respond, but ignore the scheduler: {listed([probe.name for probe in ignoring], 10)}."
        if self._plan.has_new_servers:
            problem += " They have seen a higher Raft index than the new servers have."
        return problem

    @step("Restart jobs", after=REPLACE, writes=True)
    def restart_jobs(self, restart: str | Sequence[str] = ()) -> Verdict:
        """Restart service and system jobs whose processes no longer exist, and wait for them to run at their counts.

        Addresses without a process are deleted from Nomad's service discovery. What snapkit can't repair safely fails
        the step, with the operator's steps in their order. The next call checks them.

        Args:
            restart: More jobs to restart if they may not be running, such as batch jobs: `NAMESPACE/JOB`.
        """
        named = as_list(restart)
        self._require_known_jobs(named)
        with self._continuing() as session:
            procedure.wait_for_restarts(session)
            if not self.practice and client_status.need_restart(self._checked):
                # What may be restarted depends on the clients, whose agents may have been restarted since.
                self._checked = procedure.wake_clients(session, self._checked, lambda _: False)
            awaits_data = self._awaits_data and not self.practice
            repaired = procedure.repair_jobs(
                session, self._checked, named, partial(self._confirm_repair, session), awaits_data=awaits_data
            )
            self._awaits_data = False
            self._checked = procedure.check_goal(session, repaired)
            self.outcome = procedure.finish(session, self._checked)
        assert self._checked.workloads is not None
        assert self._checked.repair is not None
        report = JobReport(self._checked.workloads, self._checked.repair)
        findings = self.findings("Findings", (f for f in self._findings if f.check in JOB_CHECKS))
        details = [*outcome_details(self.outcome), report.table, replace(findings, collapsed=True)]
        lacking_data = [finding.message for finding in self._findings_of(JOB_DATA) if finding.severity == "error"]
        if problem := " ".join([report.problem, *lacking_data]).strip():
            steps = self.outcome.next_steps
            advice = FOLLOW_THE_LIST if steps else "See the findings. Then run this cell again."
            advice += " You can run the next cells in the meantime."
            stop = self._pause if steps else self.fail
            stop(f"{report.workloads.summary} {problem}", advice, *details)
        return self.ok(
            report.text,
            *details,
            warn=findings.rows,
            outcome=report.workloads.summary,
            todo=_tasks_of(findings),
        )

    def _confirm_repair(
        self, session: RestoreSession, allocations: Sequence[Allocation], addresses: Sequence[object]
    ) -> None:
        deletion = f"deletes {counted(len(addresses), 'service registration')} without a process"
        if allocations:
            jobs = listed(sorted({key_text(allocation.job) for allocation in allocations}), 20)
            change = f"This restarts {jobs}{f', and {deletion}' if addresses else ''}."
            effects = "It deletes the logs of their old allocations, and may make their nodes ineligible for a moment."
            to_keep = "To keep a job stopped, stop it in Nomad first."
            assert self._checked.workloads is not None
            waiting = waiting_for_data(session, self._checked.workloads)
            warning = restart_warning(waiting.intersection(allocation.job for allocation in allocations))
            self._require_confirmation_again(f"{change} {effects} {to_keep} {warning}".strip())
        else:
            self._require_confirmation_again(f"This {deletion}.")
        if session.dialog.was_prompted and not session.is_already_applied():
            message = "Since the prompt, the state was replaced or has become unreadable, so this change was not made."
            raise ConfirmationError(message, "", f'Run the cells again from the step "{REPLACE}".')

    @step("Compare the servers", after=REPLACE)
    def compare_servers(self, servers: str | Sequence[str] = ()) -> Verdict:
        """Check that every server has the restored state, and not only the leader.

        Args:
            servers: The HTTP addresses of the servers. For other followers, only the Raft index is compared.
        """
        if self.practice:
            return self.not_tried("A served snapshot is a single server.")
        index, rows = self._wait_for_followers()
        table = Table("Servers", ("Server", "Raft index", "Healthy"), rows)
        if behind := _behind(rows, index):
            message = f"These servers are unhealthy, or have not reached index {index}: {', '.join(behind)}."
            self.fail(message, "Check their logs, and run this cell again.", table)
        findings = self._compare_states(as_list(servers))
        if failures := [finding for finding in findings if finding.check in _SERVER_CHECKS]:
            self.fail(failures[0].located, failures[0].advice, self.findings("Findings", failures))
        if not_compared := [finding.message for finding in findings if finding.check == "check.server-not-compared"]:
            text = f"The leader has the restored state, and all {len(rows)} servers have reached its Raft index."
            advice = "To compare their states too, set `servers` to their HTTP addresses, which Nomad does not report."
            return self.ok(text, f"{not_compared[0]} {advice}", table, warn=True, outcome=text)
        return self.ok(f"{len(rows)} of {counted(len(rows), 'server')} compared: each has the restored state.", table)

    def _compare_states(self, servers: Sequence[str]) -> list[Finding]:
        """Download the state of each of these servers once. They have all caught up, so there is no need to poll."""
        with self._continuing(servers=servers, timeout=0) as session:
            return procedure.compare_servers(session)

    def _wait_for_followers(self) -> tuple[int, list[ServerRow]]:
        """Return the leader's Raft index, and the name, index and health of each server once it has caught up."""
        # Autopilot's indexes are a few seconds old, and may be from before the upload.
        index = max(raft_index(self.client), self._index_before + 1, *table_indexes(self.client).values())
        rows = [("all", 0, False)]

        def behind() -> list[str]:
            if servers := health_reports(self.client):
                rows[:] = sorted((server.Name, server.LastIndex, server.Healthy) for server in servers)
            return _behind(rows, index)

        poll(behind, self.timeout)
        return index, rows

    def save_new_backup(self, save_to: str, encrypt_to: Sequence[str]) -> Verdict:
        """Save the current state, and verify the file."""
        target = expand_home(save_to) if save_to else ""
        if self.practice or not target:
            target = str(self.new_file("after-restore.snap" + (age_encryption.SUFFIX if encrypt_to else "")))
        elif not target.lower().endswith((".snap", age_encryption.SUFFIX)):
            target = f"{target.rstrip('/')}/"
        saved = self.client.save(target, encrypt_to=encrypt_to)
        try:
            report = self._verify_new_backup(saved.path)
        except (age_encryption.IdentityMissingError, age_encryption.WrongIdentityError):
            return self.ok(
                f"Saved `{saved.path}`. Only its checksums were verified, because its age identity is missing.",
                warn=True,
            )
        relevant = (f for f in report.finding_list if f.severity == "error" or f.check == "refs.variable-key")
        table = self.findings("Findings", relevant)
        if not report.ok:
            self.fail(f"The new backup {saved.path} does not pass verification.", "Run this cell again.", table)
        key_findings = [finding for finding in report.finding_list if finding.check == "refs.variable-key"]
        todo = ["Check that your backup job runs, and restart programs that watch the cluster, such as proxies."]
        todo += dict.fromkeys(finding.advice for finding in key_findings)
        text = f"Saved {'and encrypted ' if encrypt_to else ''}`{saved.path}`. It passes verification."
        return self.ok(text, table, warn=key_findings, outcome=f"The new backup is `{saved.path}`.", todo=todo)

    def _verify_new_backup(self, path: str) -> Report:
        """Verify a backup of the cluster, and fail if it does not descend from the restored state."""
        origins = []

        def identify(saved: Snapshot) -> None:
            with saved:
                origins.append(origin_of(saved, {"sent": self._wanted}, self._index_before))

        target = None if self.practice else self.release or None
        report = verify(path, target=target, identity=self.identity, on_snapshot=identify)
        if "other" in origins:
            check = CHECKS["check.other-restore"]
            self.fail(f"{check.title} The new backup {path} has that state.", check.advice)
        return report


def _count_clients(probes: Sequence[Probed], expected: Collection[str]) -> str:
    """Say how many of the expected clients responded, and how many of all accepted the probe."""
    text = "The restored state has no clients."
    if expected:
        responding = sum(probe.responds and probe.node in expected for probe in probes)
        text = f"{responding:,} of {counted(len(expected), 'client')} responded."
    if probes:
        accepting = sum(probe.result == "accepts" for probe in probes)
        text += f" {accepting:,} of {len(probes):,} accepted the probe job."
    return text


def clients_table(results: Iterable[Probed]) -> Table:
    rows = [(probe.name, probe.node, probe.result, probe.reason) for probe in results if probe.result != "accepts"]
    return Table("Clients that did not accept the probe job", ("Client", "ID", "Result", "Reason"), rows)


def _behind(rows: Iterable[ServerRow], index: int) -> list[str]:
    return [name for name, last_index, is_healthy in rows if last_index < index or not is_healthy]
