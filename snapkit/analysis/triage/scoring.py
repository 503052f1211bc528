"""Judges how urgent the objects are that rules of triage match, and which tokens are suspicious.

Each action gets points for its rules, and each object those of its worst action. The points show which tokens are
suspicious, and what these tokens did becomes more urgent.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from snapkit.analysis.actions import Action
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.rule_files import Rule
from snapkit.report.findings import Severity

#: What a rule adds to the points of each action that it matches. A finding with so many points has this severity.
POINTS: dict[Severity, int] = {"error": 4, "warning": 2, "note": 1}
MAX_ACTIONS = 4  # actions of an object that its finding describes
MAX_JOBS = 5  # a token that worked on more jobs is probably a pipeline
MANY_RULES = 3  # if a token matches so many, all its actions are suspicious


class Match(NamedTuple):
    """A rule, and an action that it matches."""

    rule: Rule
    action: Action


class Urgency(NamedTuple):
    """How urgent a finding is. A higher one comes first."""

    points: float
    is_by_suspect: bool
    rarity: int  # 0 minus the number of findings with this title, so that a rare one comes first


@dataclass(frozen=True)
class Suspicion:
    """An object that deserves a look, with the rules that match what people did with it."""

    matches: Sequence[Match]  # the one that gives the best title comes first
    rarity: int  # see `Urgency`

    @cached_property
    def _points_of_actions(self) -> Counter[Action]:
        """The sum of the points of the rules that match each action."""
        points: Counter[Action] = Counter()
        for rule, action in self.matches:
            points[action] += POINTS[rule.level]
        return points

    @cached_property
    def points(self) -> int:
        """The points of the worst action, and 1 more if other actions match another rule that is more than a note.

        For example, one version of a job matches a warning and a note (2 + 1 points), and the next version matches
        another warning. With 1 more point, the job is as urgent as an error.
        """
        [(worst, points)] = self._points_of_actions.most_common(1)
        rules_of_worst = {rule.id for rule, action in self.matches if action == worst}
        if any(rule.level != "note" and rule.id not in rules_of_worst for rule, _ in self.matches):
            return points + 1
        return points

    @cached_property
    def described(self) -> Sequence[Match]:
        """The matches that the finding describes: those of the few actions with the most points.

        Versions of a job with less than half the points of the worst action are ordinary work, and are left out.
        """
        points = self._points_of_actions
        most = max(points.values())
        worst = [each for each, _ in points.most_common() if each.action != "registered" or points[each] >= most / 2]
        return [match for match in self.matches if match.action in worst[:MAX_ACTIONS]]

    def urgency(self, suspects: set[str]) -> Urgency:
        """Return how urgent the object is. If a suspicious token is involved, its points count half as much again."""
        # It was used for an action, or the action was on the token itself, whose key is the AccessorID.
        involved = {name for _, action in self.described for name in (action.accessor, *action.key[:1])}
        is_by_suspect = not involved.isdisjoint(suspects)
        return Urgency(self.points * (1.5 if is_by_suspect else 1), is_by_suspect, self.rarity)


def find_suspicions(matches: Iterable[Match]) -> list[Suspicion]:
    """Return the objects that rules match."""
    objects: dict[tuple[str, tuple[object, ...]], list[Match]] = defaultdict(list)
    for match in matches:
        objects[match.action.table, match.action.key].append(match)
    #: The number of objects that each rule matches.
    common = Counter(id for of_object in objects.values() for id in {rule.id for rule, _ in of_object})
    for of_object in objects.values():  # the best title says what was done, then the most severe, then the rarest
        of_object.sort(key=lambda each: (each.rule.is_about_author, -POINTS[each.rule.level], common[each.rule.id]))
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
            urgent.update({action.accessor for rule, action in suspicion.matches if rule.level != "note"})
        if suspicion.points >= POINTS["warning"]:
            rule, action = suspicion.matches[0]
            kinds[action.accessor].add(rule.id)
    jobs = Counter(accessor for accessor, _ in {(a.accessor, a.key) for a in cluster.actions if a.table == "jobs"})
    # A pipeline works on many jobs. A single urgent finding does not make it a suspect.
    did_urgent_things = {accessor for accessor, count in urgent.items() if count > 1 or jobs[accessor] <= MAX_JOBS}
    did_many_things = {accessor for accessor, rules in kinds.items() if len(rules) >= MANY_RULES}
    return (did_urgent_things | did_many_things | cluster.idle) - {""}
