"""Decides which changes of a node matter: those of the fields that scheduling uses.

Source: Nomad's scheduler/feasible.go (what a node must have), and scheduler/rank.go (what must fit on it).
"""

from __future__ import annotations

import re
from typing import Any

from snapkit._internal.schema.codec import NIL, text_field, unpack
from snapkit.analysis.records.field_diff import FieldChange

#: The fields that servers set when a user drains a node, or changes its eligibility.
AVAILABILITY = ("SchedulingEligibility", "DrainStrategy")
#: The fields that an operator sets in the client's configuration, or with `nomad node meta apply`.
CONFIGURED = (
    "Name", "Datacenter", "NodePool", "NodeClass", "NodeMaxAllocs", "Meta", "HostVolumes", "HostNetworks",
    "ReservedResources",
)  # fmt: skip
#: The paths of the values that a client detects on its host.
_DETECTED = re.compile(
    r"""Attributes.*
    | Drivers(\.[\w-]+|\[".*"\])?(\.Detected|\.Healthy)?
    | CSINodePlugins(\.[\w-]+|\[".*"\])?(\.Healthy|\.NodeInfo\.(MaxVolumes|AccessibleTopology).*)?
    | NodeResources\.(Cpu|Memory|Disk|NodeNetworks|MinDynamicPort|MaxDynamicPort).*
    | NodeResources\.Devices(\[".*?"\](\.Instances(\[".*"\](\.Healthy)?)?)?)?""",
    re.VERBOSE,
)
#: Free disk space and clock speed. A client measures them again at every start.
_MEASURED = re.compile(
    r"NodeResources\.(Disk\.DiskMB|Cpu\.CpuShares|Memory\.MemoryMB)"
    r'|Attributes\["(cpu\.(totalcompute|usablecompute)|memory\.totalbytes)"\]'
)
#: Attributes that change by themselves. `_MEASURED` has the values that Nomad computes from them.
_VOLATILE = re.compile(r'Attributes\["(unique\.storage\.bytes(free|total)|cpu\.frequency.*)"\]')
MEASUREMENT_NOISE = 0.01  # the share by which two measurements of the same host can differ


def is_configured(change: FieldChange) -> bool:
    """Whether only an operator can have made a change of a node."""
    return _top_level_field(change) in CONFIGURED


def affects_scheduling(change: FieldChange) -> bool:
    """Whether a change of a node can change which allocations it gets."""
    was = unpack(change.before or NIL)
    now = unpack(change.after or NIL)
    if change.path == "NodePool":  # before 1.6, all nodes were in the default pool
        return (was or b"default") != (now or b"default")
    if is_configured(change) or _top_level_field(change) in AVAILABILITY:
        return True
    if change.path == 'Attributes["os.signals"]':  # the order is random
        return set(text_field(was).split(",")) != set(text_field(now).split(","))
    if _MEASURED.fullmatch(change.path):
        return not _are_close(was, now)
    return bool(_DETECTED.fullmatch(change.path)) and not _VOLATILE.fullmatch(change.path)


def _top_level_field(change: FieldChange) -> str:
    return re.split(r"[.\[]", change.path, maxsplit=1)[0]


def _are_close(was: Any, now: Any) -> bool:
    try:
        return abs(int(now) - int(was)) <= MEASUREMENT_NOISE * int(was)
    except (TypeError, ValueError, OverflowError):
        return False
