"""Puts a probe on each value that a query reads or compares, so that `sql_masks` sees the masks that get there.

No column is traced through the query. The patterns below name what is right on a mask, and **every other operation
counts as one that reads the characters of its operands**. So a function that is missing here causes a refusal, and
never a wrong result.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from snapkit.investigate.fleet.sql_syntax import (
    Node,
    constant_of,
    expression,
    literal_text,
    operands,
    operation_of,
    parse,
    replace,
    select_node,
    string_literals,
    walk,
    wrap,
)

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

#: The operations that test their operands for equality, or that put them into one column.
_COMPARES = re.compile(
    r"COMPARE_(EQUAL|NOTEQUAL|IN|NOT_IN|(NOT_)?DISTINCT_FROM)|CASE_EXPR|OPERATOR_COALESCE|ifnull|nullif|list_value"
    r"|(list|array)_(contains|has|has_any|has_all|position|indexof|concat)|&&|@>|<@|lag|lead"
)
#: The operations whose result has nothing of the values in their first operand.
_IGNORES_FIRST = re.compile(
    r"OPERATOR_IS_(NOT_)?NULL|json_(keys|exists|type|array_length)|map_keys|typeof|(list_|array_)?count"
    r"|(list|array)_unique|approx_count_distinct"
)
#: The aggregates and the other operations that pass on their first operand, or whole values in it.
_COLLECTS = re.compile(r"list|array_agg|json_group_array|histogram|any_value|first|last|arg_?(min|max)|(min|max)_by")
_PASSES_FIRST = re.compile(
    r"OPERATOR_CAST|STRUCT_EXTRACT|LAMBDA|->>|json(_extract(_string|_path|_path_text)?|_each|_tree)?|to_json|unnest"
    r"|flatten|map_(values|entries)|(list|array)_(distinct|filter|transform|apply)|(first|last|nth)_value"
)
_PASSES_ALL = re.compile(
    r"COLUMN_REF|POSITIONAL_REFERENCE|STAR|SUBQUERY|GROUPING_FUNCTION|row|struct_pack|cast_to_type|probed"
)
#: The operations that read a text, but only count or pass on the items of these types.
_PASSES_TYPES = {
    **dict.fromkeys(("len", "length", "array_length", "ARRAY_SLICE"), r"\]$"),
    **dict.fromkeys(("ARRAY_EXTRACT", "list_extract", "array_extract"), r"[\])]$|JSON"),
}
_CHANGES_STAR = ("relation_name", "exclude_list", "qualified_exclude_list", "replace_list", "expr")
_TAKES_LAMBDA = re.compile(r"(list_|array_)?(filter|transform|apply|reduce)")
_TEXT_STRUCTURE = re.compile(r'\[\s*"(VARCHAR|JSON)"\s*\]', re.IGNORECASE)  # `from_json()` to a number gives NULL


@dataclass
class Probe:
    """One place of a query. Equal expressions share their probe, so that they still match in GROUP BY."""

    subject: str  # what an error calls the value
    compares: bool = False  # whether the values are compared with each other. Otherwise, their characters are read
    passed_types: str = "^$"  # a pattern of the types whose characters are not read
    literals: list[tuple[Node, str]] = field(default_factory=list)  # the compared strings, as they were written


def insert_probes(connection: Connection, tree: Any) -> list[Probe]:
    """Change a SELECT so that it calls `probe(value, number)` and `probed(value, number)`. Return the probes."""
    inserter = _Inserter(connection, select_node(tree))
    inserter.visit(tree)
    return inserter.probes


class _Inserter:
    def __init__(self, connection: Connection, outermost: Node) -> None:
        self._connection = connection
        self._outermost = outermost
        self._numbers: dict[object, int] = {}
        self.probes: list[Probe] = []

    def visit(self, node: Any) -> None:
        """Insert the probes of a part of the tree, the inner ones first."""
        if isinstance(node, dict) and node.get("class") in ("STAR", "TYPE"):  # `COLUMNS(lambda …)` reads only names
            node = node.get("replace_list", [])
        for branch in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
            self.visit(branch)
        if isinstance(node, dict) and "class" in node:
            self._unchain(node)
            self._probe_operands(node)
        elif isinstance(node, dict):
            self._probe_tables(node)
            self._probe_order(node)

    def _number(self, key: object, probe: Probe) -> int:
        """Return the number of the probe with a key. If there is none, add `probe`."""
        number = self._numbers.setdefault(key, len(self.probes))
        if number == len(self.probes):
            self.probes.append(probe)
        return number

    def _reading_probe(self, node: Node, passed_types: str = "^$") -> int:
        return self._number((_spelling(node), passed_types), Probe(_field_name(node), passed_types=passed_types))

    def _unchain(self, call: Node) -> None:
        """Turn `x.lower()` into `lower(x)`. The parser takes `x` for the name of a schema."""
        if call.get("schema", "") not in ("", "main"):
            plain = expression(self._connection, "f(x)")
            operands(plain)[0]["column_names"] = [name for name in (call["catalog"], call["schema"]) if name]
            call.pop("qualified_name", None)
            call.update({"catalog": "", "schema": "", "arguments": plain["arguments"] + call.get("arguments", [])})

    def _probe_operands(self, node: Node) -> None:
        operation, read = operation_of(node), operands(node)
        if _TAKES_LAMBDA.fullmatch(operation):
            del read[1:2]
        elif operation == "OPERATOR_TRY":  # It would hide the error of a conversion, at any depth.
            read = [each for each in walk(node) if each.get("class") == "COLUMN_REF"]
        orders = [*node.get("orders", ()), *node.get("arg_orders", ()), *node.get("order_bys", {}).get("orders", ())]
        if _compares(node):
            self._probe_comparison(node)
            read = []
        elif _PASSES_ALL.fullmatch(operation) or _is_about_masks(node) or node.get("syntax_type") == "LAMBDA_KEYWORD":
            read = []
        elif "subquery" in node:  # such as `< ANY (…)`
            self._probe_columns(node["subquery"]["node"], str(self._reading_probe(node)))
        elif read and operation in _PASSES_TYPES:
            self._probe_read(read.pop(0), _PASSES_TYPES[operation])
        elif (_passes_first(node) or _IGNORES_FIRST.fullmatch(operation)) and not (orders and node.get("distinct")):
            del read[:1]
        for part in (*read, *(order["expression"] for order in orders)):
            self._probe_read(part)

    def _probe_read(self, node: Node, passed_types: str = "^$") -> None:
        if _may_have_mask(node):
            wrap(self._connection, node, f"probed(original, {self._reading_probe(node, passed_types)})")

    def _probe_comparison(self, node: Node) -> None:
        parts, subquery = operands(node), node.get("subquery", {}).get("node", {})
        literals = [each for part in (*parts, *subquery.get("select_list", ())) for each in string_literals(part)]
        values = [part for part in parts if not _is_literal(part)]
        if subquery or (any(map(_may_have_mask, values)) and (literals or len(values) > 1)):
            number = self._number(_spelling(node), Probe(_field_name(node), compares=True))
            self.probes[number].literals += [(each, literal_text(each)) for each in literals]
            for value in values:
                wrap(self._connection, value, f"probed(original, {number})")
            if subquery:
                self._probe_columns(subquery, str(number))

    def _probe_tables(self, node: Node) -> None:
        """Probe what is compared without an expression: the columns of PIVOT, of a set operation, and of USING."""
        for value in node.get("pivot_expressions", ()):
            self._probe_read(value)
        is_set_operation = node.get("type") in ("SET_OPERATION_NODE", "RECURSIVE_CTE_NODE")
        if is_set_operation or node.get("using_columns") or node.get("ref_type") == "NATURAL":
            number = self._number(object(), Probe("A column that the query combines with another", compares=True))
            by_name = f"{number}, _column := lower(alias(COLUMNS(*)))"
            for side in operands(node):
                if not is_set_operation:
                    self._probe_joined(side, by_name)
                elif node.get("setop_type") == "UNION_BY_NAME":
                    self._probe_columns(side, by_name)
                else:
                    self._select_from(side, f"FROM (SELECT 1) AS _row WHERE probe(_row, {number})")

    def _probe_joined(self, table: Node, arguments: str) -> None:
        """Probe all columns of a table in a join. DuckDB computes only those that the query uses."""
        if table["type"] == "JOIN":
            for side in operands(table):
                self._probe_joined(side, arguments)
            return
        outer = self._query(f'FROM (SELECT probed(COLUMNS(*), {arguments}) AS "\\0" FROM t)')["from_table"]
        outer["subquery"]["node"]["from_table"] = dict(table)
        name = table["alias"] or table.get("table_name") or table.get("function", {}).get("function_name", "")
        replace(table, {**outer, "alias": name})

    def _probe_columns(self, query: Node, arguments: str) -> None:
        self._select_from(query, f'SELECT probed(COLUMNS(*), {arguments}) AS "\\0" FROM (SELECT 1)')

    def _select_from(self, query: Node, template: str) -> None:
        """Replace a query with a template, whose subquery it becomes."""
        outer = self._query(template)
        outer["from_table"]["subquery"]["node"] = dict(query)
        replace(query, outer)

    def _query(self, text: str) -> Node:
        return select_node(parse(self._connection, text))

    def _probe_order(self, query: Node) -> None:
        """Put the probes of an ORDER BY before its keys. Inside a function, a position or alias means something else.

        The final result may be ordered by its own masked columns, unless that order also decides which rows it has.
        """
        modifiers = query.get("modifiers", [])
        orders: list[Node] = next((each["orders"] for each in modifiers if each.get("orders")), [])
        cuts = any("LIMIT" in each["type"] or each.get("distinct_on_targets") for each in modifiers)
        is_final = query is self._outermost and not cuts
        if orders and ("select_list" not in query or orders[0]["expression"]["class"] == "STAR"):
            if is_final:
                return
            # A set operation and ORDER BY ALL take no further keys, so an outer query orders their result.
            orders = list(orders)
            query["modifiers"] = [each for each in modifiers if "LIMIT" not in each["type"]]
            self._select_from(query, "FROM (SELECT 1)")
            limits = [each for each in modifiers if "LIMIT" in each["type"]]
            query["modifiers"] = [{"type": "ORDER_MODIFIER", "orders": orders}, *limits]
        for order in list(orders):
            keys, is_selected = _sorted_values(order["expression"], query)
            for key in () if is_selected and is_final else filter(_may_have_mask, keys):
                value = "any_value(key)" if _is_implicit_group(key, query) else "key"
                check = expression(self._connection, f"probe({value}, {self._reading_probe(key)})", key=key)
                orders.insert(0, {**order, "expression": check})


def _sorted_values(key: Node, query: Node) -> tuple[list[Node], bool]:
    """Return the expressions that a key of ORDER BY may stand for, and whether the query selects them."""
    selected, position = query["select_list"], key.get("index") or constant_of(key)
    has_star = any(each["class"] == "STAR" for each in selected)
    if isinstance(position, int) and not has_star:
        return selected[position - 1 : position], True
    is_whole_table = query["from_table"]["type"] != "JOIN" and not any(map(selected[0].get, _CHANGES_STAR))
    if isinstance(position, int) and len(selected) == 1 and is_whole_table:
        return [{"class": "POSITIONAL_REFERENCE", "type": "POSITIONAL_REFERENCE", "index": position}], True
    if isinstance(position, int) or key["class"] == "STAR":
        return [{**each, "columns": True} if each["class"] == "STAR" else each for each in selected], True
    named = [(each["alias"], each) for each in selected]
    named += [(each["key"], each["value"]) for column in selected for each in column.get("replace_list", ())]
    if aliased := [
        value for name, value in named if [name.lower()] == list(map(str.lower, key.get("column_names", ())))
    ]:
        return aliased, True
    return [key], _spelling(key) in map(_spelling, selected) or (has_star and key["class"] == "COLUMN_REF")


def _is_implicit_group(key: Node, query: Node) -> bool:
    """Whether GROUP BY ALL groups by a sort key. DuckDB then takes no function of it in ORDER BY, but an aggregate."""
    calls = [
        each
        for each in walk(key)
        if each.get("class") == "WINDOW" or _COLLECTS.fullmatch(each.get("function_name", ""))
    ]
    return query["aggregate_handling"] == "FORCE_AGGREGATES" and not calls


def _compares(node: Node) -> bool:
    parts = operands(node)
    if operation_of(node) == "contains" and parts:  # Also `x IN list`. In a text, it searches for a part.
        type_ = str(parts[0].get("type_expr")).upper()
        return parts[0].get("function_name") == "list_value" or "'LIST'" in type_
    return bool(_COMPARES.fullmatch(operation_of(node))) and all(part["class"] != "COLLATE" for part in parts)


def _passes_first(node: Node) -> bool:
    operation = operation_of(node)
    if operation in ("from_json", "json_transform"):
        return any(_TEXT_STRUCTURE.fullmatch(literal_text(part)) for part in operands(node))
    return bool(_PASSES_FIRST.fullmatch(operation) or _COLLECTS.fullmatch(operation)) and not node.get("try_cast")


def _is_about_masks(node: Node) -> bool:
    """Whether an operation is meant for the masks themselves, such as `LIKE '%masked:%'`."""
    return any("masked:" in literal_text(part) for part in operands(node))


def _may_have_mask(node: Node) -> bool:
    """Whether an expression can pass on a mask. The result of an operation that reads its operands has none."""
    operation = operation_of(node)
    if _PASSES_ALL.fullmatch(operation):
        return True
    passes = operation in _PASSES_TYPES or _compares(node) or _passes_first(node) or _is_about_masks(node)
    return passes and not operation.startswith("COMPARE_") and any(map(_may_have_mask, operands(node)))


def _is_literal(node: Node) -> bool:
    """Whether an expression is a constant or a list of them. DuckDB gives it the type of what it is compared with."""
    parts = operands(node) if operation_of(node) == "list_value" else [node]
    return all(part["class"] == "CONSTANT" for part in parts)


def _spelling(node: Node) -> tuple[object, ...]:
    """Return what two spellings of one expression have in common, such as `n.Name` and `name`."""
    parts = (each for each in walk(node) if "class" in each)
    return tuple((operation_of(each), each.get("column_names", [""])[-1].lower(), constant_of(each)) for each in parts)


def _field_name(node: Node) -> str:
    """Return the first column in an expression with the keys that follow it, such as `Meta.rack`."""
    if node.get("column_names"):
        return str(node["column_names"][-1])
    parts = operands(node)
    name = next((_field_name(part) for part in parts if _may_have_mask(part)), "A column")
    key = literal_text(parts[-1]) if re.match("->>|LAMBDA|json_extract", operation_of(node)) else ""
    return name + (key[1:] if key.startswith("$") else key and f".{key}")
