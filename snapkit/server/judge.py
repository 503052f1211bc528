"""Judges each backup of a server by what `triage` reports between the one before it and this one.

This happens in a process of its own, because the pages of the web UI come first. The process runs this module: it reads
all pairs of backups, and writes a line with the findings of each pair.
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

from snapkit.analysis.triage import triage
from snapkit.analysis.triage.rule_files import load_rules
from snapkit.archive import Source, age
from snapkit.errors import SnapshotError
from snapkit.snapshot import open_snapshot


class Judged(Protocol):
    """A backup, and the place for its findings."""

    source: Source
    findings: list[dict[str, str]] | None


class Judge:
    """The process, and a thread that fills in the findings of each backup with what it writes."""

    def __init__(self, backups: Sequence[Judged], identity: age.Identity | None) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-m", "snapkit.server.judge"],  # -P: import nothing from the current folder
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # Ctrl-C is for the server
        )
        threading.Thread(target=self._fill_in, args=[backups, identity], daemon=True).start()

    def close(self) -> None:
        self._process.kill()

    def _fill_in(self, backups: Sequence[Judged], identity: age.Identity | None) -> None:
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
                day.findings = _unclear("The process was killed, probably for lack of memory.")


def _write_findings() -> None:
    os.nice(10)
    # What the earlier backup already shows belongs to its own day.
    rules = [replace(rule, needs_baseline=True) for rule in load_rules()]
    for earlier, later, identity in pickle.load(sys.stdin.buffer):
        try:
            with open_snapshot(earlier, identity=identity) as before, open_snapshot(later, identity=identity) as after:
                leads = triage(before, after, rules=rules).finding_list
                found = [{"Severity": e.severity, "Title": e.title, "What": e.message} for e in leads]
        except SnapshotError as error:
            found = _unclear(str(error))
        print(json.dumps(found), flush=True)


def _unclear(reason: str) -> list[dict[str, str]]:
    return [{"Severity": "unclear", "Title": "This could not be judged", "What": reason}]


if __name__ == "__main__":
    _write_findings()
