"""`Snapshot.records()` returns a dict that the caller may change."""

import operator

import pytest

import snapkit
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

KEY = ("shop", "web")
CHANGES = {
    "pop": lambda records: records.pop(KEY),
    "popitem": lambda records: records.popitem(),
    "clear": lambda records: records.clear(),
    "del": lambda records: operator.delitem(records, KEY),
    "set": lambda records: operator.setitem(records, KEY, b"\x80"),
    "update": lambda records: records.update({KEY: b"\x80"}),
    "ior": lambda records: operator.ior(records, {KEY: b"\x80"}),
    "setdefault": lambda records: records.setdefault(("shop", "new"), b"\x80"),
}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_to_the_result_changes_no_later_answer(open_, opened, change):
    snap = open_(path_of("v2.0.5/friday"))
    same = opened("v2.0.5/friday")
    records = snap.records("jobs")
    assert isinstance(records, dict)
    CHANGES[change](records)
    assert records != same.records("jobs")
    assert snap.records("jobs") == same.records("jobs")
    assert snapkit.compare(same, snap).objects.empty


def test_an_unchanged_result_is_not_read_again(opened):
    snap = opened("v2.0.5/friday")
    assert snap.records("jobs") is snap.records("jobs")
