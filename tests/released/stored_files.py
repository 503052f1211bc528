"""Reads stored work directories and notebooks, and continues their restores."""

import json
import re
import tarfile
from pathlib import Path

from tests.cli import run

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
        tar.extractall()


def plan_in(work):
    first_line = Path(work, "restore.jsonl").read_text().splitlines()[0]
    return json.loads(first_line)["about"]["plan"]


def restore(*options):
    return run("restore", "night.snap", *options, "--json")


def script_calls(ran):
    """Return the calls of a script for sticky data that a command asks for."""
    return set(re.findall(r"[\w.-]+\.disks\.txt (?:save|put-back)", ran.out + ran.err))


def entries_of(journal):
    return [json.loads(line) for line in Path(journal).read_bytes().splitlines()]


def cells_of(notebook):
    unpack("notebooks.tar.xz")
    return ["".join(cell["source"]) for cell in json.loads(Path(f"notebooks/{notebook}.ipynb").read_bytes())["cells"]]
