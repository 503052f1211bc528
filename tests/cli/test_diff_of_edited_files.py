"""An edited file can keep its indexes, its sizes and the sum of its bytes. `diff` reports the edit all the same."""

import pytest

import snapkit
from snapkit import archive
from snapkit._internal.schema.codec import pack
from snapkit._internal.schema.types import BY_TABLE
from tests.cli import run
from tests.conftest import path_of

FRIDAY = path_of("v2.0.5/friday")


def edited(target, table, old, new):
    """Write a later copy of Friday with one replacement, in the first record of a table that has these bytes."""
    assert sorted(old) == sorted(new)
    with snapkit.open(FRIDAY) as snapshot:
        records = [bytes([byte]) + bytes(value) for byte, value in snapshot.raw()]
        position = next(i for i, record in enumerate(records) if record[0] == BY_TABLE[table].byte and old in record)
        records[position] = records[position].replace(old, new, 1)
        meta = {**snapshot.archive.meta, "Index": snapshot.meta.index + 1}
        archive.write(target, meta, [snapshot.header, *records])
    return target


@pytest.mark.parametrize(
    ("table", "field", "old", "new"),
    [
        ("jobs", "Region", pack("global"), pack("golbal")),
        ("nodes", "Datacenter", pack("dc1"), pack("cd1")),
        ("acl_tokens", "Type", pack("client"), pack("lcient")),
        ("acl_policies", "Rules", b'"read"', b'"dear"'),
    ],
    ids=["job", "node", "token", "policy"],
)
def test_one_edited_value_is_reported(tmp_path, table, field, old, new):
    later = edited(tmp_path / "edited.snap", table, old, new)
    changes = snapkit.compare(FRIDAY, later)
    assert changes.summary["Changed"].to_dict() == {table: 1}
    assert len(changes.fields) == 1
    result = run("diff", FRIDAY, later)
    assert result.status == 1
    assert field in result.out


def test_an_edited_node_is_an_action(tmp_path):
    later = edited(tmp_path / "edited.snap", "nodes", pack("dc1"), pack("cd1"))
    assert "Datacenter dc1 → cd1" in snapkit.actions(FRIDAY, later)["Summary"].iloc[-1]
