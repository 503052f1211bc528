"""Runs `triage` on each pair of consecutive backups that a server offers.

It runs in a low-priority subprocess, so that the web UI stays responsive. The subprocess executes this module: it reads
the pairs from stdin, and writes one JSON line with the findings of each pair.
"""

from __future__ import annotations

import json
import os
import pickle
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from typing import Protocol

from snapkit.analysis.actions.discarded_backups import describe_discarded, discarded
from snapkit.archive import Source
from snapkit.archive.io import age_encryption
from snapkit.errors import SnapshotError
from snapkit.investigate.triage import triage
from snapkit.investigate.triage.rule_files import load_rules
from snapkit.snapshot import open_snapshot


class TriagedBackup(Protocol):
    """A backup, with the attribute that receives its findings."""

    source: Source
    findings: list[dict[str, str]] | None


class TriageWorker:
    """The subprocess, and a thread that stores its output in the findings of each backup."""

    def __init__(self, backups: Sequence[TriagedBackup], identity: age_encryption.Identity | None) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-m", "snapkit.emulator.triage_worker"],  # -P: no imports from the working directory
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # Ctrl-C is for the server
        )
        threading.Thread(target=self._collect_findings, args=[backups, identity], daemon=True).start()

    def close(self) -> None:
        self._process.kill()

    def _collect_findings(self, backups: Sequence[TriagedBackup], identity: age_encryption.Identity | None) -> None:
        first, *others = backups
        first.findings = []
        with self._process as process, suppress(BrokenPipeError):
            assert process.stdin is not None
            assert process.stdout is not None
            pickle.dump([(one.source, other.source, identity) for one, other in pairwise(backups)], process.stdin)
            process.stdin.close()
            for day, line in zip(others, process.stdout, strict=False):  # a killed process leaves days without a line
                day.findings = json.loads(line)
        for day in others:
            if day.findings is None:
                day.findings = _failure_rows("The process was killed, probably because it ran out of memory.")


def _write_findings() -> None:
    if sys.platform != "win32":
        os.nice(10)
    # Report only new findings: those already in the earlier backup belong to that day.
    rules = [replace(rule, needs_baseline=True) for rule in load_rules()]
    for earlier, later, identity in pickle.load(sys.stdin.buffer):
        try:
            with open_snapshot(earlier, identity=identity) as before, open_snapshot(later, identity=identity) as after:
                if lost := discarded([before, after]):
                    raise SnapshotError(describe_discarded(lost))
                findings = triage(before, after, rules=rules).finding_list
                rows = [{"Severity": e.severity, "Title": e.title, "What": e.message} for e in findings]
        except SnapshotError as error:
            rows = _failure_rows(str(error))
        print(json.dumps(rows), flush=True)


def _failure_rows(reason: str) -> list[dict[str, str]]:
    return [{"Severity": "unclear", "Title": "Triage failed", "What": reason}]


if __name__ == "__main__":
    _write_findings()
