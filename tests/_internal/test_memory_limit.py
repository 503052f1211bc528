"""A table opens under a limit of the process's memory that is far above what it needs."""

import subprocess
import sys

import pytest

from tests.conftest import path_of

PROGRAM = """
import resource, sys
resource.setrlimit(resource.RLIMIT_DATA, (1_500_000_000,) * 2)
import snapkit
snapkit.open(sys.argv[1]).jobs
print(len(bytes(700_000_000)))
"""


@pytest.mark.skipif(sys.platform != "linux", reason="Only Linux counts mapped memory as data.")
def test_arrow_leaves_most_of_a_limit_to_the_work(monkeypatch):
    monkeypatch.delenv("ARROW_DEFAULT_MEMORY_POOL", raising=False)
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "1")  # Each thread has buffers, so the cores would count.
    assert subprocess.check_output([sys.executable, "-c", PROGRAM, path_of("v2.0.5/monday")]) == b"700000000\n"
