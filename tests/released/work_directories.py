"""Reads the stored work directories of restores."""

import json
import tarfile
from pathlib import Path

FRIDAY, MONDAY = "backups/friday.snap", "backups/monday.snap"
#: A work directory -> the cluster's state at that time, and the backup.
RESTORES = {
    "total-loss": ("total-loss/after-restore.snap", "night.snap"),
    "killed/probe": ("killed/probe.snap", "night.snap"),
    "killed/raise-index": ("killed/raise-index.snap", "night.snap"),
    "killed/ineligible": ("killed/ineligible.snap", "night.snap"),
    "uploaded": ("uploaded-cluster.snap", MONDAY),
}


def unpack(file):
    with tarfile.open(file) as tar:
        tar.extractall(filter="data")


def plan_in(work):
    first_line = Path(work, "restore.jsonl").read_text().splitlines()[0]
    return json.loads(first_line)["about"]["plan"]
