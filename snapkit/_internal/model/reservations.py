"""The rule by which Nomad's scheduler adds up the CPU and memory of an allocation's tasks.

An allocation passes through three phases: prestart, main and poststop. It reserves what its largest phase needs.
Source: AllocatedResources.Comparable in Nomad's nomad/structs.
"""

from __future__ import annotations

from collections.abc import Iterable

from snapkit._internal.model.tasks import Lifecycle

HOOKS = ("prestart", "poststart", "poststop")
PHASES = ("prestart", "main", "poststop")
#: Nomad 1.9.2 began to count poststart tasks. It is also the first release whose snapshots lack this table.
BEFORE_POSTSTART = "time_table"


def phases_of(hook: str, *, is_sidecar: bool, counts_poststart: bool) -> tuple[str, ...]:
    """Return the phases in which a task counts. `hook` is that of its lifecycle block, or ""."""
    if hook == "prestart" and is_sidecar:
        return ("prestart", "main") if counts_poststart else PHASES
    if hook in ("prestart", "poststop"):
        return (hook,)
    if hook == "poststart" and not counts_poststart:
        return ()
    return ("main",)


def peak(amounts: Iterable[tuple[Lifecycle | None, int]], *, counts_poststart: bool) -> int:
    """Return the total of the largest phase, from the lifecycle and the amount of each task."""
    totals = dict.fromkeys(PHASES, 0)
    for lifecycle, amount in amounts:
        hook, is_sidecar = (lifecycle.Hook, lifecycle.Sidecar) if lifecycle else ("", False)
        for phase in phases_of(hook, is_sidecar=is_sidecar, counts_poststart=counts_poststart):
            totals[phase] += amount
    return max(totals.values())
