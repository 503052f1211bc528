"""Makes SQL order versions by value. DuckDB alone would put `1.11.3` before `1.9.0`.

A node's attribute whose name ends in `version` gets an ENUM type that has its values in order. DuckDB carries that type
through aliases, subqueries, aggregates and windows. It also has the defaults of `coalesce()`. A comparison with a
literal such as `'1.9.0'` is by value in any column.
"""

from __future__ import annotations

from copy import deepcopy
from functools import lru_cache
from itertools import chain
from typing import TYPE_CHECKING, Any

from snapkit.investigate.fleet.sql_syntax import (
    Node,
    constant_of,
    literal_text,
    operands,
    operation_of,
    string_literals,
    walk,
    wrap,
)
from snapkit.snapshot.condition_operators import ConditionError, quantity_of, version_key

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
_EXTRACTS_TEXT = ("->>", "json_extract_string", "json_extract_path_text")
_VALUES = "SELECT DISTINCT key, Attributes->>key AS text FROM store.records.nodes, unnest(?) t(key) WHERE text NOT NULL"


def order_versions(connection: Connection, tree: Any) -> None:
    """Change a SELECT so that it orders versions by value. Its columns can then have the type ENUM for VARCHAR."""
    expressions = [node for node in walk(tree) if "class" in node]
    if any(map(_compares_with_several_versions, expressions)):
        advice = "Compare with one version at a time, and join the comparisons with OR or AND."
        raise ConditionError("ANY and ALL would compare quoted versions as text.", "", advice)
    keys = {key for key in map(_key_of, expressions) if "version" in key.lower()}
    attributes = _create_type(connection, keys, {text for node in expressions for text in _defaults_of(node)})
    if any(map(_compares_with_version, expressions)):
        create_function: Any = connection.create_function
        create_function("version_order", _version_order, ["VARCHAR", "VARCHAR"], "INTEGER", null_handling="special")
    for node in reversed(expressions):  # An inner expression comes before the one that has it.
        if _key_of(node) in attributes:
            wrap(connection, node, "original::version")
        elif attributes and _defaults_of(node):
            wrap(connection, node, "cast_to_type(original, a)", a=deepcopy(operands(node)[0]))
        elif _compares_with_version(node):
            parts = dict(zip("abc", deepcopy(operands(node)), strict=False))
            wrap(connection, node, f"coalesce({_TESTS[node['type']]}, original)", **parts)


def _key_of(node: Node) -> str:
    """Return the key or path in an expression such as `Attributes->>'key'`. Empty for other expressions."""
    return literal_text(operands(node)[-1]) if operation_of(node) in _EXTRACTS_TEXT else ""


def _defaults_of(node: Node) -> list[str]:
    """Return the text in an expression such as `coalesce(x, 'unknown')`. Empty for other expressions."""
    parts = operands(node) if operation_of(node) in ("OPERATOR_COALESCE", "ifnull") else []
    texts = list(map(constant_of, parts[1:]))
    return texts if all(isinstance(text, str) for text in texts) else []


def _create_type(connection: Connection, keys: set[str], defaults: set[str]) -> set[str]:
    """Create the type `version` from those keys that name a version of some node, and return these keys."""
    keys = {key for key in keys if key.lower().rstrip('"').endswith("version")}
    rows = connection.execute(_VALUES, [sorted(keys)]).fetchall() if keys else []
    if rows:
        texts = sorted({text for _, text in rows} | defaults, key=lambda text: (version_key(text) or (), text))
        connection.execute("CREATE TYPE memory.main.version AS ENUM (SELECT unnest(?))", [texts])
    return {key for key, _ in rows}


def _compares_with_version(node: Node) -> bool:
    if node["type"] not in _TESTS:
        return False
    return any(version_key(literal_text(each)) for part in operands(node) for each in string_literals(part))


def _compares_with_several_versions(node: Node) -> bool:
    """Whether an expression is like `x < ANY (['1.9.0', '1.10.0'])`."""
    if node.get("subquery_type") != "ANY" or node["comparison_type"] not in _TESTS:
        return False
    query = node["subquery"]["node"]
    values = [*query.get("select_list", ()), *chain(*query.get("from_table", {}).get("values", ()))]
    texts = [literal_text(each) for part in values for each in string_literals(part)]
    return any(version_key(text) and quantity_of(text) is None for text in texts)


@lru_cache(maxsize=4096)
def _version_order(left: str | None, right: str | None) -> int | None:
    """Return -1, 0 or 1 for two versions, and None for other values. Two such as `1.5` and `1.25` are numbers."""
    if left is None or right is None or version_key(left) is None or version_key(right) is None:
        return None
    key: Any = version_key if None in (quantity_of(left), quantity_of(right)) else quantity_of
    return int(key(left) > key(right)) - int(key(left) < key(right))
