"""The common start of strings and of tuples of words."""

import pytest

from snapkit._internal.prefixes import common_prefix


@pytest.mark.parametrize(
    ("values", "prefix"),
    [
        (["worker-10", "web", "worker-2"], "w"),
        (["worker-10", "worker-1"], "worker-1"),
        (["worker"], "worker"),
        (["worker", ""], ""),
        ([("backups", "prod"), ("backups", "production")], ("backups",)),
        ([("prod",), ("standby",)], ()),
    ],
)
def test_common_prefix(values, prefix):
    assert common_prefix(values) == prefix
