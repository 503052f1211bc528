"""Runs code in a separate process with limited memory and time, for hostile input such as decompression bombs."""

from __future__ import annotations

import subprocess
import sys
import textwrap

_PRELUDE = """
import resource, sys
import pandas, pyarrow, snapkit, snapkit.snapshot
from tests.support import forge
# What is there after the imports, and so much more.
pages = int(open("/proc/self/statm").read().split()[0]) if sys.platform == "linux" else None
if pages is not None:
    most = pages * resource.getpagesize() + {memory}
    resource.setrlimit(resource.RLIMIT_AS, (most, most))

def outcome(operation, source, **kwargs):
    'What came of it: "whole", or the SnapshotError.'
    try:
        with snapkit.open(source, **kwargs) as snap:
            operation(snap)
        return "whole"
    except snapkit.SnapshotError as error:
        assert error.message
        return f"{{type(error).__name__}}: {{error}}"

def read_all(snap):
    'Every table and both reprs: each a frame or a SnapshotError.'
    for what in (repr, lambda s: s._repr_html_(), *(lambda s, t=t: s.table(t) for t in snap.tables.index)):
        try:
            what(snap)
        except snapkit.SnapshotError as error:
            assert error.message
"""


def run(code: str, *, memory: int = 1 << 30, seconds: float = 300) -> str:
    """Return what `code` prints.

    Args:
        code: It can use snapkit, forge, outcome() and read_all().
        memory: The limit of its address space in bytes, in addition to its imports.
        seconds: The process is killed after this time, so that an endless loop is a failure. It does not measure speed.
    """
    program = _PRELUDE.format(memory=memory) + textwrap.dedent(code)
    try:
        done = subprocess.run(
            [sys.executable, "-W", "error", "-c", program], capture_output=True, text=True, timeout=seconds, check=False
        )
    except subprocess.TimeoutExpired:
        raise AssertionError(f"no end after {seconds} seconds") from None
    assert done.returncode == 0, f"exit {done.returncode}: {done.stderr[-1500:]}"
    return done.stdout
