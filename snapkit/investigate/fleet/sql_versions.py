"""Makes SQL compare a value with a version as a condition does. DuckDB alone would put `1.11.3` before `1.9.0`."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any

from snapkit.investigate.fleet.sql_syntax import Node, literal_text, operands, parse, string_literals, to_sql, walk
from snapkit.snapshot.condition_operators import quantity_of, version_key

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

#: For each type of comparison, its test on the operands `a`, `b` and `c`. It is NULL if they are not versions.
_TESTS = {
    "COMPARE_LESSTHAN": "version_order(a::VARCHAR, b::VARCHAR) < 0",
    "COMPARE_LESSTHANOREQUALTO": "version_order(a::VARCHAR, b::VARCHAR) <= 0",
    "COMPARE_GREATERTHAN": "version_order(a::VARCHAR, b::VARCHAR) > 0",
    "COMPARE_GREATERTHANOREQUALTO": "version_order(a::VARCHAR, b::VARCHAR) >= 0",
    "COMPARE_BETWEEN": "version_order(a::VARCHAR, b::VARCHAR) >= 0 AND version_order(a::VARCHAR, c::VARCHAR) <= 0",
}


def with_version_order(connection: Connection, query: str) -> str:
    """Return a SELECT in which `<`, `<=`, `>`, `>=` and BETWEEN with a literal such as `'1.9.0'` order by version."""
    tree = parse(connection, query)
    comparisons = [node for node in walk(tree) if _compares_with_version(node)]
    if not comparisons:
        return query
    types: Any = (["VARCHAR", "VARCHAR"], "INTEGER")
    connection.create_function("version_order", _version_order, *types, null_handling="special")  # type: ignore[call-overload]
    for node in reversed(comparisons):  # An inner comparison comes before the one that has it as an operand.
        template = parse(connection, f"SELECT coalesce({_TESTS[node['type']]}, original)")
        [replacement] = template["statements"][0]["node"]["select_list"]
        parts = {"original": {**node, "alias": ""}, **dict(zip("abc", operands(node), strict=False))}
        for name in [each for each in walk(replacement) if each.get("class") == "COLUMN_REF"]:
            _replace(name, parts[name["column_names"][0]])
        _replace(node, {**replacement, "alias": node.get("alias", "")})
    return to_sql(connection, tree)


def _compares_with_version(node: Node) -> bool:
    if node.get("class") not in ("COMPARISON", "BETWEEN") or node["type"] not in _TESTS:
        return False
    return any(version_key(literal_text(each)) for operand in operands(node) for each in string_literals(operand))


def _replace(node: Node, replacement: Node) -> None:
    node.clear()
    node.update(replacement)


@lru_cache(maxsize=4096)
def _version_order(left: str | None, right: str | None) -> int | None:
    """Return -1, 0 or 1 for two versions, and None for other values. Two such as `1.5` and `1.25` are numbers."""
    if left is None or right is None or version_key(left) is None or version_key(right) is None:
        return None
    key: Any = version_key if None in (quantity_of(left), quantity_of(right)) else quantity_of
    return int(key(left) > key(right)) - int(key(left) < key(right))
