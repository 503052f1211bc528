"""Explains the constraints that Nomad adds to a job when it is registered. No job file has them.

Source: jobImpliedConstraints in nomad/job_endpoint_hooks.go in Nomad.
"""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import NamedTuple

from snapkit.analysis.health.constraints import Constraint


class Requirement(NamedTuple):
    """What an implicit constraint stands for."""

    attribute: str  # a pattern
    operand: str
    ability: str  # continues `no node`
    because: str  # the setting of the job for which Nomad adds it


REQUIREMENTS = (
    Requirement(
        "attr.consul.*version", "semver", "reports a connection to Consul", 'a service lacks provider = "nomad"'
    ),
    Requirement("attr.vault.*version", "semver", "reports a connection to Vault", "a task has a vault block"),
    Requirement(
        "attr.plugins.cni.version.consul-cni",
        "semver",
        "has the consul-cni plugin",
        "a service uses a transparent proxy",
    ),
    Requirement("attr.plugins.cni.version.*", "semver", "has the CNI plugins", 'a network has mode = "bridge"'),
    Requirement("attr.plugins.secrets.*.version", "is_set", "has its secrets provider", "a task has a secret block"),
    Requirement(
        "attr.nomad.service_discovery", "=", "has Nomad service discovery enabled", 'a service has provider = "nomad"'
    ),
    Requirement("attr.os.signals", "set_contains", "supports its signals", "a task has a change_signal or kill_signal"),
)


def requirement(constraint: Constraint) -> Requirement | None:
    """Return the meaning of a constraint of the kind that Nomad adds. None for other constraints."""
    for each in REQUIREMENTS:
        if constraint.operand == each.operand and fnmatchcase(constraint.attribute, each.attribute):
            return each
    return None
