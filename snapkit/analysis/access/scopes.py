"""Lists the scopes of capabilities and their equivalents, and describes capabilities in words.

Source: Nomad's acl/policy.go, and the checks in its endpoints.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from itertools import chain

from snapkit._internal.display import text
from snapkit._internal.model.policy_parser import CAPABILITIES, DENY, LEVELS, UNLABELLED
from snapkit.analysis.access.acl import Acl, split_name
from snapkit.errors import SnapshotError, suggest

#: The value in the column Capability for rules that can't be parsed, and in Could for subjects that have such rules.
UNKNOWN = "unknown"
MANAGEMENT = "management"
#: Each scope in which permissions are granted -> the capabilities that can be granted there.
SCOPES: Mapping[str, tuple[str, ...]] = {**CAPABILITIES, **UNLABELLED, MANAGEMENT: ("all",)}
#: The scope and the capability of each read-only permission that reveals secrets.
SECRET_READS = (
    ("variable", "read"),
    ("namespace", "read-logs"),
    ("namespace", "read-fs"),
    ("operator", "snapshot-save"),
)
#: A capability of a namespace or volume -> the other capabilities that allow the same action, because Nomad's endpoints
#: accept any of them. If a string names two capabilities, both are needed together.
EQUIVALENT: Mapping[str, tuple[str, ...]] = {
    **dict.fromkeys(
        (
            "register-job", "revert-job", "stable-job", "evaluate-job", "plan-job", "tag-job-version", "purge-job",
            "fail-deployment", "pause-deployment", "promote-deployment", "unblock-deployment", "cancel-deployment",
            "set-alloc-health-deployment", "gc-allocation", "pause-allocation", "delete-service-registration",
            "scale-job", "parse-job",
        ),
        ("submit-job",),
    ),
    "submit-job": ("register-job",),
    "deregister-job": ("submit-job", "purge-job"),
    "force-periodic-job": ("dispatch-job", "submit-job"),
    "read-logs": ("read-fs",),
    "read-job-scaling": ("read-job",),
    "list-scaling-policies": ("list-jobs read-job",),
    "read-scaling-policy": ("list-jobs read-job",),
    "csi-list-volume": ("csi-read-volume", "csi-mount-volume", "list-jobs"),
    "csi-read-volume": ("csi-mount-volume", "read-job"),
    "mount-readonly": ("mount-readwrite",),
}  # fmt: skip
#: For each scope, short names for groups of capabilities. The first group that is completely granted is used.
_GROUPS: Mapping[str, Mapping[str, Sequence[str]]] = {
    "namespace": {
        "write": LEVELS["namespace"]["write"],
        "read": LEVELS["namespace"]["read"],
        # A permission change consists of exactly these if `read` became `write`.
        "write beyond read": [c for c in LEVELS["namespace"]["write"] if c not in LEVELS["namespace"]["read"]],
        "scale": LEVELS["namespace"]["scale"],
    },
    **{
        scope: {level: LEVELS[scope][level] for level in ("write", "read")}
        for scope in ("node_pool", "host_volume", "sentinel")
    },
    "operator": {"write": SCOPES["operator"], "read": ("read", *LEVELS["operator"]["read"])},
    **{scope: {"write": SCOPES[scope]} for scope in ("agent", "node", "quota")},
    "plugin": {"read": SCOPES["plugin"]},
}
#: Descriptions of levels and capabilities. `explain()` has a generic fallback for the others.
MEANINGS: Mapping[str, Mapping[str, str]] = {
    MANAGEMENT: {"all": "everything (management)"},
    "namespace": {
        "write": "submit jobs, run commands in allocations",
        "read": "see jobs",
        "write beyond read": "submit jobs, run commands in allocations",
        "scale": "scale jobs",
        "submit-job": "submit jobs",
        "alloc-exec": "run commands in allocations",
        "alloc-node-exec": "run commands on nodes",
        "alloc-lifecycle": "restart allocations",
        "read-logs": "read logs",
        "read-fs": "read files of allocations",
    },
    "variable": {"list": "see the names of variables", "read": "read variables", "destroy": "delete variables"},
    "node": {"write": "drain nodes"},
    "operator": {
        "write": "operate the servers",
        "read": "see the settings of the servers",
        "snapshot-save": "save snapshots",
    },
    "agent": {"write": "operate agents"},
}
_VERBS = {"read": "see", "list": "see", "write": "change"}


@dataclass(frozen=True, slots=True)
class RequiredPermission:
    scope: str  # one of `SCOPES`
    #: Each of them is enough, and all capabilities in it are needed. For example, `read-scaling-policy` alone or
    #: `list-jobs` and `read-job` together: `[("read-scaling-policy",), ("list-jobs", "read-job")]`.
    alternatives: Sequence[tuple[str, ...]]
    name: str | None = None  # the namespace, node pool or host volume; None for any
    path: str | None = None  # the path of a variable


def required_right(
    capability: str, namespace: str | None, path: str | None, scope: str | None, name: str | None
) -> RequiredPermission:
    """Return the permission that the arguments of `who_could()` describe, with equivalent capabilities."""
    subject = f"The capability {capability!r:.60}"
    if scope is not None and scope not in SCOPES:
        raise SnapshotError(f"There is no scope {scope!r:.60}.", advice=suggest(scope, list(SCOPES)))
    if capability == MANAGEMENT:
        scope, capability = MANAGEMENT, "all"
    if scope is None:
        scope = "variable" if path is not None else _only_scope(capability)
    if capability not in SCOPES[scope]:
        message = f"There is no capability {capability!r:.60} in the scope {scope}."
        raise SnapshotError(message, advice=suggest(capability, SCOPES[scope]))
    if scope == "variable" and path is None:
        raise SnapshotError(f"{subject} applies to variables.", advice="Specify the variable's path.")
    for parameter, value, scopes in (
        ("path", path, ("variable",)),
        ("namespace", namespace, ("namespace", "variable")),
        ("name", name, ("node_pool", "host_volume")),
    ):
        if value is not None and scope not in scopes:
            raise SnapshotError(
                f"{subject} belongs to the scope {scope}, which has no {parameter}.",
                advice=f"Omit the {parameter}.",
            )
    alternatives = [capability]
    if scope in ("namespace", "host_volume"):
        alternatives += EQUIVALENT.get(capability, ())
    return RequiredPermission(
        scope, [tuple(each.split()) for each in alternatives], namespace if name is None else name, path
    )


def is_capability(name: str) -> bool:
    return name == MANAGEMENT or any(name in capabilities for capabilities in SCOPES.values())


def _only_scope(capability: str) -> str:
    """Return the scope of a capability. It is an error if there are several or none."""
    scopes = [scope for scope, capabilities in SCOPES.items() if capability in capabilities]
    if not scopes:
        known = dict.fromkeys(chain.from_iterable(SCOPES.values()))
        raise SnapshotError(f"There is no capability {capability!r:.60}.", advice=suggest(capability, list(known)))
    if len(scopes) > 1:
        message = f"The capability {capability!r:.60} exists in several scopes: {', '.join(scopes)}."
        raise SnapshotError(message, advice="Specify the scope, or a variable's path.")
    return scopes[0]


# -- the permissions in an Acl


def iter_acl_blocks(acl: Acl) -> Iterator[tuple[str, str, str, set[str]]]:
    """Yield the scope, name, path and capabilities of each block of an Acl."""
    for scope, grants in acl.grants.items():
        for rule, capabilities in sorted(grants.by_name.items()):
            yield scope, *split_name(rule), capabilities


def summarize_acl(acl: Acl) -> Iterator[str]:
    """Yield a summary of each block of an Acl: `namespace *: write`."""
    for scope, name, path, capabilities in iter_acl_blocks(acl):
        block = f"variables {path} of {name}" if scope == "variable" else f"{scope} {name}".strip()
        yield f"{block}: {short(scope, capabilities) or 'nothing'}"


def explain(scope: str, capability: str) -> str:
    """Return a description of a level or capability: `drain nodes`."""
    noun = scope.replace("_", " ")
    if known := MEANINGS.get(scope, {}).get(capability):
        return known
    if capability in _VERBS:
        return f"{_VERBS[capability]} {noun}s"
    return capability.replace("-", " ")


def explain_all(scope: str, capabilities: set[str]) -> str:
    """Return a description of capabilities: `see jobs, read logs`."""
    return listed(list(dict.fromkeys(explain(scope, part) for part in _level_and_extras(scope, capabilities))))


def short(scope: str, capabilities: set[str]) -> str:
    """Return a summary of capabilities. A level, such as `write`, replaces all capabilities that it includes."""
    return listed(_level_and_extras(scope, capabilities))


def _level_and_extras(scope: str, capabilities: set[str]) -> list[str]:
    """Return the highest level that is completely granted, and the capabilities that it does not include."""
    rest, parts = set(capabilities), []
    for level, full in _GROUPS.get(scope, {}).items():
        if rest.issuperset(full):
            rest.difference_update(full)
            parts.append(level)
            break
    return [*parts, *(rest & {DENY}), *in_order(scope, rest)]


def in_order(scope: str, capabilities: Set[str]) -> list[str]:
    """Return capabilities without `deny`: first the known ones in their usual order, then the others."""
    known = [capability for capability in SCOPES.get(scope, ()) if capability in capabilities]
    return [*known, *sorted(capabilities - {DENY, *known})]


def listed(texts: Sequence[str]) -> str:
    """Join strings with commas. If there are more than seven, list six and count the rest."""
    return text.listed(texts, 6 if len(texts) > 7 else 7)
