"""A query is refused if DuckDB's syntax tree has a part that snapkit does not know."""

import json
from pathlib import Path

import pytest

from snapkit import Catalog, SnapshotError
from snapkit.investigate.fleet import query
from snapkit.investigate.fleet.schema import connect
from snapkit.investigate.fleet.sql_known_syntax import require_known_syntax
from snapkit.investigate.fleet.sql_syntax import parse

from .series import hourly


@pytest.mark.runs("always", cases=2)
@pytest.mark.parametrize("part", ["arguments", "STRING", "COMPARE_LESSTHAN", "COLUMN_REF", "SELECT_NODE", "left"])
def test_a_renamed_part_is_refused(part, tmp_path, monkeypatch):
    def renamed(connection, text):
        return json.loads(json.dumps(parse(connection, text)).replace(f'"{part}"', '"renamed"'))

    catalog, text = Catalog(hourly(tmp_path, 1)), "FROM jobs WHERE Meta LIKE '%a%' AND Name < '1.2.3'"
    assert len(catalog.sql(text)) == 0
    monkeypatch.setattr(query, "parse", renamed)
    with pytest.raises(SnapshotError, match=r"can't check \(renamed\).*duckdb=="):
        catalog.sql(text)


def test_each_form_of_a_select_is_known():
    with connect() as connection:
        for text in Path(__file__).with_name("sql_syntax.txt").read_text(encoding="utf-8").splitlines():
            tree = parse(connection, text)
            assert not tree["error"], text
            require_known_syntax(tree)
