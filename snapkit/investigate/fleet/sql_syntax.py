"""Reads the syntax tree of a query, as DuckDB's `json_serialize_sql()` returns it: which fields an expression reads."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from itertools import takewhile
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

Node: TypeAlias = dict[str, Any]

_EXTRACTS = ("->>", "json_extract", "json_extract_string", "json_extract_path", "json_extract_path_text")
#: The functions that return values or items of their first argument unchanged.
_KEEP_VALUES = ("unnest", "list_extract", "array_extract", "from_json", "any_value", "list", "array_agg", "nullif",
                "min", "max")  # fmt: skip
#: The functions that return nothing of the values in their argument.
_IGNORE_VALUES = ("json_keys", "map_keys", "json_type", "json_exists", "json_array_length", "count", "array_length",
                  "approx_count_distinct", "list_count", "list_unique")  # fmt: skip
_POSITION = {"class": "POSITIONAL_REFERENCE", "type": "POSITIONAL_REFERENCE", "alias": ""}
_NULL_TESTS = ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL")
EQUALITIES = ("COMPARE_EQUAL", "COMPARE_NOTEQUAL", "COMPARE_IN", "COMPARE_NOT_IN", "COMPARE_DISTINCT_FROM",
              "COMPARE_NOT_DISTINCT_FROM")  # fmt: skip
#: The functions that test the items of a list, or their argument, for equality.
LOOKUPS = re.compile(r"(?:list|array)_(?:contains|has|has_any|has_all|position|indexof|intersect)|&&|@>|<@|nullif")
#: The functions behind LIKE and its relatives, and others that search a string.
_SEARCHES = re.compile(
    r"!?~~[~*]?|\^@|regexp_\w+|(?:json_)?contains|starts_with|ends_with|prefix|suffix|(?:not_)?i?like_escape"
    r"|instr|strpos|position"
)


class Source(NamedTuple):
    """A field from which an expression gets its value."""

    path: tuple[str, ...]  # the column and the keys. Positions in lists are omitted
    is_unchanged: bool = True  # whether the value is that of the field, or of an item in it
    is_list: bool = False  # whether it was cast from JSON to a list


class Sources:
    """Follows expressions through aliases, without regard to their scope. A name may thus have several sources."""

    def __init__(self, tree: Any, columns: Collection[str]) -> None:
        """`columns` has the lowercase names of the columns in the tables that the query reads."""
        self._columns = columns
        self._definitions: dict[str, list[Node]] = defaultdict(list)
        for node in walk(tree):
            for name, expression in _names_defined_by(node):
                self._definitions[name.lower()].append(expression)
        # In a UNION, the alias of one SELECT also names a column of the others.
        self._has_union = any(node.get("type") == "SET_OPERATION_NODE" for node in walk(tree))

    def of(self, node: Node, followed: tuple[str, ...] = ()) -> set[Source]:
        """Return the sources of an expression. `followed` has the aliases that led to it."""
        kind, function, parts = node.get("class"), node.get("function_name"), operands(node)
        if kind == "COLUMN_REF":
            return self.of_name(node["column_names"][-1], followed)
        if not parts or _ignores_values(node):
            return set()
        if kind == "CAST":
            is_list = "'LIST'" in cast_type(node)
            return {source._replace(is_list=is_list) for source in self.of(parts[0], followed)}
        is_extract = kind == "LAMBDA" or function in _EXTRACTS or node.get("type") == "ARRAY_EXTRACT"
        if is_extract and len(parts) == 2 and parts[1].get("class") == "CONSTANT":  # `->` is parsed as a lambda
            keys = _keys_in(literal_text(parts[1]))
            return {Source(source.path + keys, source.is_unchanged) for source in self.of(parts[0], followed)}
        if function in _KEEP_VALUES or node.get("subquery_type") == "SCALAR":
            return {source._replace(is_list=False) for source in self.of(parts[0], followed)}
        return {Source(source.path, is_unchanged=False) for part in parts for source in self.of(part, followed)}

    def of_name(self, name: str, followed: tuple[str, ...] = ()) -> set[Source]:
        """Return the sources of a column or an alias."""
        lowered = name.lower()
        if lowered in followed or lowered not in self._definitions:
            return {Source((name,))}
        sources = {Source((name,))} if lowered in self._columns else set()
        for expression in self._definitions[lowered]:
            sources |= self.of(expression, (*followed, lowered)) or {Source((), is_unchanged=False)}
        return {Source(source.path, is_unchanged=False) for source in sources} if self._has_union else sources


def is_comparison(node: Node) -> bool:
    """Whether a node compares its operands, or searches one in another."""
    if node.get("class") in ("COMPARISON", "BETWEEN") or node.get("subquery_type") == "ANY":
        return True
    function = str(node.get("function_name"))
    return node.get("type") in EQUALITIES or bool(LOOKUPS.fullmatch(function) or _SEARCHES.fullmatch(function))


def _ignores_values(node: Node) -> bool:
    """Whether an expression returns nothing of the values in its operands, but a count or the result of a test."""
    function = str(node.get("function_name"))
    if function in ("len", "length"):  # of a list, and not of a string
        return str(operands(node)[0].get("function_name")).startswith(("list", "array"))
    if node.get("class") == "CONJUNCTION" or node.get("type") in _NULL_TESTS or function in _IGNORE_VALUES:
        return True
    return is_comparison(node) and function not in _KEEP_VALUES


def sort_keys(node: Node) -> Iterator[tuple[Node, Node]]:
    """Yield each item in the ORDER BY of a SELECT or a window, with the expression that it sorts by.

    In the tree, `ORDER BY ALL` becomes `ORDER BY #1, #2, …`, which means the same.
    """
    selected = node.get("select_list", [])
    known = takewhile(lambda column: column["class"] != "STAR", selected)
    columns = {str(number): column for number, column in enumerate(known, 1)}
    clauses = [node] if node.get("class") == "WINDOW" else node.get("modifiers", ())
    for orders in (clause["orders"] for clause in clauses if clause.get("orders")):
        first = orders[0]["expression"]
        if first["class"] == "STAR" and not first.get("expr") and columns and len(columns) == len(selected):
            orders[:] = [{**orders[0], "expression": {**_POSITION, "index": int(number)}} for number in columns]
        for item in (order["expression"] for order in orders):
            container, key = _value_location(item) if item["class"] == "CONSTANT" else (item, "index")
            yield item, columns.get(str(container.get(key)), item)


def cast_type(node: Node) -> str:
    """Return the syntax tree of the type in a cast, as uppercase text."""
    return str(node.get("cast_type") or node.get("type_expr")).upper()


def _names_defined_by(node: Node) -> Iterator[tuple[str, Node]]:
    """Yield the names that a node gives to expressions."""
    names = node.get("column_name_alias") or node.get("aliases") or ()
    if node.get("class") and node.get("alias"):  # `… AS rack`
        yield node["alias"], node
    elif node.get("type") == "TABLE_FUNCTION":  # `unnest(…) AS t(tag)`, or the column `value` of `json_each(…)`
        for name in names or ("unnest" if node["function"].get("function_name") == "unnest" else "value",):
            yield name, node["function"]
    elif names:  # `(SELECT …) AS t(rack)` and `WITH t(rack) AS (SELECT …)`
        yield from zip(names, _select_list(node), strict=False)
    for replaced in node.get("replace_list") or ():  # `* REPLACE (… AS Name)`
        yield replaced["key"], replaced["value"]
    for renamed in node.get("rename_list") or ():  # `* RENAME (Meta AS labels)`
        yield renamed["value"], {"class": "COLUMN_REF", "column_names": [renamed["key"]["column"]]}
    parts = operands(node) if node.get("class") == "FUNCTION" else []
    if len(parts) == 2 and parts[1].get("class") == "LAMBDA" and parts[1]["expr"].get("class") != "CONSTANT":
        for name in parts[1]["lhs"].get("column_names", ()):  # `list_filter(…, lambda tag: …)`
            yield name, {"class": "FUNCTION", "function_name": "unnest", "children": parts[:1]}


def _select_list(tree: Any) -> list[Node]:
    return next((node["select_list"] for node in walk(tree) if "select_list" in node), [])


def _keys_in(path: str) -> tuple[str, ...]:
    """Return the keys in the argument of `->>`, which is one key or a path such as `$.Tasks[0].Name`."""
    steps = re.findall(r'"([^"]*)"|\[[^]]*\]|([^.\[$/]+)', path) if path.startswith(("$", "/")) else [(path, "")]
    return tuple(quoted or name for quoted, name in steps if quoted or (name and not name.isdigit()))


def parse(connection: Connection, query: str) -> Any:
    """Return the syntax tree of a SELECT."""
    [(serialized,)] = connection.execute("SELECT json_serialize_sql(?)", [query]).fetchall()
    return json.loads(serialized)


def to_sql(connection: Connection, tree: Any) -> str:
    """Return the SELECT that a syntax tree describes."""
    [(query,)] = connection.execute("SELECT json_deserialize_sql(?::JSON)", [json.dumps(tree)]).fetchall()
    return str(query)


def walk(tree: Any) -> Iterator[Node]:
    """Yield the nodes of a syntax tree, in pre-order."""
    if isinstance(tree, dict):
        yield tree
        tree = list(tree.values())
    for branch in tree if isinstance(tree, list) else ():
        yield from walk(branch)


def operands(node: Node) -> list[Node]:
    """Return the expressions from which an expression is computed. That of a subquery is its first column."""
    names = ("left", "right", "lhs", "expr", "input", "lower", "upper", "child", "else_expr")
    parts = [node[name] for name in names if node.get(name)]
    parts += [check["then_expr"] for check in node.get("case_checks") or ()]
    parts += node.get("children") or [argument["expression"] for argument in node.get("arguments") or ()]
    return parts + _select_list(node.get("subquery"))[:1]


def string_literals(node: Node) -> list[Node]:
    """Return the non-empty strings of an expression such as `'a'`, `'a'::VARCHAR` or `['a', 'b']`."""
    if node.get("class") == "CAST" or node.get("function_name") in ("list_value", "unnest"):
        return [literal for part in operands(node) for literal in string_literals(part)]
    return [node] if literal_text(node) else []


def literal_text(node: Node) -> str:
    """Return the value of a string literal. Empty for other nodes."""
    if node.get("class") != "CONSTANT":
        return ""
    container, key = _value_location(node)
    return container[key] if isinstance(container.get(key), str) and container.get("kind", "STRING") == "STRING" else ""


def is_text_or_null(node: Node) -> bool:
    """Whether an expression is a string literal, NULL, or a list of these. Strings and lists may be empty."""
    if node.get("class") == "CAST" or node.get("function_name") in ("list_value", "unnest"):
        return all(map(is_text_or_null, operands(node)))
    if node.get("class") != "CONSTANT":
        return False
    container, key = _value_location(node)
    if "kind" in container:
        return container["kind"] in ("STRING", "NULL_LITERAL")
    return isinstance(container.get(key), str | None)


def set_literal_text(literal: Node, text: str) -> None:
    container, key = _value_location(literal)
    container[key] = text


def _value_location(literal: Node) -> tuple[Node, str]:
    """Return the dict and the key with a literal's value. They differ between DuckDB 2 and DuckDB 1."""
    return (literal["literal"], "text") if "literal" in literal else (literal.get("value", {}), "value")
