"""Finds what still gives access after a lock-out. It only reads."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from snapkit._internal.model import acl
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.statuses import LONG_RUNNING_TYPES
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError
from snapkit.client.typed_reads import list_allocations
from snapkit.runbooks.engine.tokens_in_backup import Token
from snapkit.snapshot import Snapshot

LEADER = "leader"  # the accessor ID that Nomad reports for the leader's own token
_LISTS = {"jobs": "/v1/jobs", "variables": "/v1/vars", "nodes": "/v1/nodes", "namespaces": "/v1/namespaces"}


class OldAllocations(NamedTuple):
    """The allocations of one job whose workload identities may have been copied, and still work."""

    namespace: str
    job: str
    type: str
    running: list[str]  # their IDs
    ending: list[str]  # those that are stopped or disconnected, and whose node has not reported an end
    obstacle: str = ""  # why the job would not start again
    unknown: int = 0  # how many more lack an ID, a status, a type or an index. No command names them
    serving: int = 0  # how many allocations of the job run, old or new

    @property
    def has_known_job(self) -> bool:
        return bool(self.namespace and self.job)

    @property
    def name(self) -> str:
        return f"{self.namespace}/{self.job}" if self.has_known_job else "an unknown job"

    @property
    def total(self) -> int:
        return len(self.running) + len(self.ending) + self.unknown

    @property
    def can_reschedule(self) -> bool:
        """A stop would repeat the work of a batch job, and leave that of a sysbatch job unfinished."""
        return bool(self.running) and self.type in LONG_RUNNING_TYPES and not self.obstacle

    @property
    def is_blocked(self) -> bool:
        """Whether the job would be down after a reschedule."""
        return bool(self.running and self.obstacle)

    @property
    def needs_waiting(self) -> bool:
        """Whether they have to end by themselves."""
        return bool(self.running or self.ending) and not self.can_reschedule and not self.is_blocked

    @property
    def next_step(self) -> str:
        if self.can_reschedule:
            return "reschedule"
        if self.is_blocked:
            return f"Do NOT reschedule. The job would not start again: {self.obstacle}. Fix that, or stop the job."
        if not self.needs_waiting:
            return "check them with the nomad command"
        return "let it finish" if self.running else "wait for its node to report the end"


def old_tokens(state: Snapshot, index: int) -> set[Token]:
    """Return the tokens that were stored before a Raft index."""
    records = read(state, "acl_tokens", acl.Token)
    tokens = {Token.of(record) for record in records if record.SecretID and record.CreateIndex < index}
    # From Nomad 1.11.1 on, a re-encryption that takes over 30 seconds stores the leader's own management token.
    for evaluation in state.objects("evals", {"LeaderACL": None, "CreateIndex": None}, reveal=True):
        if evaluation.get("LeaderACL") and evaluation.get("CreateIndex", 0) < index:
            tokens.add(Token(LEADER, "the leader's own token", evaluation["LeaderACL"]))
    return tokens


def old_nodes(live: Snapshot, earlier: Iterable[Snapshot]) -> list[str]:
    """Return the names of the nodes whose secrets an earlier state has. A node can keep its secret with a new ID."""
    old_secrets = {secret for state in earlier for secret in _node_names(state)}
    return sorted(name for secret, name in _node_names(live).items() if secret in old_secrets)


def _node_names(state: Snapshot) -> dict[str, str]:
    """Return the name of each node, by its secret."""
    nodes = state.objects("nodes", {"Name": None, "SecretID": None}, reveal=True)
    return {node["SecretID"]: str(node.get("Name")) for node in nodes if node.get("SecretID")}


def accepted_tokens(client: Client, tokens: Iterable[Token]) -> list[Token]:
    """Return those whose secrets the cluster does not reject."""
    accepted = []
    for token in tokens:
        with suppress(PermissionDeniedError):
            client.with_token(token.secret).self_token()
            accepted.append(token)
    return accepted


def anonymous_lists(client: Client) -> list[str]:
    """Return what a request without a token can list. Nomad filters some lists instead of refusing them."""
    anonymous = client.with_token("")
    kinds = []
    for kind, path in _LISTS.items():
        with suppress(PermissionDeniedError):
            response = anonymous.find(path, namespace="*")
            if response and response.value:
                kinds.append(kind)
    return kinds


def old_allocations(client: Client, index: int, obstacles: Mapping[JobKey, str]) -> list[OldAllocations]:
    """Return the allocations from before a Raft index that are not known to have ended, by job."""
    running = defaultdict(list)
    ending = defaultdict(list)
    unknown: Counter[tuple[str, str, str]] = Counter()
    allocations = list_allocations(client)
    serving = Counter(each.job_key for each in allocations if each.is_live and each.ClientStatus == "running")
    for allocation in allocations:
        # Nomad rejects an identity by the client's status, and not by the desired one.
        if allocation.CreateIndex >= index or allocation.is_client_terminal:
            continue
        job = (*allocation.job_key, allocation.JobType)
        if allocation.is_incomplete or not allocation.JobType or not allocation.CreateIndex:
            unknown[job] += 1
        elif allocation.is_live and allocation.is_running_or_pending:
            running[job].append(allocation.ID)
        else:
            ending[job].append(allocation.ID)
    return [
        OldAllocations(*job, running[job], ending[job], obstacles.get(job[:2], ""), unknown[job], serving[job[:2]])
        for job in sorted({*running, *ending, *unknown})
    ]
