"""The shared parts of restore-cluster and undo-restore: the journal, the tokens, and the steps after the upload."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from snapkit.archive import age
from snapkit.checks import verify
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.result import PAUSE
from snapkit.errors import SnapshotError
from snapkit.parameters import as_list
from snapkit.report.text import counted, key_text, listed
from snapkit.restore.after_restore import wait_for_connections
from snapkit.restore.impact import Effect
from snapkit.restore.journal import JournalEntry, newest_restore, read
from snapkit.restore.options import TIMEOUT
from snapkit.restore.plan import CONFIRMATION_LENGTH
from snapkit.restore.restore import Outcome, resume
from snapkit.restore.workloads import LONG_RUNNING_TYPES, JobKey, Workloads, running_jobs
from snapkit.runbooks.runbook import Runbook, step
from snapkit.runbooks.tokens import Token, management_tokens
from snapkit.runbooks.verdict import Detail, Table, Verdict
from snapkit.snapshot import Snapshot, open_snapshot

REPLACE = "Replace the state"  # the title of the step that the steps here follow
_SERVER_CHECKS = ("check.server-differs", "check.server-unread", "check.other-restore", "check.unreadable")
_LATER_CHECKS = ("check.job-", "check.node-", "check.server-", "check.evals-pending")  # later steps report these


def newest_journal(directories: Iterable[Path]) -> Path | None:
    """Return the journal that was written last in these directories."""
    journals = [path for directory in directories for path in directory.glob("restore*.jsonl")]
    return max(journals, key=lambda path: path.stat().st_mtime_ns, default=None)


def begin_entry(journal: Path) -> JournalEntry:
    """Return the first line of the newest restore in a journal."""
    entries = newest_restore(read(journal))
    if not entries or not {"address", "archive", "source", "safety", "plan"} <= entries[0].about.keys():
        raise SnapshotError("The file is not the journal of a restore.", str(journal), "Specify another file.")
    return entries[0]


def effects_table(effects: Iterable[Effect], title: str = "Objects that change") -> Table:
    """Return the objects that a restore changes, beginning with those that it removes."""
    ordered = sorted(effects, key=lambda effect: effect.happens != "goes away")
    rows = [(effect.happens, effect.table, key_text(effect.key) + effect.label, effect.text) for effect in ordered]
    return Table(title, ("Change", "Table", "Object", "Fields"), rows)


class Replacing(Runbook):
    """A runbook that replaces the whole state of a cluster."""

    journal: Path | None = None  #: The journal of the restore, once there is one
    outcome: Outcome  #: The result of the latest check
    _successor: Token | None = None  # works after the replacement, if the operator's token does not

    def open_wanted(self) -> Snapshot:
        """Open the state that the cluster should have afterwards."""
        raise NotImplementedError

    def find_journal(self) -> Path | None:
        """Return the journal of an earlier restore that this run continues."""
        raise NotImplementedError

    def known_tokens(self) -> Iterator[str]:
        """Yield the secrets to try. After a restore into this address, only tokens from its two states work."""
        yield from super().known_tokens()
        if (journal := self.find_journal()) is None:
            return
        details = begin_entry(journal).about
        if details["address"] == self.client_with("").address:
            for source in filter(None, (details["source"], details["safety"])):
                tokens = []
                with suppress(SnapshotError), open_snapshot(source, identity=self.identity) as snapshot:
                    tokens = management_tokens(snapshot, self.now)
                yield from (token.secret for token in tokens)

    def require_same_cluster(self, journal: Path) -> None:
        """Fail unless the journal belongs to these servers. A copy of a cluster has the same cluster ID."""
        details = begin_entry(journal).about
        if details["address"] == self.client.address:
            return
        saved = journal.with_name(Path(details["safety"]).name)
        with suppress(SnapshotError), open_snapshot(saved) as before, self.client.snapshot() as live:
            if {server["ID"] for server in before.meta.servers} & {server["ID"] for server in live.meta.servers}:
                return
        message = f"The journal {journal} belongs to other servers, at {details['address']}."
        self.fail(message, "Check the parameters `address` and `work`.")

    def choose_successor(self) -> str:
        """Choose a token from the restored state if it lacks the operator's. Return a paragraph about that, or ""."""
        self._successor, own_secret = None, ""
        with suppress(ServerError):  # without ACLs
            own_secret = self.client.self_token(reveal=True).get("SecretID") or ""
        with self.open_wanted() as expected:
            tokens = {token.secret: token for token in management_tokens(expected, self.now)}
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
        return options

    def check_again(self, **more: Any) -> Outcome:
        """Compare the cluster with the expected state again."""
        assert self.journal is not None
        self.outcome = resume(self.client, self.journal, **(self.options(0) | more))
        return self.outcome

    def switch_token(self) -> None:
        """Use the token of the restored state from now on, if the cluster accepts it."""
        if self._successor is not None:
            self.client = self.management_client([self._successor.secret]) or self.client

    def judge_state(self, text: str, *details: Detail, warn: object = False) -> Verdict:
        """Return the verdict on the state after an upload."""
        outcome = self.outcome
        self.switch_token()
        with self.open_wanted() as expected:
            if expected.meta.cluster_id not in (None, self.cluster_id) and outcome.state_ok:
                self.cluster_id = expected.meta.cluster_id or ""
                text += f" Its ID is now {self.cluster_id[:CONFIRMATION_LENGTH]}."
        findings = outcome.report.finding_list if outcome.report else ()
        table = self.findings("Findings", (f for f in findings if not f.check.startswith(_LATER_CHECKS)))
        files = f"The journal is `{outcome.journal}`. The state from before the restore is `{outcome.safety}`."
        if not self.practice:
            files += f" The SHA-256 of the journal's last line is {outcome.head}."
        if self._only_lacks_keystore():
            return self.not_tried(f"{text} But its variables were not read: set `keystore` to decrypt them.", files)
        if not outcome.state_ok or outcome.report is None:
            advice = "See the findings. To restore once more, set `work` to a new directory."
            self.fail(outcome.message, advice, table, files)
        return self.ok(text, *details, table, files, warn=warn or any(row[1] != "check.index" for row in table.rows))

    def _only_lacks_keystore(self) -> bool:
        """Whether the state is correct, except that a practice cluster has none of the keys that real servers have."""
        findings = self.outcome.report.finding_list if self.outcome.report else ()
        errors = {f.check for f in findings if f.severity == "error" and not f.check.startswith("check.job-")}
        return self.practice and self.keystore is None and errors == {"check.variable"}

    def _require_confirmation_again(self, change: str) -> None:
        """Require a confirmation. The cluster IDs from before and after the restore are both accepted."""
        assert self.journal is not None
        plan = begin_entry(self.journal).about["plan"]
        current_id = self.cluster_id
        self.require_confirmation(change, current_id, plan["confirmation"], plan["archive"]["cluster_id"] or current_id)

    @step("Wait for the clients", after=REPLACE)
    def wait_for_clients(self) -> Verdict:
        """Wait until each client that was ready in the restored state responds, or Nomad has marked it as down."""
        if self.practice:
            return self.not_tried("A served snapshot has no clients that could connect.")
        with self.open_wanted() as expected:
            nodes = expected.table("nodes", ["Name", "Status"])
        names = {str(node): str(name) for node, name in nodes["Name"][nodes["Status"] == "ready"].items()}
        deadline, missing = time.monotonic() + self.timeout, set(names)
        while True:
            missing = wait_for_connections(self.client, missing, min(deadline, time.monotonic() + 5))
            status = {node["ID"]: node["Status"] for node in self.client.nodes()}
            unresponsive = [node for node in missing if status.get(node) in ("ready", "initializing")]
            if not unresponsive or time.monotonic() >= deadline:
                break
        rows = sorted((names[node], node, status.get(node, "missing")) for node in missing)
        table = Table("Unresponsive clients", ("Client", "ID", "Status in Nomad"), rows)
        text = f"{len(names) - len(missing):,} of {counted(len(names), 'client')} responded."
        if unresponsive:
            advice = (
                "Check that the others are running and configured with these servers. If they are lost, Nomad moves "
                "their jobs 5 minutes after the restore. Then run this cell again. "
                "You can run the next cells in the meantime."
            )
            self.fail(text, advice, table)
        return self.ok(text if names else "The restored state has no clients.", table, warn=missing)

    @step("Restart jobs", after=REPLACE)
    def restart_jobs(self, restart: str | Sequence[str] = ()) -> Verdict:
        """Restart service and system jobs whose processes no longer exist, and wait for them to run.

        Args:
            restart: More jobs to restart if they may not be running, such as batch jobs: `NAMESPACE/JOB`.
        """
        with self.open_wanted() as snapshot:
            expected = running_jobs(snapshot)
        deadline, restarted = time.monotonic() + self.timeout, set[JobKey]()
        workloads = self._workloads()
        while True:
            uncertain = {
                name for a in workloads.allocations if a.state not in ("running", "starting") for name in a.job_names
            }
            named = [name for name in as_list(restart) if name in uncertain]
            if jobs := {allocation.job for allocation in workloads.to_restart(named)} - restarted:
                self._require_confirmation_again(f"This restarts {listed(sorted(map(key_text, jobs)), 20)}.")
                workloads = self._workloads(restart_lost=named or True)
                restarted |= jobs
            # A client that has just reconnected may not have reported its failed tasks yet.
            unsettled = [job for job in expected if workloads.jobs.get(job) in ("starting", "unknown")]
            unsettled += {allocation.job for allocation in workloads.to_restart()} - restarted
            if not unsettled or time.monotonic() >= deadline:
                return self._jobs_verdict(workloads, expected, restarted)
            time.sleep(min(5, max(deadline - time.monotonic(), 0)))
            workloads = self._workloads()

    def _workloads(self, **options: Any) -> Workloads:
        outcome = self.check_again(**options)
        if outcome.workloads is None or not (outcome.state_ok or self._only_lacks_keystore()):
            self.fail(
                outcome.message, "", self.findings("Findings", outcome.report.finding_list if outcome.report else ())
            )
        return outcome.workloads

    def _jobs_verdict(self, workloads: Workloads, expected: set[JobKey], restarted: set[JobKey]) -> Verdict:
        assert self.outcome.report is not None
        batch = {
            allocation.job for allocation in workloads.allocations if allocation.job_type not in LONG_RUNNING_TYPES
        }
        rows, down, uncertain = [], [], []
        for job, state in sorted(workloads.jobs.items()):
            note = "restarted" if job in restarted else ""
            if state == "starting" and job not in expected:
                note = "it did not run in the restored state either"
            elif state != "running" and job in batch:
                uncertain.append(job)
            elif state != "running":
                down.append(key_text(job))
            rows.append((key_text(job), "not running" if state == "starting" else state, note))
        table = Table("Jobs", ("Job", "State", "Note"), rows)
        findings = self.findings("Findings", (f for f in self.outcome.report.finding_list if ".job-" in f.check))
        if down:
            advice = "See the findings. Then run this cell again. You can run the next cells in the meantime."
            self.fail(
                f"{workloads.summary} These jobs are not confirmed as running: {listed(down, 10)}.",
                advice,
                table,
                findings,
            )
        return self.ok(f"{workloads.summary} Restarted: {len(restarted)}.", table, findings, warn=uncertain)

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
        if behind := [name for name, last, healthy in rows if last < index or not healthy]:
            advice = "Check their logs, and run this cell again."
            self.fail(
                f"These servers are unhealthy, or have not reached index {index}: {', '.join(behind)}.", advice, table
            )
        report = self.check_again(servers=as_list(servers), timeout=min(self.timeout, TIMEOUT)).report
        findings = report.finding_list if report else ()
        if failures := [finding for finding in findings if finding.check in _SERVER_CHECKS]:
            self.fail(failures[0].located, failures[0].advice, self.findings("Findings", failures))
        if not_compared := [finding.message for finding in findings if finding.check == "check.server-not-compared"]:
            text = f"The leader has the restored state, and all {len(rows)} servers have reached its Raft index."
            advice = "To compare their states too, set `servers` to their HTTP addresses, which Nomad does not report."
            return self.ok(text, f"{not_compared[0]} {advice}", table, warn=True)
        return self.ok(f"{len(rows)} of {counted(len(rows), 'server')} compared: each has the restored state.", table)

    def _wait_for_followers(self) -> tuple[int, list[tuple[str, int, bool]]]:
        """Return the leader's Raft index, and the name, index and health of each server once it has caught up."""
        with self.client.snapshot() as live:
            index = live.meta.index or 0
        deadline = time.monotonic() + self.timeout
        while True:
            rows = []
            with suppress(ClusterError):  # Nomad returns 429 while a server is unhealthy
                health = self.client._request("GET", "/v1/operator/autopilot/health", {}, accept=(429,)).value
                rows = sorted((str(s["Name"]), int(s["LastIndex"]), bool(s["Healthy"])) for s in health["Servers"])
            if rows and all(last >= index and healthy for _, last, healthy in rows):
                return index, rows
            if time.monotonic() >= deadline:
                return index, rows or [("all", 0, False)]
            time.sleep(PAUSE)

    def save_new_backup(self, save_to: str, encrypt_to: Sequence[str]) -> Verdict:
        """Save the current state, and verify the file."""
        target = os.path.expanduser(save_to)  # noqa: PTH111 - it can be a URL
        if self.practice or not target:
            target = str(self.new_file("after-restore.snap" + (age.SUFFIX if encrypt_to else "")))
        elif not target.lower().endswith((".snap", age.SUFFIX)):
            target = f"{target.rstrip('/')}/"
        saved = self.client.save(target, encrypt_to=encrypt_to)
        try:
            report = verify(saved.path, target=None if self.practice else self.release or None, identity=self.identity)
        except (age.IdentityMissingError, age.WrongIdentityError):
            return self.ok(
                f"Saved `{saved.path}`. Only its checksums were verified, because its age identity is missing.",
                warn=True,
            )
        relevant = (f for f in report.finding_list if f.severity == "error" or f.check == "refs.variable-key")
        table = self.findings("Findings", relevant)
        if not report.ok:
            self.fail(f"The new backup {saved.path} does not pass verification.", "Run this cell again.", table)
        lacks_keys = any(finding.check == "refs.variable-key" for finding in report.finding_list)
        keystore_advice = (
            "It lacks root keys. Keep your copy of the keystore until a new backup no longer has this warning."
        )
        text = f"Saved {'and encrypted ' if encrypt_to else ''}`{saved.path}`. It passes verification."
        return self.ok(text, keystore_advice if lacks_keys else "", table, warn=lacks_keys)
