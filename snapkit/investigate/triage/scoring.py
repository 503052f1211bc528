"""Scores the objects that triage rules match, and identifies suspect tokens.

Severity and rank are separate. Only a rule of level `error` produces an error. Points determine the rank: an action
gets the points of its rules, and an object those of its highest-scoring action. Actions by a suspect token rank higher,
and routine work lower.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.findings import Severity
from snapkit.investigate.triage.action_index import ClusterActions
from snapkit.investigate.triage.recurrence_counter import Routines
from snapkit.investigate.triage.rule_files import FactFinder, Rule

#: The default weight of a rule, by level.
POINTS: dict[Severity, int] = {"error": 4, "warning": 2, "note": 1}
DISCOUNT = 0.5  # the factor for routine work, and for actions up to the baseline
SURCHARGE = 2  # the factor for a change that grants access again
_ROLE_GAINS = ("role-changed", "role-sees-more")
MAX_ACTIONS = 4  # actions of an object that its finding describes
MAX_JOBS = 5  # a token that worked on more jobs is probably a pipeline
MANY_RULES = 3  # if a token matches so many, it is a suspect


class Match(NamedTuple):
    """A rule, and an action that it matches."""

    rule: Rule
    action: Action
    factor: float = 1
    lasts: bool = False  # whether the match is preferred, because the access that it granted is granted in the end
    is_misleading: bool = False  # whether the title says that access ended, although some is granted in the end

    @property
    def is_hard_evidence(self) -> bool:
        """Whether the match produces an error. An uncertain action never does."""
        return self.rule.level == "error" and not self.action.is_unclear and not self.action.doubt

    @property
    def points(self) -> float:
        return (self.rule.weight or POINTS[self.rule.level]) * self.factor


def with_lasting_access(matches: Sequence[Match], finder: FactFinder) -> list[Match]:
    """Return the matches, with what became of the access that their actions granted or removed."""
    access = finder.objects.access
    gains = {match.action for match in matches if match.action.changes_permissions}
    gains = {action for action in gains if action.action != Verb.DELETED and access.gain_lasts(action)}
    # The finding about such an object leads with its temporary access, and adds what is granted in the end.
    temporary = {(match.action.table, match.action.key) for match in matches if _ends_access(match, finder)}
    weighed = []
    for match in matches:
        action = match.action
        if match.rule.id == "policy-narrower":
            match = match._replace(is_misleading=access.write_access_is_back(action))
        elif action in gains:
            indicators = {indicator.id for indicator in finder.indicators(action)}
            leads = match.is_hard_evidence or (action.table, action.key) not in temporary
            match = match._replace(lasts=leads)
            if leads and "granted-again" in indicators and action.action == Verb.CHANGED:
                match = match._replace(factor=SURCHARGE)
            if "all-variables-gained" in indicators and match.rule.id in _ROLE_GAINS and match.rule.level == "note":
                # Teams often get this on purpose, so it keeps its rank.
                match = match._replace(rule=replace(match.rule, level="warning", weight=match.rule.weight or 1))
        weighed.append(match)
    return weighed


def _ends_access(match: Match, finder: FactFinder) -> bool:
    if match.rule.id == "rights-came-and-went":
        return True
    action = match.action
    return action.changes_permissions and action.is_revert and not finder.objects.access.is_only_a_return(action)


def discounted(matches: Sequence[Match], cluster: ClusterActions) -> list[Match]:
    """Return matches with a lower factor for routine and baseline actions. Hard evidence is never discounted."""
    routines = Routines((_recurrence_key(match), match.action.between[0]) for match in matches)
    return [
        match._replace(factor=match.factor * DISCOUNT)
        if not match.is_hard_evidence and (_recurrence_key(match) in routines or not cluster.is_recent(match.action))
        else match
        for match in matches
    ]


def _recurrence_key(match: Match) -> Hashable:
    """Return the key that must recur for a match to be routine: the rule, the token and the object."""
    return match.rule.id, match.action.accessor, match.action.table, match.action.key


class Urgency(NamedTuple):
    """The sort key of a finding. The highest comes first."""

    is_error: bool
    points: float
    is_by_suspect: bool
    rarity: int  # the negated number of findings with this title, so that a rare one comes first


@dataclass(frozen=True)
class ObjectScore:
    """The rule matches on one object, and their score."""

    matches: Sequence[Match]  # the one that gives the best title comes first
    rarity: int  # see `Urgency`

    @cached_property
    def _points_of_actions(self) -> dict[Action, float]:
        """The sum of the points of the rules that match each action, the highest first."""
        points: dict[Action, float] = defaultdict(float)
        for match in self.matches:
            points[match.action] += match.points
        return dict(sorted(points.items(), key=lambda each: -each[1]))

    @cached_property
    def points(self) -> float:
        """The points of the highest-scoring action, plus 1 if another action matches a different rule above a note."""
        worst, points = next(iter(self._points_of_actions.items()))
        rules_of_worst = {each.rule.id for each in self.matches if each.action == worst}
        if any(each.points >= POINTS["warning"] and each.rule.id not in rules_of_worst for each in self.matches):
            return points + 1
        return points

    @cached_property
    def described(self) -> Sequence[Match]:
        """The matches that the finding describes: those of the few actions with the most points.

        Versions of a job with less than half the highest score are ordinary work, and are omitted.
        """
        worst = [
            action
            for action in self._points_of_actions
            if action.action != Verb.REGISTERED or not self.is_minor(action)
        ]
        shown = {self.matches[0].action, *worst[:MAX_ACTIONS]}
        return [match for match in self.matches if match.action in shown]

    def is_minor(self, action: Action) -> bool:
        """Whether an action has less than half the points of the highest-scoring one."""
        highest = next(iter(self._points_of_actions.values()))
        return self._points_of_actions[action] < highest / 2

    def severity(self, urgency: Urgency) -> Severity:
        """Return the severity of the finding. Notes can add up to a warning, and nothing adds up to an error."""
        if urgency.is_error:
            return "error"
        is_warning = urgency.points >= POINTS["warning"] or any(each.rule.level != "note" for each in self.matches)
        return "warning" if is_warning else "note"

    @cached_property
    def tokens(self) -> Sequence[str]:
        """The AccessorIDs of the tokens that were used for the described actions, or that are their object."""
        actions = [match.action for match in self.described]
        objects = [str(each.key[0]) for each in actions if each.table == "acl_tokens" and each.key]
        return list(dict.fromkeys([*(each.accessor for each in actions), *objects]))

    def urgency(self, suspects: set[str]) -> Urgency:
        """Return the sort key of the object. If a suspect token is involved, the points are multiplied by 1.5."""
        is_by_suspect = not suspects.isdisjoint(self.tokens)
        points = self.points * (1.5 if is_by_suspect else 1)
        return Urgency(self.matches[0].is_hard_evidence, points, is_by_suspect, self.rarity)


def score_objects(matches: Iterable[Match], cluster: ClusterActions) -> list[ObjectScore]:
    """Group the matches by object."""
    objects: dict[tuple[str, tuple[object, ...]], list[Match]] = defaultdict(list)
    for match in matches:
        objects[match.action.table, match.action.key].append(match)
    #: The number of objects that each rule matches.
    common = Counter(id for of_object in objects.values() for id in {each.rule.id for each in of_object})

    def title_order(match: Match) -> tuple[bool, bool, bool, float, bool, int]:
        """Prefer hard evidence, then rules about the change over rules about its author, then points, then rarity."""
        kind = not match.is_hard_evidence, match.is_misleading, match.rule.is_about_author
        return *kind, -match.points, not match.lasts, common[match.rule.id]

    for of_object in objects.values():
        of_object.sort(key=title_order)
    parts = [part for of_object in objects.values() for part in _old_and_new(of_object, cluster)]
    return [ObjectScore(part, rarity=-common[part[0].rule.id]) for part in parts]


def _old_and_new(matches: list[Match], cluster: ClusterActions) -> list[list[Match]]:
    """Split the matches on a job or a variable, if an error in the first snapshot would hide a new warning."""
    old = [match for match in matches if not cluster.is_recent(match.action)]
    new = [match for match in matches if cluster.is_recent(match.action)]
    if matches[0].action.table not in ("jobs", "variables") or any(match.is_hard_evidence for match in new):
        return [matches]
    if any(match.is_hard_evidence for match in old) and any(match.rule.level == "warning" for match in new):
        return [old, new]
    return [matches]


def find_suspects(scores: Iterable[ObjectScore], cluster: ClusterActions) -> set[str]:
    """Return the AccessorIDs of suspect tokens, whose other actions also need review.

    These are tokens with an urgent finding, tokens with many kinds of findings, and dormant management tokens.
    """
    urgent: Counter[str] = Counter()  # the number of objects with an urgent finding, by token
    kinds = defaultdict(set)  # the rules that give the titles of each token's findings
    for score in scores:
        if score.points >= POINTS["error"]:
            urgent.update({each.action.accessor for each in score.matches if each.points >= POINTS["warning"]})
        if score.points >= POINTS["warning"]:
            first = score.matches[0]
            kinds[first.action.accessor].add(first.rule.id)
    jobs = Counter(accessor for accessor, _ in {(a.accessor, a.key) for a in cluster.actions if a.table == "jobs"})
    # A pipeline works on many jobs. A single urgent finding does not make it a suspect.
    with_urgent_findings = {accessor for accessor, count in urgent.items() if count > 1 or jobs[accessor] <= MAX_JOBS}
    with_many_kinds = {accessor for accessor, rules in kinds.items() if len(rules) >= MANY_RULES}
    return (with_urgent_findings | with_many_kinds | cluster.idle) - {""}
