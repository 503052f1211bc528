"""What can be wrong with a job, as values that other code can decide by."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import NamedTuple

from snapkit.errors import as_sentence

MAX_FAULTS = 5  # that a job keeps of one kind in one task. On a thousand nodes, each can have its own text


class Kind(StrEnum):
    """A way in which a job fails. Each has an entry in `investigate/why/fault_facts.py`."""

    # It has no node.
    UNPLACED = auto()
    NODE_LOST = auto()
    PREEMPTED = auto()
    # Its process ran.
    EXITED = auto()
    EXITED_ZERO = auto()  # Nomad restarts the task of a service even then
    OUT_OF_MEMORY = auto()
    CHECK_FAILED = auto()  # check_restart killed it
    UNHEALTHY = auto()  # it runs, but its deployment marked it unhealthy
    # The client could not start or keep the task.
    IMAGE = auto()  # the registry does not have it, or its name is invalid
    REGISTRY_AUTH = auto()
    REGISTRY_DOWN = auto()  # it is unreachable, or limits the rate of pulls
    VAULT = auto()
    TEMPLATE = auto()
    ARTIFACT = auto()
    DRIVER = auto()
    SETUP = auto()
    SLOW_START = auto()  # a step of its start takes too long
    NOT_STARTED = auto()  # the client has not begun with its tasks, for example because it waits for a volume
    VOLUME_CLAIMED = auto()
    # The job as a whole.
    COLLECTED = auto()  # it failed, and the garbage collector has deleted the evidence
    NEVER_RAN = auto()  # an earlier version runs in place of the current one
    AWAITS_PROMOTION = auto()
    HUNG_RUN = auto()
    TIMED_OUT = auto()  # Nomad killed it after max_run_duration
    LOST_ADDRESS = auto()  # its service is registered at an address that its node no longer has
    STOPPED = auto()
    UNKNOWN_VALUE = auto()  # it has a type or a status of a newer Nomad
    OTHER = auto()
    # Notes, which a job that works can have, too.
    RESTARTED = auto()
    ROLLED_BACK = auto()


class Fault(NamedTuple):
    """One thing that is wrong with a job, with Nomad's evidence."""

    kind: Kind
    summary: str  # a few words, for a table
    detail: str = ""  # sentences that name the task, the check and the amounts
    job: str = ""  # the ID of the job. In the health of a parent job, that of its run
    group: str = ""
    task: str = ""
    alloc: str = ""  # an ID
    deployment: str = ""  # the ID of the active deployment that it is about
    volume: str = ""  # the ID of the CSI volume that it waits for
    time: int = 0  # of its task event, in Unix nanoseconds. 0: unknown
    started: bool = False  # whether a process ran, so that it can have logs
    #: What the scheduler recorded against the nodes, such as `meta.rack`, `distinct_hosts` or `memory`.
    blockers: tuple[str, ...] = ()
    exit_code: str = ""  # of the kind EXITED, as Nomad recorded it. Empty if a signal ended the process
    lacked_servers: bool = False  # of the kind TEMPLATE: whether the client got no answer from the servers
    lacks_evaluation: bool = False  # whether Nomad could place an allocation, but no evaluation asks for that
    has_full_detail: bool = False  # whether `detail` has all facts of `summary`, and so can replace it
    predicate: str = ""  # continues `Task "web"`. `located()` knows the task, and writes `detail` from it

    @property
    def sentences(self) -> tuple[str, ...]:
        """The facts of the summary and the detail."""
        if self.has_full_detail:
            return (self.detail,)
        lead = f'Nomad can\'t place an allocation of task group "{self.group}".' if self.blockers else ""
        return tuple(filter(None, (lead, as_sentence(self.summary), self.detail)))
