"""Runs a history on a real Nomad, and prints the wrong claims with the steps that touched their objects.

python -m tests.histories NEW_FOLDER --seed 7 --release 1.7.7
python -m tests.histories NEW_FOLDER --steps 'alice register web; snapshot; bob stop web; snapshot'
python -m tests.histories FOLDER      # checks a recorded history again, without Nomad

A seed fixes the steps, but not the timing of Nomad's own work. The exit status is 1 if a claim is wrong.
"""

import argparse
import os
import sys
import tarfile
from dataclasses import replace
from pathlib import Path

from tests.histories.invariants import judge
from tests.histories.live_invariants import judge_live
from tests.histories.recorder import recorded
from tests.histories.steps import random_steps
from tests.histories.truth import Truth
from tests.support import agents


def pack(truth, archive):
    """Write a recording for `tests/histories/recorded/`. It keeps the API's responses for the last snapshot only."""
    earlier = [replace(state, responses={}) for state in truth.states[:-1]]
    replace(truth, states=[*earlier, truth.states[-1]]).save()
    with tarfile.open(archive, "w:xz") as tar:
        for name in ("truth.json", "server", *(state.file for state in truth.states)):
            tar.add(truth.folder / name, name)
    truth.save()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="for the agent, the snapshots and the truth")
    parser.add_argument("--seed", type=int, default=1, help="with an even seed, the log is compacted")
    parser.add_argument("--count", type=int, default=150, help="the number of random operations")
    parser.add_argument("--steps", help="these steps instead, separated by semicolons")
    parser.add_argument("--release", choices=agents.RELEASES, help="default: NOMAD_BIN, or the newest")
    parser.add_argument("--pack", type=Path, metavar="FILE.tar.xz", help="also write the recording to this file")
    options = parser.parse_args()
    folder = options.folder.resolve()
    claims = None
    if folder.exists():
        truth = Truth.load(folder)
    else:
        os.environ["NOMAD_BIN"] = agents.installed(options.release) if options.release else agents.binary()
        steps = options.steps.split(";") if options.steps else random_steps(options.seed, options.count)
        folder.mkdir(parents=True)
        with recorded(folder, steps, options.seed) as (truth, api):
            claims = judge_live(truth, api)
    claims = judge(truth, claims)
    accepted = sum(not operation.error for operation in truth.operations)
    print(f"Nomad {truth.release}: {len(truth.operations)} requests, {accepted} accepted, {len(truth.files)} snapshots")
    print(claims.report())
    if options.pack:
        pack(truth, options.pack)
    return 1 if claims.faults else 0


if __name__ == "__main__":
    sys.exit(main())
