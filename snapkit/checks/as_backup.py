"""Accepts a backup that a script has compressed or archived. `verify()` rejects it, as a server would."""

from __future__ import annotations

import re
from dataclasses import replace

from snapkit.findings import Finding, Report

_PACKING = r"(gzip|xz|bzip2|zstd|base64|a zip file|a repacked tar archive|a tar archive that is not gzipped)"
_ONLY_PACKED = re.compile(rf"The snapshot is wrapped in: {_PACKING}( and {_PACKING})*")
_ADVICE = "snapkit reads and restores it as it is. For the nomad command, unpack it first."


def is_packing(finding: Finding) -> bool:
    """Whether a finding only reports that a backup script has compressed or archived the snapshot."""
    return finding.check == "archive.wrapped" and _ONLY_PACKED.fullmatch(finding.message) is not None


def as_backup(report: Report) -> Report:
    """Return a report in which packing is a note, and not an error."""
    others = [finding for finding in report.finding_list if not is_packing(finding)]
    notes = [
        replace(finding, severity="note", advice=_ADVICE) for finding in report.finding_list if is_packing(finding)
    ]
    return replace(report, finding_list=(*others, *notes))
