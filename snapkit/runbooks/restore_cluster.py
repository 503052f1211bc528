"""The steps of the runbook restore-cluster."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from snapkit.archive import RereadableSource, age
from snapkit.parameters import as_flag, as_list
from snapkit.report.text import key_text, listed
from snapkit.restore.impact import effects
from snapkit.restore.journal import CHANGED_NOTHING, read, state_of
from snapkit.restore.restore import Plan, apply, plan
from snapkit.runbooks.backups import Backup
from snapkit.runbooks.practice import delete, objects_to_delete
from snapkit.runbooks.replacing import REPLACE, Replacing, begin_entry, effects_table, newest_journal
from snapkit.runbooks.runbook import step
from snapkit.runbooks.verdict import Verdict
from snapkit.snapshot import Snapshot

#: The table of objects already covers these checks.
_SAME_AS_EFFECTS = ("preflight.jobs", "preflight.variables", "preflight.namespaces", "preflight.others")
#: These checks always have findings on new servers.
_EXPECTED_IF_EMPTY = ("preflight.other-cluster", "preflight.node-ghost", "preflight.watchers", "preflight.root-keys")


class RestoreCluster(Replacing):
    """Restore a whole cluster from its newest valid backup. See `Runbook` for the parameters."""

    planned: Plan  #: The plan, after `plan()`
    _accept: Sequence[str] = ()

    def open_wanted(self) -> Snapshot:
        """Open the chosen backup."""
        return self.open_backup()

    def find_journal(self) -> Path | None:
        """Return the journal of a restore in the work directory that has begun, and was not rolled back."""
        journal = newest_journal([self.work])
        if journal is None or state_of(read(journal)) in (*CHANGED_NOTHING, "rolled back"):
            return None
        return journal

    def _current_journal(self) -> Path | None:
        """Return the same as `find_journal()`, unless the restored cluster has been lost again since."""
        journal = self.find_journal()
        if journal is None or state_of(read(journal)) != "restored":
            return journal
        restored_id = begin_entry(journal).about["plan"]["archive"]["cluster_id"]
        return journal if restored_id in (None, self.cluster_id) else None

    def candidates(self) -> list[Backup]:
        """Return the backups to choose from. A run that continues a restore keeps its backup."""
        if (journal := self._current_journal()) is not None:
            source = begin_entry(journal).about["source"]
            if same := [backup for backup in self.list_backups() if source in (backup.source, backup.location.path)]:
                return same
        return super().candidates()

    @property
    def _is_empty(self) -> bool:
        with self.client.snapshot() as live:
            return not live.records("jobs") and not live.records("variables")

    def _started_journal(self) -> Path | None:
        """Return the journal if this backup has already been fully or partly sent."""
        if (journal := self._current_journal()) is None:
            return None
        self.require_same_cluster(journal)
        with RereadableSource(self.chosen.source) as source:
            if source.sha256 == begin_entry(journal).about["archive"]:
                return journal
        if state_of(read(journal)) != "restored":
            message = f"The restore of another backup is unfinished: {journal}."
            self.fail(message, "Set `backup` to that file to finish it, or use the runbook undo-restore.")
        return None

    @step("Plan", after="Choose the backup")
    def plan(self, accept: str | Sequence[str] = ()) -> Verdict:
        """List the changes of the restore, and fail if an error blocks it.

        Args:
            accept: The IDs of checks whose errors don't stop the restore.
        """
        self._accept = as_list(accept)
        token_note = self.choose_successor()
        if (journal := self._started_journal()) is not None:
            self.planned = Plan.from_json(begin_entry(journal).about["plan"])
            advice = "To restore it once more, set `work` to a new directory."
            return self.ok(
                f"The restore of this backup has already begun: `{journal}`. The next step continues it.", advice
            )
        note = ""
        if self.practice:
            with self.client.snapshot() as live, self.open_backup() as backup:
                lost = objects_to_delete(backup, self.keystore)
                present = [each for each in lost if each[1:] in live.records(each[0])]
                note = f"For practice, the cluster has lost {' and '.join(map(key_text, lost))}."
            delete(self.served, present)
        self.planned = plan(self.client, self.chosen.source, **self.options())
        hidden = set(_SAME_AS_EFFECTS)
        if self._is_empty and self.planned.archive["cluster_id"] != self.cluster_id:
            note = "The cluster has no jobs and no variables, like new servers. It will get the backup's cluster ID."
            hidden.update(_EXPECTED_IF_EMPTY)
        findings = [f for f in self.planned.report.finding_list if f.check not in hidden]
        table = self.findings(
            "Findings", (f for f in findings if f.check.startswith("preflight.") or f.severity == "error")
        )
        objects = effects_table(self.planned.effects)
        if errors := self.planned.errors(self._accept):
            self.fail(f"{errors[0].check}: {errors[0].located}", errors[0].advice, table, objects)
        text = f"Nothing prevents the restore. Objects: {self.planned.summary}."
        return self.ok(text, note, token_note, objects, table, warn=table.rows)

    @step(REPLACE, after="Plan")
    def restore(self, allow_changes: bool = False) -> Verdict:
        """Save the current state, upload the backup, and compare the cluster with it. A second call only compares.

        Args:
            allow_changes: Restore even if the cluster has changed since the plan.
        """
        options = self.options()
        options["allow_changes"] = as_flag("allow_changes", allow_changes)
        deleted = [f"{e.table} {key_text(e.key)}" for e in self.planned.effects if e.happens == "goes away"]
        change = f"This replaces its whole state with {self.chosen.name}. Objects: {self.planned.summary}."
        if deleted:
            change += f" It removes {listed(deleted, 5)}."
        if (journal := self._started_journal()) is not None:
            self.journal = journal
            if state_of(read(journal)) == "rolling back":
                self.fail("A rollback of this restore is unfinished.", "Finish it with the runbook undo-restore.")
            if state_of(read(journal)) == "uploading":  # the backup may be sent again
                self.require_confirmation(change, self.cluster_id, self.planned.confirmation)
            self.check_again(**options)
            self.switch_token()
            with self.open_backup() as backup, self.client.snapshot() as live:
                changes = effects(live, backup)
            advice = "To restore it once more, set `work` to a new directory." if changes else ""
            text = f"This backup has already been restored. Objects that differ from it now: {len(changes):,}."
            return self.judge_state(text, advice, effects_table(changes, "Changes from another restore"), warn=changes)
        self.require_confirmation(change, self.planned.confirmation)
        journal = self.journal = self.new_file("restore.jsonl")
        source, confirm = self.chosen.source, self.planned.confirmation
        self.outcome = apply(
            self.client, self.planned, source, journal=journal, confirm=confirm, accept=self._accept, **options
        )
        return self.judge_state("Restored. The cluster has the state of the backup.")

    @step("Save a new backup", after=REPLACE)
    def save_backup(self, save_to: str = "", encrypt_to: str | Sequence[str] = ()) -> Verdict:
        """Save the restored cluster, and verify the file.

        Args:
            save_to: A folder, a file or a URL. Default: the work directory.
            encrypt_to: Recipients for age. Default: the identity's own if the restored backup was encrypted.
        """
        recipients = [encrypt_to] if isinstance(encrypt_to, str) and encrypt_to else list(encrypt_to)
        if not recipients and self.chosen.encrypted and self.identity:
            recipients = age.recipients_of(self.identity)
        return self.save_new_backup(save_to, recipients)
