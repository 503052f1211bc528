"""Reads and changes the syntax tree of a query, as DuckDB's `json_serialize_sql()` returns it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, TypeAlias

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

Node: TypeAlias = dict[str, Any]


def parse(connection: Connection, query: str) -> Any:
    """Return the syntax tree of a SELECT."""
    [(serialized,)] = connection.execute("SELECT json_serialize_sql(?)", [query]).fetchall()
    return json.loads(serialized)


def to_sql(connection: Connection, tree: Any) -> str:
    """Return the SELECT that a syntax tree describes."""
    [(query,)] = connection.execute("SELECT json_deserialize_sql(?::JSON)", [json.dumps(tree)]).fetchall()
    return str(query)


def select_node(tree: Any) -> Node:
    """Return the outermost SELECT of a syntax tree."""
    node: Node = tree["statements"][0]["node"]
    return node


def expression(connection: Connection, template: str, **parts: Node) -> Node:
    """Return the tree of an expression, in which the names of `parts` stand for these expressions."""
    [result] = select_node(parse(connection, f"SELECT {template}"))["select_list"]
    for name in [each for each in walk(result) if each.get("column_names", [""])[0] in parts]:
        replace(name, {**parts[name["column_names"][0]], "alias": ""})
    return dict(result)


def wrap(connection: Connection, node: Node, template: str, **parts: Node) -> None:
    """Replace an expression with a template, in which `original` stands for it."""
    replace(node, {**expression(connection, template, original=node, **parts), "alias": node["alias"]})


def replace(node: Node, replacement: Node) -> None:
    node.clear()
    node.update(replacement)


def walk(tree: Any) -> Iterator[Node]:
    """Yield the nodes of a syntax tree, in pre-order."""
    if isinstance(tree, dict):
        yield tree
        tree = list(tree.values())
    for branch in tree if isinstance(tree, list) else ():
        yield from walk(branch)


def operation_of(node: Node) -> str:
    """Return the name of a function in lower case, or the type of another expression, such as `COMPARE_EQUAL`."""
    if node.get("subquery_type") == "ANY":
        return str(node["comparison_type"])
    return str(node.get("function_name", "").lower() or node["type"])


def operands(node: Node) -> list[Node]:
    """Return the expressions from which an expression is computed. Those of CASE are its possible results."""
    parts = node.get("children") or [argument["expression"] for argument in node.get("arguments") or ()]
    names = ("left", "right", "lhs", "expr", "input", "lower", "upper", "child", "else_expr", "default_expr")
    results = [check["then_expr"] for check in node.get("case_checks") or ()]
    return [*parts, *results, *(node[name] for name in names if node.get(name))]


def string_literals(node: Node) -> list[Node]:
    """Return the non-empty strings of an expression such as `'a'`, `'a'::VARCHAR` or `['a', 'b']`."""
    if node.get("class") == "CAST" or node.get("function_name") in ("list_value", "unnest"):
        return [literal for part in operands(node) for literal in string_literals(part)]
    return [node] if literal_text(node) else []


def literal_text(node: Node) -> str:
    """Return the value of a string literal. Empty for other nodes."""
    value = constant_of(node)
    return value if isinstance(value, str) else ""


def constant_of(node: Node) -> Any:
    """Return the value of a string or an integer."""
    if node.get("class") != "CONSTANT":
        return None
    kind, text = node["literal"]["kind"], node["literal"].get("text")
    return text if kind == "STRING" else int(text) if kind == "INTEGER" and text.isdigit() else None


def set_literal_text(literal: Node, text: str) -> None:
    literal["literal"]["text"] = text
