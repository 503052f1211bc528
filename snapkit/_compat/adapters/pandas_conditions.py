"""Evaluates the conditions of `show --where` that are written for `DataFrame.query()`, as in the first release."""

from __future__ import annotations

import ast
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pandas as pd

from snapkit.cli.output import note
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

#: The attributes that a condition may use. Others, such as `to_csv`, could write files.
ALLOWED = {
    "between", "isin", "isna", "isnull", "notna", "notnull",
    "str", "contains", "endswith", "fullmatch", "len", "lower", "match", "startswith", "upper",
    "dt", "day", "dayofweek", "hour", "minute", "month", "total_seconds", "year",
}  # fmt: skip
_SYNTAX = (
    ast.Attribute, ast.BinOp, ast.BoolOp, ast.Call, ast.Compare, ast.Constant, ast.Expression, ast.List, ast.Load,
    ast.Name, ast.Tuple, ast.UnaryOp, ast.boolop, ast.cmpop, ast.keyword, ast.unaryop,
    ast.Add, ast.BitAnd, ast.BitOr, ast.Div, ast.Sub,
)  # fmt: skip


def matching(
    call: Callable[..., pd.DataFrame], /, snapshot: Snapshot, table: str, frame: pd.DataFrame, where: str, *more: Any
) -> pd.DataFrame:
    """Return the rows that meet a condition. If snapkit can't parse it and pandas can, pandas evaluates it."""
    try:
        return call(snapshot, table, frame, where, *more)
    except SnapshotError:
        with suppress(Exception):  # pandas propagates whatever the expression raises. snapkit's error is clearer
            stored = [name for name in _names(where) if name in snapshot.columns(table)]
            values = frame.assign(**snapshot.table(table, stored, reveal=True))
            matches: Any = values.eval(where.strip(), engine="python", local_dict={}, global_dict={})
            rows: pd.DataFrame = frame.loc[matches.fillna(False).astype("boolean")]
            note("pandas expressions in --where are deprecated. Write, for example, \"ID ~ '^web' and Stop = true\".")
            return rows
        raise


def _names(where: str) -> list[str]:
    """Return the names in an expression. Raise ValueError if it is not pandas' syntax, or does more than compare."""
    nodes = list(ast.walk(ast.parse(where.strip(), mode="eval")))
    attributes = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    is_pandas = attributes or any(isinstance(node, ast.BinOp | ast.Invert) for node in nodes)
    if not is_pandas or not attributes <= ALLOWED or not all(isinstance(node, _SYNTAX) for node in nodes):
        raise ValueError(where)
    return list(dict.fromkeys(node.id for node in nodes if isinstance(node, ast.Name)))
