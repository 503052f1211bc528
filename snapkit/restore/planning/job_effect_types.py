"""What a restore does to one job, as values. The plan's table and its findings about the nodes derive from them."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Literal, TypeAlias

import msgspec

from snapkit._internal.model.statuses import BATCH_TYPES
from snapkit.restore.messages import node_label
from snapkit.restore.planning.object_effects import ChangeKind

#: `down` should run, and has no allocation. `idle` needs none: it is periodic, parameterized or scaled to 0.
JobState: TypeAlias = Literal["running", "down", "idle", "stopped", "finished", "absent", "unknown"]
#: `pinned-port` is the static port of a job that can't move to another node.
RestartReason: TypeAlias = Literal["pinned-port", "static-port", "csi-claim", "predecessor"]
#: `at once` and `on schedule` happen even if the clients return.
RelocationKind: TypeAlias = Literal["placed", "runs again", "no client", "not replaced", "at once", "on schedule"]
#: What a client shows of a sticky disk. `gone`: it has no data there. `unknown`: it does not show the files.
SaveState: TypeAlias = Literal["unsaved", "saved", "gone", "unknown"]


class _Value(msgspec.Struct, frozen=True, omit_defaults=True, repr_omit_defaults=True):
    """Defaults are omitted, because a plan and its journal store a value for each job of the cluster."""


class Allocations(_Value, frozen=True):
    """Some allocations of a job."""

    count: int = 0
    versions: tuple[int, ...] = ()  #: Of the job
    nodes: tuple[str, ...] = ()  #: Their names

    def __bool__(self) -> bool:
        return self.count > 0


NONE = Allocations()


class StickyDisk(_Value, frozen=True):
    """The sticky data of an allocation."""

    group: str
    allocation: str
    node: str
    to_allocation: str = ""  #: The restored allocation that should get the data, if there is one
    to_node: str = ""  #: Its node, if that is another one
    is_late: bool = False  #: Whether the data can be unpacked only after the upload
    name: str = ""  #: Of its replica, such as `pg.db[0]`
    save: SaveState = "unsaved"
    started_empty: bool = False  #: Whether the restored allocation has ended without handing its own data on


class AgentRestart(_Value, frozen=True):
    """The agents that have to be restarted before a job's replacements can start."""

    reason: RestartReason
    nodes: tuple[str, ...]


class CsiClaims(_Value, frozen=True):
    """The claims of allocations without a process."""

    volumes: tuple[str, ...]
    nodes: tuple[str, ...]


class VolumeEffect(_Value, frozen=True):
    """A change to the record of a volume that a job asks for."""

    table: str
    key: tuple[str, ...]
    name: str
    happens: ChangeKind


class DeploymentEffect(_Value, frozen=True):
    """A restored deployment that has not succeeded."""

    status: str
    prediction: str
    advice: str
    command: str


class Relocation(_Value, frozen=True):
    """What Nomad does with a task group if the backup's clients that are not connected never return."""

    kind: RelocationKind
    group: str
    nodes: tuple[str, ...] = ()  #: The names of the first few clients that fit
    node_count: int = 0  #: Of all that fit
    needs: tuple[str, ...] = ()  #: Its certain obstacles, such as `the datacenter home`
    leaves_data: bool = False  #: Whether it has a sticky disk or a writable host volume
    doubt: str = ""  #: Why Nomad may do the opposite of `kind`. Empty if no reason is known

    @property
    def where(self) -> str:
        """Such as ` on a or b`. Empty if no client fits."""
        if self.node_count > len(self.nodes):
            return f" on any of {self.node_count:,} nodes"
        return f" on {' or '.join(self.nodes)}" if self.nodes else ""

    def with_labels(self, rebuilt: Collection[str]) -> Relocation:
        """Return a copy for a sentence, which says `the new w1` if an old node has that name too."""
        return msgspec.structs.replace(self, nodes=tuple(node_label(name, "new", rebuilt) for name in self.nodes))


class JobEffect(_Value, frozen=True):
    """The effect of a restore on one job."""

    namespace: str
    id: str
    type: str
    now: JobState
    after: JobState  #: In the restored state
    definition: ChangeKind | None = None  #: What happens to its record. None for the children of other jobs
    running: Allocations = NONE  #: Now
    restored: Allocations = NONE  #: Those that run in the restored state
    stopping: Allocations = NONE  #: They run now, and their clients stop and delete them
    disconnected: Allocations = NONE  #: The same, but their clients are disconnected, so they may keep running
    finished: Allocations = NONE  #: They have ended, and their clients delete their directories
    dead: Allocations = NONE  #: Restored as running, although they have ended
    reserving: Allocations = NONE  #: Those whose ports and memory can stay reserved until their agents are restarted
    on_lost_nodes: Allocations = NONE  #: Restored on nodes that are gone
    #: New servers can't tell whether the restored allocations still run. `possible_disks`, `agent_restart`,
    #: `csi_claims` and `repeats_poststop` then apply only if those were replaced since the backup.
    may_be_replaced: bool = False
    disks: tuple[StickyDisk, ...] = ()  #: Those that the clients delete
    possible_disks: tuple[StickyDisk, ...] = ()  #: As the backup has them
    may_lack_disk: bool = False  #: A dead sticky allocation was collected, and no other has its data
    agent_restart: AgentRestart | None = None
    csi_claims: CsiClaims | None = None
    repeats_poststop: bool = False  #: Whether a client can run the poststop task of an ended allocation again
    volumes: tuple[VolumeEffect, ...] = ()
    deployment: DeploymentEffect | None = None
    relocations: tuple[Relocation, ...] = ()
    is_down: bool = False  #: Whether it is down now despite its allocations. Only checked if it is affected

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.id

    @property
    def is_batch(self) -> bool:
        return self.type in BATCH_TYPES

    @property
    def kept(self) -> int:
        """The number of allocations that keep running."""
        return self.running.count - self.stopping.count - self.disconnected.count

    @property
    def starts_again(self) -> bool:
        """Whether the job has been ended since the backup, and Nomad or the repair starts it again."""
        if self.is_batch and self.dead:  # The repair leaves it alone.
            return False
        return self.now in ("stopped", "finished", "absent", "idle") and self.after in ("running", "down")

    @property
    def ends(self) -> bool:
        """Whether the job is active now, and not in the restored state."""
        if self.now == self.after:
            return False
        return self.now in ("running", "down", "idle") and self.after in ("stopped", "finished", "absent", "idle")

    @property
    def gets_saved_data(self) -> bool:
        """Whether a restored allocation needs the data of a disk that the clients delete."""
        return any(disk.to_allocation for disk in self.disks)

    @property
    def waits_for_data(self) -> bool:
        """Whether a restart right after the upload would give it an old or empty disk, even if its data was saved."""
        return any(disk.is_late for disk in self.disks)

    @property
    def unsaved_disks(self) -> tuple[StickyDisk, ...]:
        """Those of `disks` whose data would be lost."""
        return tuple(disk for disk in self.disks if disk.save in ("unsaved", "unknown"))

    @property
    def is_affected(self) -> bool:
        """Whether more happens to it than the deletion of finished allocations."""
        allocations = self.stopping, self.disconnected, self.dead, self.on_lost_nodes
        states = self.definition, self.may_be_replaced, self.starts_again, self.ends, self.deployment
        return any((*allocations, *states, self.disks, self.volumes, self.relocations))


def unsaved_allocations(jobs: Iterable[JobEffect]) -> frozenset[str]:
    """Return the IDs of the allocations whose sticky data would be lost."""
    return frozenset(disk.allocation for job in jobs for disk in job.unsaved_disks)
