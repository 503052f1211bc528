"""Finds the actions between two small snapshots, with a Raft log that the test writes."""

from pathlib import Path

import msgpack

import snapkit
from snapkit._internal.raftlog.entries import Entries, Entry
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit.analysis.log import Log
from tests.support.indexed_archives import archive

BYTES = {request.name: request.byte for request in REQUESTS}
NO_OPERATION = 1  # a type of Raft's own entries
ADMIN = {"AccessorID": "a-admin", "SecretID": "s-admin", "Name": "admin", "CreateIndex": 2, "ModifyIndex": 2}
BASE = {"acl_tokens": [ADMIN], "indexes": [{"Key": "acl_token_bootstrap", "Value": 2}]}

BY_ADMIN = {"AuthToken": "s-admin", "Region": "global"}


def merged(before, after, requests, *, first=11, last=20, columns=("Action", "Index", "Author")):
    """Return the actions between snapshots at 10 and 20. The log has requests by index, and else empty entries."""
    entries = []
    for index in range(first, last + 1):
        if index in requests:
            name, fields = requests[index]
            entries.append(Entry(index, 2, 0, bytes([BYTES[name]]) + msgpack.packb(fields), None))
        else:
            entries.append(Entry(index, 2, NO_OPERATION, b"", None))
    log = Log(Entries(Path("raft.db"), tuple(entries)), [])
    snapshots = archive(BASE | before, 10, "2-10-1795471711682"), archive(BASE | after, 20, "2-20-1795471901682")
    frame = snapkit.actions(*snapshots, log=log)
    frame = frame.assign(Index=frame["Index"].fillna(20)).query("Index > 10 and Action != 'lost contact with'")
    return list(frame[list(columns)].itertuples(index=False, name=None))
