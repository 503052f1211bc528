"""The requests in a Raft log on which a server panics."""

import pytest

from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.schema.codec import pack
from snapkit.checks.server.raft_log import malformed

pytestmark = pytest.mark.runs("always")


def job_register(job_id):
    return Entry(7, 1, 0, b"\x04" + pack({"Job": {"ID": job_id}}), None)


def test_a_server_accepts_any_bytes_as_text_but_no_number():
    assert malformed(job_register(b"\xff")) == ""
    assert "$.Job.ID" in malformed(job_register(5))
