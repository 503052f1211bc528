"""Builds a Raft log that continues made-up snapshots."""

from pathlib import Path

import snapkit
from snapkit._internal.raftlog.entries import COMMAND, NOOP, Entries, Entry
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.schema.codec import pack
from snapkit.analysis.log import Log
from tests.investigate.triage.builders import secret_of, snapshots
from tests.support import samples

BYTES = {request.name: request.byte for request in REQUESTS} | {"Unknown": 99}
BY_CI = {"AuthToken": secret_of("ci"), "Region": "global"}


def log_after(first, requests, *later):
    """Return a log that continues a snapshot with some requests, up to the later snapshots. None is a gap."""
    entries = []
    for index, request in enumerate(requests, first.meta.index + 1):
        if request is not None:
            name, body = request
            entries.append(Entry(index, 2, COMMAND, bytes([BYTES[name]]) + pack(body), samples.NANOSECONDS + index))
    rest = range(entries[-1].index + 1, later[-1].meta.index + 1) if later else ()
    entries += [Entry(index, 2, NOOP, b"", None) for index in rest]
    return Log(Entries(Path("raft.db"), tuple(entries)), [first, *later])


def opened(*steps):
    return [snapkit.open(each) for each in snapshots(*steps)]
