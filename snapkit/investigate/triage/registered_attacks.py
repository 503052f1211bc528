"""Decides whether an old error is about a miner or a reverse shell that the cluster can still run."""

from __future__ import annotations

from functools import cached_property

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import Buffer
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.action_index import ClusterActions
from snapkit.investigate.triage.indicator_words import NEW
from snapkit.investigate.triage.job_attacks import attacks_in, runnable
from snapkit.investigate.triage.scoring import Match

_ENDINGS = (Verb.STOPPED, Verb.PURGED, Verb.COLLECTED)
_VERSIONS = (Verb.REGISTERED, Verb.ROLLED_BACK)


class RegisteredAttacks:
    """The hard evidence in the jobs of the last snapshot, after the later writes in the Raft log."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    def confirms(self, match: Match) -> bool:
        """Whether a match is an error about a miner or a reverse shell that its job, or a run of it, still has."""
        action, condition = match.action, match.rule.condition
        if not match.is_hard_evidence or action.table != "jobs" or not action.key:
            return False
        named = {*condition.values_of("Indicators"), *condition.values_of("New")}
        attacks = {(job, id) for job, id in attacks_in(action.key, action.after) if id in named or NEW[id] in named}
        return bool(attacks) and not attacks.isdisjoint(self._registered)

    @cached_property
    def _registered(self) -> set[tuple[Key, str]]:
        return {attack for key, job in runnable(self._final_jobs()) for attack in attacks_in(key, job)}

    def _final_jobs(self) -> dict[Key, Buffer]:
        cluster = self._cluster
        jobs = dict(cluster.remaining("jobs"))
        last = cluster.series.indexes[-1]
        if cluster.series.log is None or cluster.series.log._is_restored_after(
            last
        ):  # A restore may have undone a repair.
            return jobs
        for action in cluster.all_actions:
            if action.table != "jobs" or action.latest_index <= last or action.doubt:
                continue
            if action.action in _ENDINGS:
                jobs.pop(action.key, None)
            elif action.action in _VERSIONS and action.after is not None:
                jobs[action.key] = action.after
        return jobs
