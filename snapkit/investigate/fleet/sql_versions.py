"""Makes SQL order versions by value. DuckDB alone would put `1.11.3` before `1.9.0`.

A version is a literal such as `'1.9.0'`, or a node's attribute whose name ends in `version`. Other text stays text.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from copy import deepcopy
from functools import lru_cache
from typing import TYPE_CHECKING, Any, TypeAlias

from snapkit.investigate.fleet.masked_values import sources_in
from snapkit.investigate.fleet.sql_syntax import (
    Node,
    Sources,
    literal_text,
    operands,
    parse,
    sort_keys,
    string_literals,
    to_sql,
    walk,
)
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
_AGGREGATES = ("min", "max", "any_value", "list", "array_agg")  # those that keep a version unchanged
_VERSION_PATH = re.compile(r"attributes/.*version", re.IGNORECASE)
#: An expression to replace, its new SQL, and the expressions for which the names in that SQL stand.
_Change: TypeAlias = tuple[Node, str, dict[str, Node]]


def with_version_order(connection: Connection, query: str, tables: Sequence[str]) -> str:
    """Return a SELECT in which `<`, `<=`, `>`, `>=`, BETWEEN, ORDER BY, `min()` and `max()` order versions by value."""
    tree = parse(connection, query)
    sources = sources_in(tree, tables)
    changes = [change for node in walk(tree) for change in _changes(node, sources)]
    if not changes:
        return query
    create_function: Any = connection.create_function
    create_function("version_order", _version_order, ["VARCHAR", "VARCHAR"], "INTEGER", null_handling="special")
    create_function("sortable_version", _sortable_version, ["VARCHAR"], "VARCHAR")
    for node, template, parts in reversed(changes):  # An inner expression comes before the one that has it.
        [replacement] = parse(connection, f"SELECT {template}")["statements"][0]["node"]["select_list"]
        for name in [each for each in walk(replacement) if each.get("class") == "COLUMN_REF"]:
            _replace(name, {**deepcopy(parts[name["column_names"][0]]), "alias": ""})
        _replace(node, {**replacement, "alias": node.get("alias", "")})
    return to_sql(connection, tree)


def _changes(node: Node, sources: Sources) -> Iterator[_Change]:
    """Yield the changes that make one node order its versions by value."""
    if node.get("class") in ("COMPARISON", "BETWEEN") and node["type"] in _TESTS:
        parts = operands(node)
        has_literal = any(version_key(literal_text(each)) for part in parts for each in string_literals(part))
        if has_literal or all(_is_version(part, sources) for part in parts):
            named = {"original": node, **dict(zip("abc", parts, strict=False))}
            yield node, f"coalesce({_TESTS[node['type']]}, original)", named
    if node.get("function_name") in ("min", "max") and _is_version(node, sources) and len(operands(node)) == 1:
        [argument] = operands(node)
        yield node, "regexp_replace(a, '^[0-9]* ', '')", {"a": node}
        yield argument, "sortable_version(a::VARCHAR)", {"a": argument}
    for item, key in sort_keys(node):
        if _is_version(key, sources):
            value = "any_value(a)" if _is_implicit_group(key, node) else "a"
            yield item, f"sortable_version({value}::VARCHAR)", {"a": key}


def _is_implicit_group(key: Node, select: Node) -> bool:
    """Whether GROUP BY ALL groups by a sort key. DuckDB then takes no function of it, unless it is an alias."""
    aliases = {column["alias"].lower() for column in select.get("select_list", ())}
    is_alias = key["class"] == "COLUMN_REF" and key["column_names"][0].lower() in aliases
    is_aggregate = any(each.get("function_name") in _AGGREGATES for each in walk(key))
    return select.get("aggregate_handling") == "FORCE_AGGREGATES" and not is_alias and not is_aggregate


def _is_version(expression: Node, sources: Sources) -> bool:
    """Whether an expression has the unchanged text of an attribute such as `nomad.version`."""
    read = sources.of(expression)
    is_version = [each.is_unchanged and _VERSION_PATH.fullmatch("/".join(each.path)) for each in read]
    return bool(read) and all(is_version) and expression["class"] != "CAST"


def _sortable_version(text: str) -> str:
    """Return digits that sort as a version does, a space, and the text. Other text has no digits, so it comes first."""
    numbers, stage, build = version_key(text) or ([], None, [])
    return "".join(f"{number:020}" for number in (*numbers, stage, *build) if number is not None) + f" {text}"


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
