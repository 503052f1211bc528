"""Rejects the condition of a rule that can never match. Such a rule would report "no findings" for ever."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

from snapkit._internal.raftlog.verbs import BY_USERS
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.analysis.indicators.definitions import INDICATORS
from snapkit.errors import DID_YOU_MEAN, suggest
from snapkit.snapshot.condition_operators import ConditionError, FieldComparison
from snapkit.snapshot.conditions import Condition, parse_condition

ACTIONS = tuple(verb.value for verb in BY_USERS)  #: The values of `Action`


class _Constant(NamedTuple):
    """A part of a condition that has the same result for each action."""

    result: bool
    reason: str


def check_condition(condition: Condition) -> None:
    """Raise ValueError if a condition names an unknown table or indicator, or if no action can meet it."""
    for table in condition.values_of("Table"):
        if table not in BY_TABLE:
            raise ValueError(f"unknown table {table!r:.40}. {suggest(table, list(BY_TABLE))}")
    for action in condition.values_of("Action"):
        if action != action.lower():
            raise ValueError(f"actions must be lowercase: {action.lower()!r:.40}")
    tables = [table for table in BY_TABLE if condition.without_known({"Table": table})]
    if not tables:
        raise ValueError("no table meets the condition")
    constant = condition.fold(partial(_fold_comparison, tables), _fold_junction)
    if constant and not constant.result:
        raise ValueError(constant.reason)
    if not any(condition.without_known({"Action": action}) for action in ACTIONS):
        raise ValueError("no action meets the condition")


def _fold_comparison(tables: Sequence[str], path: str, sign: str, value: Any) -> _Constant | None:
    comparison = FieldComparison(path, sign, value)
    if path == "Indicators" and sign != "=":
        raise ValueError("write 'ID' in Indicators")
    if path == "Indicators" and value is not None and value not in INDICATORS:
        raise ValueError(f"unknown indicator {value!r:.40}. {suggest(str(value), list(INDICATORS))}")
    if path == "Action" and not any(comparison.matches({path: action}) for action in ACTIONS):
        hint = "Did you mean changed?" if value in ("updated", "modified") else suggest(str(value), ACTIONS)
        return _Constant(False, f"unknown action {value!r:.40}. {hint}")
    if path.startswith("Object.") and (reason := _why_missing(path.removeprefix("Object."), tables)):
        return _Constant(sign == "=" and value is None, reason)
    return None


def _why_missing(path: str, tables: Sequence[str]) -> str:
    """Return why the objects of none of these tables have a field. Empty if some have it."""
    reasons = []
    for struct in filter(fields, (BY_TABLE[table].type.struct for table in tables)):
        try:
            parsed = parse_condition(f"{path} = null", struct=struct)
        except ConditionError as error:
            reasons.append(error.advice)
            continue
        spelling = parsed.fold(lambda name, _sign, _value: name, lambda _word, parts: parts[0])
        if spelling == path:
            return ""
        reasons.append(f"{DID_YOU_MEAN} {spelling}?")
    if not reasons:  # the schema does not describe these objects
        return ""
    hint = next((reason for reason in reasons if reason.startswith(DID_YOU_MEAN)), reasons[0])
    return f"unknown field Object.{path}. {hint}"


def _fold_junction(word: str, parts: Sequence[_Constant | None]) -> _Constant | None:
    constants = [part for part in parts if part]
    if word == "not":
        return _Constant(not constants[0].result, constants[0].reason) if constants else None
    decisive = word == "or"  # one part with this result decides the whole
    for constant in constants:
        if constant.result == decisive:
            return constant
    return constants[0] if len(constants) == len(parts) else None
