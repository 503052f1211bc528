"""A program ends after the system has killed one of its worker processes."""

import subprocess
import sys

PROGRAM = """
import multiprocessing
from snapkit._internal.workers import run

def items():
    for number in range(6):
        yield bytes(5_000_000)  # too large for the buffer of a pipe
        if number == 2:
            for process in multiprocessing.active_children():
                process.kill()

print(sum(run(len, items(), lambda *_: 0, 2)))
"""


def test_the_program_exits_with_all_results():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=300, check=True)
    assert done.stdout.strip() == "30000000"
