"""Follows a token whose secret was stored in a job or a variable: whether it still works, and what it did since."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property

from snapkit._internal.display.html import plain_line
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.acl_records import has_expired
from snapkit.investigate.triage.rule_files import NEXT_STEPS, FactFinder
from snapkit.investigate.triage.scoring import Match

#: The ID of each rule that finds an exposure -> the type of its tokens.
_TOKEN_TYPES = {"holds-management-secret": "management", "holds-secret": "client"}
_WHY_REVOKED = "The token may have been used unnoticed: a snapshot has no token for reads, or for most writes."


@dataclass(frozen=True, slots=True)
class ExposedToken:
    """A token whose secret an object had."""

    accessor: str
    name: str
    is_revoked: bool  # whether it is deleted or expired in the last snapshot
    uses: tuple[Action, ...] = field(default=(), compare=False, repr=False)  # its actions after the exposure


@dataclass(frozen=True, slots=True)
class Exposure:
    """The tokens in all versions of a job or a variable. After a rotation, the next token is exposed in turn."""

    tokens: tuple[ExposedToken, ...]
    #: Who could read the object without management access. None: unknown.
    readers: tuple[str, ...] | None = None

    @property
    def is_revoked(self) -> bool:
        return all(token.is_revoked for token in self.tokens)

    @property
    def is_history(self) -> bool:
        """Whether all tokens are revoked, and none was seen in use."""
        return self.is_revoked and not any(token.uses for token in self.tokens)


class Exposures:
    """Finds the exposures in one cluster."""

    def __init__(self, finder: FactFinder) -> None:
        self._finder = finder
        self._cluster = finder.cluster
        self._exposed_in = cache(self._find_tokens)

    def of(self, matches: Sequence[Match]) -> Exposure | None:
        """Return the exposure that some matches on one object report, if any."""
        tokens: list[ExposedToken] = []
        for rule, action, *_ in matches:
            if rule.id in _TOKEN_TYPES:
                tokens += self._exposed_in(action.table, action.key, _TOKEN_TYPES[rule.id])
        return Exposure(tuple(dict.fromkeys(tokens))) if tokens else None

    def as_of_last_snapshot(self, match: Match) -> Match:
        """Return a match whose tense, severity and next step fit what became of its exposure."""
        exposure = self.of([match])
        if exposure is None:
            return match
        rule, action, *_ = match
        if action.table == "jobs" and rule.next == NEXT_STEPS["who_can_read"]["command"]:
            rule = replace(rule, next=NEXT_STEPS["who_can_read_job"]["command"])
        if exposure.is_revoked or self._is_removed(action):
            predicate = f"exposed a {_TOKEN_TYPES[rule.id]} token"
            predicate += " that is no longer valid" if exposure.is_revoked else " that still works"
            rule = replace(rule, title=f"A job or variable {predicate}", named_title=f"{{object}} {predicate}")
        if exposure.is_history:
            rule = replace(rule, level="warning" if rule.level == "error" else "note", why=_WHY_REVOKED)
        return match._replace(rule=rule)

    def is_open_to(self, version: Action, exposed: Action, readers: Sequence[str], *, remains: bool) -> bool:
        """Whether a version of a job can read a token in the object of `exposed`, which has these readers.

        If the version `remains`, a token that was stored after it counts too.
        """
        if not any(f"job {workload}" in readers for workload in self._workload_names(version)):
            return False
        writes = self._cluster.history[exposed.table, exposed.key]
        earlier = [write for write in writes if write.limits[0] < version.latest_index]
        later = [write for write in writes if write.limits[0] >= version.latest_index and remains]
        return any(self._finder.content.accessors_in(write.table, write.after) for write in (*earlier[-1:], *later))

    def _workload_names(self, version: Action) -> Iterator[str]:
        """Yield the names under which a job, its task groups and its tasks can be among the readers of an object."""
        namespace, job_id = map(str, version.key)
        job = decoded(version.after, Job) if version.after else None
        names = [job_id]
        for group in (job and job.TaskGroups) or ():
            names.append(f"{job_id}/{group.Name}")
            names += [f"{job_id}/{group.Name}/{task.Name}" for task in group.tasks]
        yield f"{namespace}/*"
        for name in names:
            # The ID of a job can have slashes, so `a/b` can also be another job, or a group of another job.
            other_owners = {name.rsplit("/", parts)[0] for parts in range(3)} - {job_id}
            if not any((namespace, owner) in self._cluster.remaining("jobs") for owner in other_owners):
                yield f"{namespace}/{name}"

    def _is_removed(self, action: Action) -> bool:
        """Whether the last snapshot no longer has the secret. The earlier versions of a job stay readable."""
        if action.latest_index > self._cluster.series.indexes[-1]:
            return False
        record = self._cluster.remaining(action.table).get(action.key)
        if record is None:
            return True
        return action.table == "variables" and not self._finder.content.accessors_in(action.table, bytes(record))

    def _find_tokens(self, table: str, key: Key, token_type: str) -> list[ExposedToken]:
        exposed_after: dict[str, int] = {}  # a Raft index, by accessor ID
        for action in self._cluster.history[table, key]:
            for accessor in self._finder.content.accessors_in(table, action.after):
                exposed_after.setdefault(accessor, action.limits[0])
        tokens = []
        for accessor, index in exposed_after.items():
            if (accessor in self._cluster.management) != (token_type == "management"):
                continue
            uses = tuple(use for use in self._uses.get(accessor, ()) if use.latest_index > index)
            name = plain_line(self._cluster.series.distinct_tokens.get(accessor) or accessor[:8])
            tokens.append(ExposedToken(accessor, name, self._is_revoked(accessor), uses))
        return tokens

    def _is_revoked(self, accessor: str) -> bool:
        last = self._cluster.series[-1]
        record = self._cluster.remaining("acl_tokens").get((accessor,))
        if record is None:
            return not last._lacks_records  # Otherwise its record may be lost.
        return has_expired(record, last.meta.taken)

    @cached_property
    def _uses(self) -> Mapping[str, Sequence[Action]]:
        """The actions of each token, except for its own revocation."""
        uses = defaultdict(list)
        for action in self._cluster.user_actions:
            if (action.action, action.key) != (Verb.DELETED, (action.accessor,)):
                uses[action.accessor].append(action)
        return uses
