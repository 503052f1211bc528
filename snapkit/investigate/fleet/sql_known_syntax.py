"""Refuses a query whose syntax tree has a part that snapkit does not know.

DuckDB promises nothing about the tree. If a release renamed a part, `sql_probes` and `sql_versions` would overlook it,
and the result would be silently wrong. These are the parts of DuckDB 2.0. Before you add one, make sure that
`sql_syntax.operands()` finds the expressions in it.
"""

from __future__ import annotations

from typing import Any

from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.sql_syntax import walk

_KEYS = """
    aggregate_handling aggregates alias aliases arg_orders arguments at_clause case_checks catalog catalog_name child
    children class collation column column_name_alias column_names columns comparison_type condition cte_map cte_name
    default_expr delim_flipped distinct distinct_on_targets duplicate_eliminated_columns else_expr end end_expr entries
    error exclude_clause exclude_list expected_names expected_types export_state expr expression filter filter_expr
    from_table function function_name group_expressions group_sets groups has_ignore_nulls having id identifier
    ignore_nulls include_nulls index input is_implicit is_legacy_function_call is_null is_operator is_percentage
    join_type key key_targets kind left lhs limit limit_type literal lower map materialized method modifiers name
    named_param_map nearest_approx nearest_count nearest_order_type node null_order offset offset_expr order_bys orders
    partitions path payload_aggregates pivot_enum pivot_expressions pivots qualified_exclude_list qualified_name qualify
    query query_location query_location_length query_node ranking_expression ref_type relation_name rename_list
    repeatable replace_list right sample sample_rate sample_size schema schema_name seed select_list setop_all
    setop_type show_type source star_expr start start_expr statements subquery subquery_type syntax_type table
    table_name text then_expr try_cast type type_expr type_info type_name union_all unit unpivot_names upper
    using_columns value values when_expr where_clause with_ordinality
"""
#: The keys whose values say what a node does, and these values.
_KIND_KEYS = "aggregate_handling class comparison_type kind ref_type setop_type subquery_type syntax_type type"
_KINDS = """
    ANY ARRAY_CONSTRUCTOR ARRAY_EXTRACT ARRAY_SLICE ASCENDING ASOF BASE_TABLE BETWEEN BIT BOOLEAN CASE CASE_EXPR CAST
    COLLATE COLUMN_REF COMPARE_BETWEEN COMPARE_DISTINCT_FROM COMPARE_EQUAL COMPARE_GREATERTHAN
    COMPARE_GREATERTHANOREQUALTO COMPARE_IN COMPARE_LESSTHAN COMPARE_LESSTHANOREQUALTO COMPARE_NOTEQUAL
    COMPARE_NOT_DISTINCT_FROM COMPARE_NOT_IN COMPARISON CONJUNCTION CONJUNCTION_AND CONJUNCTION_OR CONSTANT CROSS
    DEFAULT DESCENDING DISTINCT_MODIFIER EMPTY EXCEPT EXISTS EXPRESSION_LIST FORCE_AGGREGATES FUNCTION GROUPING_FUNCTION
    HEX INTEGER INTERSECT INVALID JOIN LAMBDA LAMBDA_KEYWORD LIMIT_MODIFIER NATURAL NEAREST NULL_LITERAL NUMERIC
    OPERATOR OPERATOR_CAST OPERATOR_COALESCE OPERATOR_IS_NOT_NULL OPERATOR_IS_NULL OPERATOR_NOT OPERATOR_TRY
    OPERATOR_UNPACK ORDER_DEFAULT ORDER_MODIFIER PARAMETER PIVOT POSITIONAL POSITIONAL_REFERENCE RECURSIVE_CTE_NODE
    REGULAR SCALAR SELECT_NODE SET_OPERATION_NODE SHOW_REF SINGLE_ARROW STANDARD_HANDLING STAR STRING STRUCT_EXTRACT
    SUBQUERY TABLE_FUNCTION TYPE UNION UNION_BY_NAME VALUE_CONSTANT VALUE_DEFAULT VALUE_PARAMETER WINDOW
    WINDOW_AGGREGATE WINDOW_CUME_DIST WINDOW_FILL WINDOW_FIRST_VALUE WINDOW_LAG WINDOW_LAST_VALUE WINDOW_LEAD
    WINDOW_NTH_VALUE WINDOW_NTILE WINDOW_PERCENT_RANK WINDOW_RANK WINDOW_RANK_DENSE WINDOW_ROW_NUMBER
"""


def require_known_syntax(tree: Any) -> None:
    """Raise a SnapshotError if a syntax tree has an unknown key or kind of node, or runs a text as a query."""
    import duckdb

    nodes, kind_keys = list(walk(tree)), _KIND_KEYS.split()
    keys = {key for node in nodes for key in node}
    kinds = {node[key] for node in nodes for key in kind_keys if isinstance(node.get(key), str)}
    if unknown := keys.difference(_KEYS.split()) | kinds.difference(_KINDS.split()):
        message = f"In DuckDB {duckdb.__version__}, the query has a part that snapkit can't check ({min(unknown)})."
        advice = "Write the query in another way, upgrade snapkit, or run `pip install 'duckdb==2.0.*'`."
        raise SnapshotError(message, "", advice)
    if runs := {node.get("function_name", "").lower() for node in nodes} & {"query", "json_execute_serialized_sql"}:
        raise SnapshotError(f"{min(runs)}() is not supported", "", "Write the query itself, in parentheses")
