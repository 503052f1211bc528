"""Builds the screen of an outcome. A finding gets a line unless another part of the screen is known to have it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import counted, key_text, listed
from snapkit.errors import as_sentence
from snapkit.findings import JOB_DOWN, JOB_FAILED, JOB_IDLE, JOB_LOST, Finding, by_kind
from snapkit.restore.clients.job_findings import STILL_RESERVED
from snapkit.restore.clients.job_goals import JobKey
from snapkit.restore.messages import FOLLOW_STEPS, SWAP_TOKENS
from snapkit.restore.outcome.result import Outcome, findings_to_read
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.outcome_layout import OutcomeScreen, with_commands_apart
from snapkit.restore.screens.outcome_table import job_rows
from snapkit.restore.screens.step_list import StepList
from snapkit.restore.state import client_status, raised_index
from snapkit.restore.state.after_restore import BLOCKED, Checked
from snapkit.restore.state.replacement import Replacement
from snapkit.restore.sticky.disk_commands import sticky_recipe

MAX_LISTED = 10  # findings of one check, and names in a sentence
MAX_PLACES = 20  # in one line
MIN_REPEATS = 4  # findings with one text, which then share a line
INDEX = "check.index"
#: These are no reason to interrupt the steps, so only the last outcome has them.
LATER = (INDEX, STILL_RESERVED, "check.server-not-compared")
_IN_ROWS = (JOB_LOST, JOB_FAILED, JOB_DOWN, JOB_IDLE)


def outcome_screen(replacement: Replacement, checked: Checked, outcome: Outcome) -> OutcomeScreen:
    names = _cluster_names(checked)
    recipe = []
    if replacement.has_new_servers:
        recipe = sticky_recipe(replacement.run.begun.source, checked.clients.values())
    is_in_plan = replacement.has_new_servers and (client_status.need_restart(checked) or not _has_own_steps(checked))
    steps = StepList(outcome.next_steps, recipe, names, on_new_servers=is_in_plan)

    findings = findings_to_read(outcome)
    in_rows = _jobs_in_steps(findings, checked) if "repair" in steps.numbers else {}
    warnings = []
    for finding in findings:
        has_row = finding.place in in_rows and finding.check in (*_IN_ROWS, BLOCKED)
        if not has_row and finding.check not in LATER:
            warnings.append(finding)

    result = list(_result(replacement, checked, outcome))
    if in_rows:
        result += job_rows(in_rows.values(), checked, steps)
    return OutcomeScreen(
        result=result,
        warnings=[*finding_lines(warnings, names), *_token_lines(outcome)],
        closing=list(_closing(outcome, findings)),
        steps=[Line("Next:"), *steps.lines] if steps.lines else [],
        commands=steps.commands,
    )


def _has_own_steps(checked: Checked) -> bool:
    return checked.workloads is not None and bool(checked.workloads.steps)


def _cluster_names(checked: Checked) -> str:
    names = [*checked.clients.values(), *(orphan.node_name for orphan in checked.orphans)]
    names += [probe.name for probe in checked.probes or ()]
    if checked.workloads is not None:
        names += map(key_text, checked.workloads.jobs)
        names += [each.node_name for each in (*checked.workloads.allocations, *checked.workloads.leftovers)]
    return " ".join(names)


def _jobs_in_steps(findings: Iterable[Finding], checked: Checked) -> dict[str, JobKey]:
    """Return the jobs that need nothing but the numbered steps, by the place of their findings."""
    assert checked.workloads is not None
    places = {finding.place for finding in findings if finding.check in _IN_ROWS and finding.advice == FOLLOW_STEPS}
    by_place = {f"job {key_text(job)}": job for job in checked.workloads.jobs}
    return {place: by_place[place] for place in places}


def _result(replacement: Replacement, checked: Checked, outcome: Outcome) -> Iterator[Line]:
    workloads = checked.workloads
    if workloads is None or not outcome.state_ok:
        yield Line(outcome.message)
        return
    action = "Rolled back" if replacement.is_rollback else "Restored"
    action += "." if outcome.ok and not outcome.next_steps else ", NOT FINISHED:"
    running = sum(state == "running" for state in workloads.jobs.values())
    version = " as restored" if workloads.maybe_newer else ""
    yield Line(f"{action} {running:,} of {counted(len(workloads.jobs), 'job')} running{version}.")
    if workloads.maybe_newer:
        yield Line(f"{len(workloads.maybe_newer):,} may still run in a newer version, which Nomad does not list.")
    if not replacement.is_rollback and (raised := raised_index.about_raise(replacement.run.journal)):
        yield Line(raised)
    if outcome.server_error:
        yield Line(f"The backup was applied despite this error: {outcome.server_error}")


def finding_lines(findings: Iterable[Finding], names: str) -> Iterator[Line]:
    """Yield a line for each finding. Neighbours with the same advice share it, after the last of them."""
    for of_kind in by_kind(findings):
        of_check = without_repeats(of_kind, at_least=2)
        shown = of_check[:MAX_LISTED]
        for finding, following in zip(shown, [*shown[1:], None], strict=True):
            text = as_sentence(finding.located, capital=False)
            if finding.severity == "error":
                text = f"ERROR: {text}"
            if finding.advice and (following is None or following.advice != finding.advice):
                text += f" {as_sentence(finding.advice)}"
            line = Line(text, "item" if finding.severity == "note" else "warning")
            yield from with_commands_apart(line, names + finding.place + finding.message)
        if others := of_check[MAX_LISTED:]:
            yield Line(f"And {len(others):,} more of this kind. The journal and --json have all.", "item")


def without_repeats(findings: Sequence[Finding], at_least: int = MIN_REPEATS) -> list[Finding]:
    """Return one finding with all their places for those that say the same. After a total loss, most do."""
    by_text: dict[tuple[str, str], list[Finding]] = {}
    for finding in findings:
        by_text.setdefault((finding.message, finding.advice), []).append(finding)
    result = []
    for same in by_text.values():
        if len(same) < at_least:
            result += same
            continue
        places = listed([finding.place for finding in same], MAX_PLACES)
        result.append(replace(same[0], place=places))
    return result


def _token_lines(outcome: Outcome) -> Iterator[Line]:
    if outcome.needs_token_after:
        yield Line("Your token no longer works. Swap the two tokens:", "warning")
        yield Line(SWAP_TOKENS, "command")


def _closing(outcome: Outcome, findings: Sequence[Finding]) -> Iterator[Line]:
    if not outcome.next_steps:
        # The writes of a repair can hide that the indexes had decreased, and a rollback does not check them.
        if outcome.state_ok or any(finding.check == INDEX for finding in findings):
            yield Line("Later: restart proxies and autoscalers, which can miss changes now.")
        for finding in findings:
            if finding.check in LATER and finding.check != INDEX:
                yield Line(f"Later: {_later(finding, outcome)}")
        yield Line(f"Journal: {outcome.journal}, head {outcome.head}")
    if outcome.can_roll_back:  # without --confirm, so that the prompt names the data that it deletes
        yield Line("Undo:")
        yield Line(shell_line(["snapkit", "restore", "--rollback", outcome.journal]), "command")


def _later(finding: Finding, outcome: Outcome) -> str:
    if finding.check == STILL_RESERVED and outcome.workloads is not None:
        dead = outcome.workloads.leftovers
        nodes = listed(sorted({allocation.node_name for allocation in dead}), MAX_LISTED)
        return f"restart the agent of {nodes} to free the ports and memory of {counted(len(dead), 'dead allocation')}."
    return f"check that all servers have this state. {finding.message} {as_sentence(finding.advice)}"
