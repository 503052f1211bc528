"""The steps of restore-cluster and undo-restore that wake the clients, and restart the jobs."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import NoReturn

from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.model.statuses import CONNECTED_NODE
from snapkit._internal.parameters import as_list
from snapkit._internal.procedures import RESTART_AGENT
from snapkit.errors import as_sentence
from snapkit.findings import CLIENT_ASLEEP, JOB_DATA, Finding
from snapkit.restore import procedure
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.job_findings import JOB_CHECKS, STILL_RESERVED
from snapkit.restore.clients.running_jobs import Allocation
from snapkit.restore.clients.unreachable import CLIENT_UNREACHABLE
from snapkit.restore.messages import CLIENT_DOES_NOT_CONNECT, STOPS_NEWER_TASKS
from snapkit.restore.planning.plan import ConfirmationError
from snapkit.restore.state import client_status, raised_index
from snapkit.restore.state.after_restore import ready_nodes
from snapkit.restore.state.client_status import probe_findings
from snapkit.restore.state.session import RestoreSession
from snapkit.restore.sticky.saved_data import restart_warning, waiting_for_data
from snapkit.runbooks.job_report import JobReport
from snapkit.runbooks.plan_details import outcome_details
from snapkit.runbooks.runbook import step
from snapkit.runbooks.upload_step import REPLACE, UploadStep, tasks_of
from snapkit.runbooks.verdict import Code, Detail, Table, Verdict, numbered

FOLLOW_THE_LIST = "Follow the steps below, in their order."


class RepairSteps(UploadStep):
    """The part of `RestoreSteps` that gets the jobs running after the upload."""

    _can_wait: Sequence[str] = ()  # the tasks from the last repair that don't keep the incident open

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
            without_restart = self._without_restart(session)
        if note != was_raised:
            self._table_indexes = {}  # the second restore has reset them
            self._awaits_data = False  # Whoever raises the index wants the jobs back in one run.
        self._require_state()
        if has_disabled_clients:
            self._awaits_data = False
            self._pause("The clients on the servers do not respond.", FOLLOW_THE_LIST, *self._outcome_details())
        return self._clients_verdict(note, without_restart)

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

    def _without_restart(self, session: RestoreSession) -> str:
        """Return a paragraph for an operator who can't restart the clients that ignore the scheduler, or ""."""
        return ""

    def _clients_verdict(self, note: str, without_restart: str) -> Verdict:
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
            self._fail_for_ignoring(ignoring, without_restart)
        if any(not probe.responds and probe.status in CONNECTED_NODE for probe in probes):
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
        todo = tasks_of(findings)
        missing = expected - {probe.node for probe in probes if probe.responds}
        if missing and not todo:
            todo.append(f"Check the {counted(len(missing), 'client')} that did not respond.")
        return self.ok(text, *self._remaining_steps(), *details, warn=todo, outcome=text, todo=todo)

    def _remaining_steps(self) -> list[Detail]:
        """Return the outcome if it has steps. Stop once for disks to put back, unless the run is unattended."""
        steps = self._outcome_details() if self.outcome.next_steps else []
        has_disks = any(step.kind in ("unpack", "put data back") and step.command for step in self.outcome.next_steps)
        if has_disks and self._may_put_back and self._confirm == "":
            self._may_put_back = self._awaits_data = False
            message = "Saved sticky data has to be put back before its jobs are restarted."
            self._pause(message, "Put it back as shown below. Then run this cell again.", *steps)
        return steps

    def _outcome_details(self) -> list[Detail]:
        """Return the outcome. If the operator's token no longer works, each command for the terminal sets another."""
        details = list(outcome_details(self.outcome))
        set_token = self._token_command()
        if not set_token:
            return details
        on_nodes = {each.command for each in self.outcome.next_steps if each.node}
        with_token: list[Detail] = []
        for detail in details:
            # A block of several lines has the long commands, some of which are for the nodes.
            if isinstance(detail, Code) and detail.text not in on_nodes and "\n" not in detail.text:
                with_token.append(Code.chain(set_token, detail.text))
            else:
                with_token.append(detail)
        if with_token != details:
            with_token.append("Your token is not in the restored state, so each command first sets one that is.")
        return with_token

    def _findings_of(self, check: str) -> list[Finding]:
        return [finding for finding in self._findings if finding.check == check]

    def _vanished(self, probes: Iterable[Probed]) -> list[Finding]:
        """Return the findings about missing clients, without those that have registered again since."""
        back = {f"node {probe.node}" for probe in probes}
        return [finding for finding in self._findings_of("check.node-vanished") if finding.place not in back]

    def _fail_for_ignoring(self, ignoring: Sequence[Probed], without_restart: str) -> NoReturn:
        problem = self._about_ignoring(ignoring)
        for finding in self._findings_of(client_status.NOT_RAISED):
            problem += f" The index was not raised. {as_sentence(finding.message)} {as_sentence(finding.advice)}"
        self._pause(problem, FOLLOW_THE_LIST, *self._outcome_details(), without_restart)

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
        self._can_wait = tasks_of(self.findings("Findings", self._findings_of(STILL_RESERVED)))
        details = [*self._outcome_details(), report.table, replace(findings, collapsed=True)]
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
            todo=[task for task in tasks_of(findings) if task not in self._can_wait],
        )

    def _follow_ups(self) -> list[str]:
        return [*self._can_wait, *super()._follow_ups()]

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
