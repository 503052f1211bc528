"""The step of the runbook lost-token that brings access back after a lock-out."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from snapkit._internal.display.incident_picture import capitalized
from snapkit.runbooks.backups import ListedBackup
from snapkit.runbooks.inputs import in_notebook
from snapkit.runbooks.lock_out import leftovers, way_back_details
from snapkit.runbooks.lock_out.check_step import CheckStep
from snapkit.runbooks.lock_out.removed import TOKENS
from snapkit.runbooks.lock_out.steps import CHECK_LOCK_OUT, LOCK_OUT, SET_BASELINE, WAY_BACK
from snapkit.runbooks.lock_out.way_back import Item, Stage, WayBack
from snapkit.runbooks.lock_out.way_back_details import counts, in_stage, labels
from snapkit.runbooks.lock_out.way_back_writes import WayBackWriter
from snapkit.runbooks.lock_out.work_files import NEW_TOKENS_FILE, token_file_lock
from snapkit.runbooks.runbook import step
from snapkit.runbooks.screen import show
from snapkit.runbooks.step_runner import DeclinedError
from snapkit.runbooks.verdict import Table, Verdict

_RUN_THE_STEP = (
    f'Bring back logins, CI and backups with the step "{WAY_BACK}". If this notebook lacks it, run '
    "`run.bring_back(baseline, accepted)` in a new cell."
)
_OTHER_LOCK_OUT = (
    "The evidence has the token of an earlier lock-out. If that one has removed access that is not back, recover it "
    "with `snapkit recover` from the evidence in its work directory: this step does not list it."
)


class WayBackStep(CheckStep):
    """The part of `LostToken` that undoes the deletions. No other step calls it, so old notebooks never do."""

    _returned: Sequence[tuple[str, str]] = ()  # the kinds of access with their states, for the summary

    @step(WAY_BACK, after=CHECK_LOCK_OUT)
    def bring_back(self, baseline: str | os.PathLike[str] = "", accepted: str | Sequence[str] = ()) -> Verdict:
        """Bring back the tokens, binding rules and policies that the lock-out has removed, after one confirmation.

        An object that is not as in the baseline needs acceptance. Nothing returns while it involves an unsettled
        difference. Tokens get new secrets, which are saved in the work directory.

        Args:
            baseline: A backup from before the leak. Default: the run's parameter.
            accepted: As in `check_lock_out()`, and the changed or new objects to bring back.
        """
        self._returned = ()
        if not self._needs_lock_out:
            return self.ok("There is nothing to bring back, because no lock-out is needed.")
        self._add_to_goal()
        if self.verdicts[LOCK_OUT].status != "ok":
            return self.ok("Nothing was brought back, because no lock-out is known to have finished.", warn=True)
        backup = self._baseline(baseline)
        if backup is None:
            todo = f"{SET_BASELINE} Then run all cells again."
            return self.ok("Nothing was brought back, because there is no baseline.", warn=True, todo=todo)
        with self._way_back(backup, accepted) as (plan, _):
            self._saw(way_back_details.observations(plan.items))
            offered = [item for item in plan.items if item.body is not None]
            if not offered or not self._confirm_way_back(offered):
                return self._way_back_verdict(plan, "Nothing was brought back in this run.", {})
            confirmed = {(item.version.id, item.stage) for item in offered}
        # The cluster may have changed while the prompt waited.
        with token_file_lock(self.work), self._way_back(backup, accepted) as (plan, writer):
            due = [item for item in plan.items if item.body is not None and (item.version.id, item.stage) in confirmed]
            rejected = writer.write_all(due)
            outcome = _outcome([item for item in due if item.version.id not in rejected])
        with self._way_back(backup, accepted) as (plan, _):
            return self._way_back_verdict(plan, outcome, rejected)

    def _add_to_goal(self) -> None:
        """Let the summary expect this step. It can't before, because older copies of the notebook lack the step."""
        steps = [title for title in self._goal.steps if title != WAY_BACK]
        steps.insert(steps.index(CHECK_LOCK_OUT) + 1, WAY_BACK)
        self._goal = replace(self._goal, steps=steps)

    @contextmanager
    def _way_back(self, backup: ListedBackup, accepted: str | Sequence[str]) -> Iterator[tuple[WayBack, WayBackWriter]]:
        """Plan the way back from the current state, and complete a write that an earlier run has left unrecorded."""
        with self._situation(backup, accepted) as situation:
            record = situation.record
            if record is None or not situation.evidence:
                message = f"The work directory `{self.work}` has no evidence of the lock-out."
                self.fail(message, "Put its files `lock-out.json` and `evidence*.snap` back, and run all cells again.")
            old = leftovers.old_allocations(self.client, record.index, {})
            plan = WayBack(situation, record, old, self.now)
            writer = WayBackWriter(self.client, self.work, record, self._wrote)
            writer.finish_interrupted(plan.items)
            yield plan, writer

    def _confirm_way_back(self, offered: Sequence[Item]) -> bool:
        rows = way_back_details.write_rows(offered)
        table = Table("To bring back now", way_back_details.COLUMNS, rows, always_open=True)
        if self.practice:
            self._confirmations.append(table)
        else:
            show(Verdict("ok", "This access can come back now.", (table,)))
        change = f"This brings back {counts(offered)}."
        if not in_notebook() and not self.practice:  # Nothing has shown the table.
            change += "".join(f" {capitalized(label)} ({comparison}): {grant}." for label, comparison, grant in rows)
        if any(item.version.table == TOKENS for item in offered):
            change += " The tokens get new secrets."
        try:
            self.require_confirmation(change)
        except DeclinedError:
            return False
        return True

    def _way_back_verdict(self, plan: WayBack, text: str, rejected: Mapping[str, str]) -> Verdict:
        items = plan.items
        self._returned = way_back_details.summary_rows(items)
        open_tasks = []
        for name, reason in rejected.items():
            open_tasks.append(f"Correct `{name}`, and write it with the nomad command. Nomad rejects it: {reason}")
        if ready := [item for item in in_stage(items, Stage.READY) if item.version.id not in rejected]:
            open_tasks.append(f'Run the step "{WAY_BACK}" again, and confirm it, for {labels(ready)}.')
        if waiting := in_stage(items, Stage.WAITING):
            open_tasks.append(f"When the check has passed, run all cells again to bring back {labels(waiting)}.")
        tokens_file = self.work / NEW_TOKENS_FILE
        follow_ups = [_OTHER_LOCK_OUT] if plan.follows_another_lock_out else []
        if tokens_file.exists():
            task = f"Give the new tokens in `{tokens_file}` to their owners, and delete the file."
            if not self._may_store_secrets:
                task += " Put none of them into a variable or a job yet."
            follow_ups.append(task)
        details = way_back_details.remaining_details(items)
        return self.ok(text, *details, warn=open_tasks, todo=[*follow_ups, *open_tasks])

    def finish(self) -> Verdict:
        """Say what was checked and what is still to do, and show the timeline of all attempts.

        Raises:
            StepFailedError: The last attempt of a step failed, or no step has run.
        """
        summary = super().finish()
        if not self._checked or CHECK_LOCK_OUT not in self.verdicts:
            return summary
        rows = list(self._checked)
        todo = summary.todo
        if WAY_BACK in self.verdicts:
            rows += self._returned
        else:
            todo = (*todo, _RUN_THE_STEP)
        state = Table("State", ("Subject", "State"), rows)
        return replace(summary, details=(state, *summary.details), todo=todo)


def _outcome(written: Sequence[Item]) -> str:
    whole = in_stage(written, Stage.READY)
    sentences = [f"Brought back {counts(whole)}."] if whole else []
    if partial := in_stage(written, Stage.WAITING):
        sentences.append(f"Brought back only the variables of {labels(partial)}.")
    return " ".join(sentences) or "Nothing was brought back in this run."
