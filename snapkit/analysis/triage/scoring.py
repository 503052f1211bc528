"""Judges how urgent the objects are that rules of triage match, and which tokens are suspicious.

Severity and rank are separate. Only a rule of the level `error` makes an error. Points decide the rank: each action
gets those of its rules, and each object those of its worst action. What a suspect token did ranks higher, and routine
work lower.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from snapkit.analysis.actions import Action
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.habits import Habits
from snapkit.analysis.triage.rule_files import Rule
from snapkit.report.findings import Severity

#: What a rule without a weight adds to the points of each action that it matches.
POINTS: dict[Severity, int] = {"error": 4, "warning": 2, "note": 1}
DISCOUNT = 0.5  # the factor for routine work, and for what the first snapshot already shows
MAX_ACTIONS = 4  # actions of an object that its finding describes
MAX_JOBS = 5  # a token that worked on more jobs is probably a pipeline
MANY_RULES = 3  # if a token matches so many, all its actions are suspicious


class Match(NamedTuple):
    """A rule, and an action that it matches."""

    rule: Rule
    action: Action
    factor: float = 1

    @property
    def is_hard_evidence(self) -> bool:
        """Whether it makes an error. An action that may not have happened never does."""
        return self.rule.level == "error" and not self.action.is_unclear and not self.action.doubt

    @property
    def points(self) -> float:
        return (self.rule.weight or POINTS[self.rule.level]) * self.factor


def discounted(matches: Sequence[Match], cluster: ClusterActions) -> list[Match]:
    """Return matches with a lower factor for what is routine or old. Hard evidence is never discounted."""
    habits = Habits((_habit(match), match.action.between[0]) for match in matches)
    return [
        match._replace(factor=DISCOUNT)
        if not match.is_hard_evidence and (_habit(match) in habits or not cluster.is_recent(match.action))
        else match
        for match in matches
    ]


def _habit(match: Match) -> Hashable:
    """Return what has to recur for a match to be routine: the rule, the token and the object."""
    return match.rule.id, match.action.accessor, match.action.table, match.action.key


class Urgency(NamedTuple):
    """How urgent a finding is. A higher one comes first."""

    is_error: bool
    points: float
    is_by_suspect: bool
    rarity: int  # 0 minus the number of findings with this title, so that a rare one comes first


@dataclass(frozen=True)
class Suspicion:
    """An object that deserves a look, with the rules that match what people did with it."""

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
        """The points of the worst action, and 1 more if other actions match another rule that is more than a note."""
        worst, points = next(iter(self._points_of_actions.items()))
        rules_of_worst = {each.rule.id for each in self.matches if each.action == worst}
        if any(each.points >= POINTS["warning"] and each.rule.id not in rules_of_worst for each in self.matches):
            return points + 1
        return points

    @cached_property
    def described(self) -> Sequence[Match]:
        """The matches that the finding describes: those of the few actions with the most points.

        Versions of a job with less than half the points of the worst action are ordinary work, and are left out.
        """
        points = self._points_of_actions
        most = max(points.values())
        worst = [each for each in points if each.action != "registered" or points[each] >= most / 2]
        shown = {self.matches[0].action, *worst[:MAX_ACTIONS]}
        return [match for match in self.matches if match.action in shown]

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
        """Return how urgent the object is. If a suspicious token is involved, its points count half as much again."""
        is_by_suspect = not suspects.isdisjoint(self.tokens)
        points = self.points * (1.5 if is_by_suspect else 1)
        return Urgency(self.matches[0].is_hard_evidence, points, is_by_suspect, self.rarity)


def find_suspicions(matches: Iterable[Match]) -> list[Suspicion]:
    """Return the objects that rules match."""
    objects: dict[tuple[str, tuple[object, ...]], list[Match]] = defaultdict(list)
    for match in matches:
        objects[match.action.table, match.action.key].append(match)
    #: The number of objects that each rule matches.
    common = Counter(id for of_object in objects.values() for id in {each.rule.id for each in of_object})

    def title_order(match: Match) -> tuple[bool, bool, float, int]:
        """Prefer hard evidence, then what was done to who did it, then the most points, then the rarest."""
        return not match.is_hard_evidence, match.rule.is_about_author, -match.points, common[match.rule.id]

    for of_object in objects.values():
        of_object.sort(key=title_order)
    return [Suspicion(of_object, rarity=-common[of_object[0].rule.id]) for of_object in objects.values()]


def find_suspects(suspicions: Iterable[Suspicion], cluster: ClusterActions) -> set[str]:
    """Return the AccessorIDs of suspicious tokens, whose other actions deserve a look, too.

    These are tokens that did something urgent, those that did many kinds of suspicious things, and management tokens
    that had done nothing before.
    """
    urgent: Counter[str] = Counter()  # the number of objects with which each token did something urgent
    kinds = defaultdict(set)  # the kinds of suspicious things that each token did: the rules that give the titles
    for suspicion in suspicions:
        if suspicion.points >= POINTS["error"]:
            urgent.update({each.action.accessor for each in suspicion.matches if each.points >= POINTS["warning"]})
        if suspicion.points >= POINTS["warning"]:
            rule, action, _ = suspicion.matches[0]
            kinds[action.accessor].add(rule.id)
    jobs = Counter(accessor for accessor, _ in {(a.accessor, a.key) for a in cluster.actions if a.table == "jobs"})
    # A pipeline works on many jobs. A single urgent finding does not make it a suspect.
    did_urgent_things = {accessor for accessor, count in urgent.items() if count > 1 or jobs[accessor] <= MAX_JOBS}
    did_many_things = {accessor for accessor, rules in kinds.items() if len(rules) >= MANY_RULES}
    return (did_urgent_things | did_many_things | cluster.idle) - {""}
