"""Applies triage rules to actions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import TypeAlias

from snapkit.analysis.actions import Action
from snapkit.investigate.triage.rule_files import LIST_FACTS, FactFinder, Facts, Rule, load_rules
from snapkit.investigate.triage.scoring import Match
from snapkit.snapshot.condition_notes import ConditionCheck
from snapkit.snapshot.conditions import Condition

_Conditions: TypeAlias = Sequence[tuple[Rule, Condition]]


class RuleChecks:
    """Finds the comparisons in a user's rules that can't work on the actions that they are applied to."""

    def __init__(self, rules: Sequence[Rule]) -> None:
        built_in = {rule.condition for rule in load_rules()}
        own = [rule for rule in rules if rule.condition not in built_in]
        self._checks = {rule: ConditionCheck(rule.condition.comparisons) for rule in own}
        self._applied: dict[Rule, ConditionCheck] = {}

    def see(self, rule: Rule, facts: Facts) -> None:
        if check := self._checks.get(rule):
            check.see(facts)
            self._applied[rule] = check

    def notes(self) -> Iterator[str]:
        for rule, check in self._applied.items():
            for note in check.notes("action that it applies to", may_be_empty=LIST_FACTS):
                yield f"Rule {rule.id}: {note}"


def find_matches(
    finder: FactFinder, actions: Sequence[Action], rules: Sequence[Rule], checks: RuleChecks | None = None
) -> list[Match]:
    """Return the matches of rules on actions.

    A rule that matches more than `at_most` objects between two snapshots is ignored there: automation changed them.
    """
    conditions = [(rule, rule.condition) for rule in rules]

    @cache
    def rules_for(table: str, action: str) -> _Conditions:
        return _partially_evaluated(conditions, {"Table": table, "Action": action})

    @cache
    def rules_with(table: str, action: str, indicators: frozenset[str]) -> _Conditions:
        return _partially_evaluated(rules_for(table, action), {"Indicators": list(indicators)})

    matches = []
    objects = defaultdict(set)  # the matched objects, by rule and interval
    for action in actions:
        if not rules_for(action.table, action.action):
            continue
        facts = Facts(action, finder)
        for rule, condition in rules_with(action.table, action.action, frozenset(facts["Indicators"])):
            if checks is not None:
                checks.see(rule, facts)
            if condition.matches(facts):
                matches.append(Match(rule, action))
                objects[rule, action.between].add((action.table, action.key))
    automated = {(rule, between) for (rule, between), keys in objects.items() if 0 < rule.at_most < len(keys)}
    return [match for match in matches if (match.rule, match.action.between) not in automated]


def _partially_evaluated(conditions: _Conditions, known: Mapping[str, object]) -> _Conditions:
    """Evaluate conditions with the known facts. Return the rules that can still match, with the residual conditions."""
    residuals = [(rule, condition.without_known(known)) for rule, condition in conditions]
    return [(rule, condition) for rule, condition in residuals if condition is not None]
