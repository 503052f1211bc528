"""Go has two encodings for a time in UTC."""

import pytest

import snapkit
from tests.support import samples

MOMENT = bytes.fromhex("010000000ee296b08e004bc337")


def archive(time):
    deployment = {"ID": "d", "TaskGroups": {"web": {"RequireProgressBy": time}}}
    return samples.archive({"deployments": [deployment], "acl_tokens": [{"AccessorID": "a", "ExpirationTime": time}]})


@pytest.mark.parametrize(("later", "count"), [(MOMENT, 0), (MOMENT[:-1] + b"\0", 2)])
def test_only_another_time_is_a_change(later, count):
    changes = snapkit.compare(archive(MOMENT + b"\0\0"), archive(later + b"\xff\xff"))
    assert len(changes.objects) == len(changes.fields) == count
