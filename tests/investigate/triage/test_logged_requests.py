"""A Raft log also registers objects that are no jobs, and its requests can lack their objects."""

from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog.entries import COMMAND, Entries, Entry
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.schema.codec import pack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.log import Log
from snapkit.investigate.triage.action_index import is_first_version
from tests.investigate.triage.builders import secret_of, snapshots

#: A node registers itself, which is no user action.
REGISTRATIONS = {each.table: each for each in REQUESTS if each.action == "registered" and each.table != "nodes"}


def lines_of(table, *names):
    """Return the list of triage for a log that registers these objects. None is a request without an object."""
    request, entries = REGISTRATIONS[table], []
    with snapkit.open(*snapshots([])) as first:
        for index, name in enumerate(names, first.meta.index + 1):
            record = name and dict.fromkeys(BY_TABLE[table].key, name) | {"Namespace": "default", "CreateIndex": index}
            body = pack({request.field: record, "AuthToken": secret_of("ci")})
            entries.append(Entry(index, 2, COMMAND, bytes([request.byte]) + body, None))
        found = snapkit.triage(first, log=Log(Entries(Path("raft.db"), tuple(entries)), [first]))
    return [line for line in found.lines if line.actions[0].latest_index >= entries[0].index]


@pytest.mark.runs("always", cases=2)
@pytest.mark.parametrize("name", ["data", None])
@pytest.mark.parametrize("table", REGISTRATIONS)
def test_a_registration_of_any_object_is_listed(table, name):
    actions = [action for line in lines_of(table, name) for action in line.actions]
    assert [action.table for action in actions] == [table]
    assert table == "jobs" or not is_first_version(*actions)


def test_many_new_volumes_are_a_mass_change_whatever_their_names():
    assert sum(bool(line.commonplace) for line in lines_of("csi_volumes", *"abcdefghijk")) == 11
