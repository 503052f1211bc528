"""The sentence that `diff` prints for the changes of one object."""

import pytest

from snapkit._internal.schema.codec import pack
from snapkit.analysis.records.changed_fields import describe_changes

URL = "https://example.invalid/" + "folder/" * 12


def job(task):
    return pack({"TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", **task}]}]})


def templates(*names):
    return {"Templates": [{"DestPath": name} for name in names]}


def port(number):
    return {"Resources": {"Networks": [{"ReservedPorts": [{"Label": "http", "Value": number}]}]}}


@pytest.mark.parametrize(
    ("before", "after", "sentence"),
    [
        (templates("old.conf"), templates("local/new.conf", "old.conf"), 'Templates["local/new.conf"] added'),
        (templates("a", "b"), templates("b", "a"), "Templates changed"),
        ({"KillTimeout": 10**10}, {"KillTimeout": 47 * 10**9}, "KillTimeout 10s → 47s"),
        (port(25570), port(18080), "port http 25570 → 18080"),
        ({"Kind": f"{URL}a.zip"}, {"Kind": f"{URL}b.zip"}, "Kind …/folder/folder/a.zip → …/folder/folder/b.zip"),
    ],
)
def test_a_change_is_readable(before, after, sentence):
    assert describe_changes("jobs", job(before), job(after), None) == sentence
