"""Follows a finding: what else its author wrote, under any login, and what the granted access was used for."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property

from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.investigate.triage.action_index import token_in_version
from snapkit.investigate.triage.action_list_types import Relation
from snapkit.investigate.triage.findings import TriageFinding
from snapkit.investigate.triage.rule_files import FactFinder
from snapkit.investigate.triage.uses_of_granted_access import GrantedAccess

PIPELINE_RELEASES = 5  # routine job versions. The other jobs of such an author say nothing about a finding
MAX_DEPTH = 2  # from a grant to a token, and on to what that token granted


class Trails:
    """Finds the trails of the findings in one cluster."""

    def __init__(self, finder: FactFinder) -> None:
        self._cluster = finder.cluster
        self._routine = finder.routine
        self._logins = finder.objects.logins
        self._access = GrantedAccess(finder)

    def of(self, finding: TriageFinding, accessors: Iterable[str]) -> dict[Action, Relation]:
        """Return the actions that a finding and some of its tokens lead to, in order."""
        trail: dict[Action, Relation] = {}
        for token in finding.exposure.tokens if finding.exposure else ():
            trail.update(dict.fromkeys(token.uses, "exposed token"))
        for accessor in accessors:
            for action in self._by_owner.get(self._logins.owner(accessor), ()):
                trail.setdefault(action, "same token" if action.accessor == accessor else "same login name")
            for action in filter(self._cluster.is_recent, self._cluster.history.get(("acl_tokens", (accessor,)), ())):
                trail.setdefault(action, "its token")
        other_grants = list(filter(self.is_telling, trail))
        for use in self._uses(finding.actions):
            trail.setdefault(use, "with that access")
        for use in self._uses(other_grants):
            trail.setdefault(use, "with other access")
        in_order = sorted(trail, key=lambda action: action.latest_index)
        own = finding.displayed_actions.union(finding.actions)
        return {action: trail[action] for action in in_order if action not in own}

    def _uses(self, grants: Sequence[Action]) -> Iterator[Action]:
        for _ in range(MAX_DEPTH):
            grants = list(dict.fromkeys(use for grant in grants for use in self._access.uses(grant)))
            yield from grants

    def is_telling(self, action: Action) -> bool:
        """Whether an action of a trail is more than the ordinary work of its author."""
        if not self._cluster.is_recent(action) or action in self._routine:
            return False
        if action.table == "acl_tokens" and action.key and self._logins.is_repeated(str(action.key[0])):
            return False
        return action.table != "jobs" or not self.is_pipeline(action.accessor)

    def is_pipeline(self, accessor: str) -> bool:
        return bool(accessor) and self._routine_releases[self._logins.owner(accessor)] >= PIPELINE_RELEASES

    @cached_property
    def _routine_releases(self) -> Counter[str]:
        """The number of routine job versions by owner. A token that a version may have inherited counts, too."""
        releases = [each for each in self._cluster.actions if each.action == Verb.REGISTERED and each in self._routine]
        return Counter(self._logins.owner(release.accessor or token_in_version(release)) for release in releases)

    @cached_property
    def _by_owner(self) -> Mapping[str, Sequence[Action]]:
        actions = defaultdict(list)
        for action in self._cluster.actions:
            if action.accessor:
                actions[self._logins.owner(action.accessor)].append(action)
        return actions
