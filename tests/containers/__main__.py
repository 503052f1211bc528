"""Restores the scenario once, and prints the plan, the outcomes, the nodes and the faults. Exits with 1 for a fault."""

import argparse
import sys
import tempfile
from pathlib import Path

from tests.containers.cluster import obstacle
from tests.containers.recovery import WAYS, recover
from tests.support.agents import RELEASES


def log(text):
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser("python -m tests.containers", description=__doc__)
    parser.add_argument("way", choices=WAYS)
    parser.add_argument("--release", default=RELEASES[0], help="the name of a folder in .nomad: 1.9.7 or later")
    parser.add_argument("--folder", type=Path, help="a new folder for the logs, the journal and Nomad's answers")
    parser.add_argument("--patience", type=float, default=20, help="seconds in which a fault may go away (20)")
    given = parser.parse_args()
    if reason := obstacle():
        parser.error(reason)
    if given.folder and given.folder.exists():
        parser.error(f"{given.folder} exists")
    folder = given.folder or Path(tempfile.mkdtemp(prefix="containers-"))
    log(f"The logs are in {folder}")
    faults = recover(folder, given.way, given.release, log=log, patience=given.patience)
    log("\n  ".join([f"Faults: {len(faults)}", *faults]))
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
