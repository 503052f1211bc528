"""Accepts a backup that a script has compressed or archived. `verify()` rejects it, as a server would."""

from __future__ import annotations

from dataclasses import replace

from snapkit.findings import PackingFinding, Report

_ADVICE = "snapkit reads and restores it as it is. For the nomad command, remove the wrapper first: Nomad rejects it."


def as_backup(report: Report) -> Report:
    """Return a report in which packing is a note, and not an error."""
    packing = [finding for finding in report.finding_list if isinstance(finding, PackingFinding)]
    others = [finding for finding in report.finding_list if not isinstance(finding, PackingFinding)]
    notes = [replace(finding, severity="note", advice=_ADVICE) for finding in packing]
    return replace(report, finding_list=(*others, *notes))
