"""Defines the indicators: observations about an action that rules refer to by ID.

`job_contents`, `new_content`, `job_indicators`, `object_indicators` and `permissions` produce them. No rule reads the
descriptions.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from snapkit._internal.schema.credentials import Mask
from snapkit.analysis.records.excerpts import Excerpt

#: The ID of each indicator -> its description in findings and in the docs. `{}` stands for the observed value.
INDICATORS: Mapping[str, str] = {
    # Job content. Reported if it is new in the cluster.
    "driver": "new driver {}",
    "host-driver": "new driver {}, which is not a container runtime",
    "image": "new image {}",
    "host": "new host {}",
    "lookalike-domain": "resembles the known domain {}",
    "company-in-domain": "contains the name of the known domain {}",
    "artifact-host": "new artifact host {}",
    "secret-path": "reads the secret {}",
    "root-user": "runs as root",
    "host-network": "uses the host's network",
    "host-access": "removes isolation from the host",
    "capability": "adds the capability {}",
    "dangerous-capability": "adds the dangerous capability {}",
    "host-path": "mounts the host path {}",
    "system-path": "mounts the system path {}",
    "sensitive-path": "refers to the sensitive path {}",
    "download-and-execute": "downloads and executes code",
    "cryptominer": "references a cryptominer or a mining pool",
    "reverse-shell": "connects a shell to the network",
    "upload": "uploads data",
    "date-condition": "compares the current date with a fixed value",
    "tunnel": "runs a tunneling tool",
    "debug-interface": "enables a debug interface",
    "encryption": "encrypts data",
    "permissive-setting": "has a permissive setting",
    "safeguard-off": "disables a security control",
    "reconnaissance": "runs a reconnaissance command",
    "file-deletion": "deletes files",
    "management-secret": "contains the secret of the management token {}",
    "client-secret": "contains the secret of the client token {}",
    # How a job or a variable changed.
    "first-version": "is the first version of the job",
    "only-in-allocations": "only its allocations are in a snapshot",
    "already-ended": "the job had ended before it was purged",
    "setting-changed": "changed, and is not part of a routine release",
    "command-changed": "the command changed",
    "task-added": "is a new task",
    "identity-exposed": "exposes the workload identity token to the task",
    "health-check-removed": "a health check was removed",
    "secret-added": "reads a secret that the previous version did not",
    "variable-inherited": "reads the secret {} by its name",
    "highest-priority": "is above that of all jobs in the first snapshot",
    "service-name-taken": "registers the service {}",
    "unusual-author": "all known earlier versions are by one other token",
    "history-flooded": "one of many versions without a change",
    "schedule-disabled": "the schedule is disabled",
    "new-rare-schedule": "is limited to certain months",
    "rare-schedule": "is now limited to certain months",
    "sparser-schedule": "now has a fixed hour, day or month",
    "scaled-to-zero": "a group was scaled to 0",
    "scaled-far-up": "a group was scaled from under 10 to 10 or more",
    "outlier-parameter": "is at least 10 times the median of all runs",
    "account-changed": "has a different account number",
    "setting-reverted": "was reverted to an earlier value",
    "similar-value": "resembles the old value",
    "tenfold": "changed tenfold, or from or to 0",
    "differs-from-source": "the submitted job file still has the old value",
    "differs-from-peers": "other jobs have the old value",
    "item-changed": "the variable was updated, and not only its passwords",
    "similar-item": "resembles the old value",
    "variable-reverted": "was reverted to earlier values",
    "variable-in-use": "a job still refers to it",
    "rewritten": "was written with the same content",
    "recreated": "was deleted and created again",
    # Permissions, tokens and nodes.
    "permission-gained": "grants a capability that it did not grant before",
    "write-gained": "grants a write capability that it did not grant before",
    "secret-read-gained": "now grants reading variables, logs, files or snapshots",
    "cluster-wide-gained": "grants a new cluster-wide write capability, or access to secrets",
    "exec-gained": "now grants alloc-exec or alloc-node-exec",
    "write-lost": "lost a write capability, and gained none",
    "workload-writes-everywhere": "gives {} write access in all namespaces",
    "workload-crosses-namespaces": "gives {} access outside its namespace",
    "workload-saves-snapshots": "lets {} save snapshots",
    "bootstrap-reset": "the ACL bootstrap was reset at {}",
    "older-token-valid": "the older management token {} is still valid",
    "returned-wider": "replaces a deleted one that granted less",
    "duplicate-name": "another token has the same name",
    "more-than-namesakes": "has a policy, role or type that a token with a similar name lacks",
    "outlives-namesakes": "never expires, unlike tokens with a similar name",
    "bulk-deletion": "was deleted together with other non-expiring tokens",
    "no-successor": "no remaining token has its name",
    "still-ineligible": "the node is still ineligible",
    "selector-changed": "is a metadata key that a job refers to",
}
#: Indicators of compromise. They are reported however common they are in the cluster.
HARD_EVIDENCE = frozenset({"cryptominer", "reverse-shell"})
#: Indicators that the list of changes in a finding already shows.
SELF_EVIDENT = frozenset({
    "first-version", "already-ended", "setting-changed", "command-changed", "task-added", "scaled-to-zero",
    "scaled-far-up", "item-changed", "similar-item", "rewritten", "permission-gained", "write-gained",
    "cluster-wide-gained", "exec-gained", "write-lost", "secret-read-gained",
})  # fmt: skip
NO_VALUE = Excerpt("{}")


@dataclass(frozen=True, slots=True)
class Indicator:
    """An observation, with the field that proves it. The same observation in two fields compares equal."""

    id: str  # a key of `INDICATORS`
    path: str = field(default="", compare=False)  # such as `TaskGroups["web"].Tasks["app"].Env.POOL`
    value: Excerpt = NO_VALUE

    def described(self, mask: Mask) -> str:
        """Return the description with the value, without the path."""
        return replace(self.value, words=INDICATORS[self.id]).shown(mask, limit=120)


def public(text: str) -> Excerpt:
    """Return a non-secret value, such as a name. Credentials in it are still masked."""
    return Excerpt("{}", text, public=True)
