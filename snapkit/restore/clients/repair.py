"""Restarts the jobs that have no processes after a restore, and waits for jobs to run."""

from __future__ import annotations

import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeAlias

from snapkit._internal.display.text import key_text
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.services import Registration
from snapkit._internal.model.statuses import LONG_RUNNING_TYPES
from snapkit._internal.progress import phase
from snapkit.client.client import Client
from snapkit.client.polling import poll
from snapkit.restore.clients import dead_allocations
from snapkit.restore.clients.dead_addresses import KeptAddress, dead_addresses, delete_addresses
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.job_watch_result import Allocation, State, Workloads
from snapkit.restore.clients.restart_safety import JobTraits, live_traits
from snapkit.restore.clients.wait_for_removed_tasks import NewerTasks
from snapkit.restore.journal import Journal
from snapkit.restore.options import Tell
from snapkit.restore.sticky_disks.hand_over import HandOver

POLL_INTERVAL = 2.0  # seconds between two polls of the jobs
MIN_START_TIMEOUT = 60.0  # seconds for a replacement to start, which may have to pull an image
REPORT_DELAY = 6.0  # seconds in which a restarted client reports, and Nomad places what waited for that
#: How often a job is restarted. A replacement can fail because a newer task, which is being killed, has its port.
MAX_ATTEMPTS = 3

#: Is called before a write, with the allocations to replace and the addresses to delete. It raises an error to refuse.
ConfirmRepair: TypeAlias = Callable[[Sequence[Allocation], Sequence[Registration]], object]


@dataclass(slots=True)
class Repair:
    """What a repair has done."""

    restarted: dict[JobKey, int] = field(default_factory=dict)  # with the index of its newest allocation before that
    left: list[Allocation] = field(default_factory=list)  # dead, sticky allocations whose turn has not come
    hands_over: bool = False  # whether the next repair replaces those, or the operator
    deleted_addresses: int = 0
    kept_addresses: list[KeptAddress] = field(default_factory=list)  # those that the last attempt could not delete
    held: set[JobKey] = field(default_factory=set)  # the lost jobs that it was too early to restart
    outlasting: set[JobKey] = field(default_factory=set)  # those of them whose newer tasks outlast the wait
    replaced: list[Allocation] = field(default_factory=list)  # the dead allocations of the restarted jobs
    only: Collection[JobKey] | None = None  # the jobs to which the operator has limited it
    without_data: set[str] = field(default_factory=set)  # the IDs of the held allocations that lack their saved disks
    in_place: list[Allocation] = field(default_factory=list)  # the held ones that an agent restart has to start
    #: The names of the nodes that had the replaced allocations, by job and group.
    origins: defaultdict[tuple[JobKey, str], set[str]] = field(default_factory=lambda: defaultdict(set))


class Repairer:
    """Replaces each dead allocation once, and polls the jobs until they run or waiting can't help."""

    def __init__(
        self,
        client: Client,
        journal: Journal,
        watch: JobWatch,
        newer_tasks: NewerTasks,
        confirm: ConfirmRepair,
        tell: Tell,
        disks: HandOver | None = None,
    ) -> None:
        self._client = client
        self._journal = journal
        self._watch = watch
        self._newer_tasks = newer_tasks
        self._confirm = confirm
        self._tell = tell
        self._disks = disks or HandOver(client, journal)
        self._repair = Repair()
        self._handled: set[str] = set()  # the IDs of allocations
        self._awaited: set[str] = set()  # the IDs of those whose newer copies were waited for
        self._attempts: Counter[JobKey] = Counter()
        self._is_confirmed = False
        self._ignoring: Collection[str] = ()
        self._awaits_data = False
        self._traits: dict[JobKey, JobTraits] = {}

    def run(
        self,
        named: Collection[str],
        timeout: float,
        ignoring: Collection[str] = (),
        *,
        awaits_data: bool = False,
        only: Collection[JobKey] | None = None,
        hands_over: bool = False,
        no_hand_over: Collection[JobKey] = (),
    ) -> tuple[Repair, Workloads]:
        """Return what was done, and the last status of the jobs.

        Args:
            named: More jobs to restart, as in `Workloads.to_restart()`.
            timeout: Seconds to wait for the jobs.
            ignoring: The IDs of nodes that ignore the scheduler. Replacements start when their agents are restarted.
            awaits_data: Whether the operator has had no chance yet to put the saved sticky data back.
            only: Restart only these jobs.
            hands_over: Also replace sticky allocations with static ports. Someone has to restart their agents soon.
            no_hand_over: The jobs for which that is left to a later repair.
        """
        self._repair.only = only
        self._repair.hands_over = hands_over
        self._ignoring = ignoring
        self._awaits_data = awaits_data
        workloads = self._replace_and_wait(named, timeout)
        # This comes last, because it blocks nodes.
        if hands_over and not ignoring and self._hand_over(no_hand_over):
            workloads = self._replace_and_wait(named, timeout)
        self._clean_up(workloads)
        for job in self._repair.restarted:
            if workloads.jobs.get(job) in ("running", "degraded") and job not in workloads.down:
                self._tell(f"{key_text(job)} is running again.")
            elif ignoring:  # Its newer tasks may still run.
                self._tell(f"Prepared {key_text(job)} for the restart of the agents.")
            else:
                self._tell(f"{key_text(job)} is not running yet.")
        return self._repair, workloads

    def _replace_and_wait(self, named: Collection[str], timeout: float) -> Workloads:
        workloads = self._watch.read()
        while True:
            workloads = self._wait_for_newer_tasks(workloads, named)
            workloads = self._replace_all(workloads, named)
            started = time.monotonic()
            with phase("Waiting for the jobs") as progress:
                while not self._allocations_to_replace(workloads, named) and (
                    waiting := self._jobs_to_wait_for(workloads, started, timeout)
                ):
                    progress(len(workloads.jobs) - len(waiting), len(workloads.jobs))
                    time.sleep(POLL_INTERVAL)
                    workloads = self._watch.read()
            if not self._allocations_to_replace(workloads, named):
                return workloads

    def _hand_over(self, excluded: Collection[JobKey]) -> bool:
        """Replace sticky allocations that were left, and return whether there were any."""
        left = {dead.id for dead in self._repair.left if dead.job not in excluded}
        if not left:
            return False
        workloads = self._watch.read()
        # The data of a silent client's allocation may still be in use.
        known = [allocation for allocation in workloads.allocations if not allocation.is_incomplete]
        due = [dead for dead in known if dead.id in left and dead.sign not in ("alive", "silent")]
        due = self._hold_without_data(due)
        replaced = dead_allocations.hand_over(self._client, self._journal, due)
        self._note_replaced(replaced, workloads)
        return bool(replaced)

    def _wait_for_newer_tasks(self, workloads: Workloads, named: Collection[str]) -> Workloads:
        """Wait until no job that must run once has a newer task, and hold those back for which that takes too long.

        The other jobs wait too. Their repair could fill the node of a sticky job. It also makes nodes eligible, after
        which Nomad evaluates all their jobs, and replaces a failed allocation by itself.
        """
        while dead := [
            each for each in self._allocations_to_replace(workloads, named) if self._has_to_wait(each, named)
        ]:
            self._awaited.update(allocation.id for allocation in dead)
            self._repair.outlasting.update(self._newer_tasks.wait(dead))
            workloads = self._watch.read()
        return workloads

    def _has_to_wait(self, allocation: Allocation, named: Collection[str]) -> bool:
        if allocation.id in self._awaited or allocation.state == "running" or _is_named(allocation, named):
            return False
        return self._traits_of(allocation.job).must_run_once

    def _traits_of(self, job: JobKey) -> JobTraits:
        if job not in self._traits:
            self._traits[job] = live_traits(self._client, job)
        return self._traits[job]

    def _allocations_to_replace(self, workloads: Workloads, named: Collection[str]) -> list[Allocation]:
        """Return the allocations to replace now."""
        candidates = []
        for allocation in workloads.to_restart(named):
            if not _is_named(allocation, named) and self._is_too_early(allocation):
                self._repair.held.add(allocation.job)
            else:
                candidates.append(allocation)
        for allocation, stopped in workloads.shared_ports():
            # By chance, a replacement can get the dynamic port of its predecessor. The next one gets another.
            if allocation.state == "running" and not allocation.static_ports & stopped.ports:
                candidates.append(allocation)
        unhandled = [allocation for allocation in candidates if allocation.id not in self._handled]
        return [allocation for allocation in unhandled if self._attempts[allocation.job] < MAX_ATTEMPTS]

    def _is_too_early(self, allocation: Allocation) -> bool:
        """Whether a replacement could start with stale data, or beside a newer copy."""
        is_left_out = self._repair.only is not None and allocation.job not in self._repair.only
        if is_left_out or allocation.job in self._repair.outlasting:
            return True
        if not self._ignoring and not self._awaits_data:
            return False
        traits = self._traits_of(allocation.job)
        if traits.is_sticky:
            return True
        # The replacement of a system job starts on its own node, with the restart that stops its newer copy.
        return bool(self._ignoring) and allocation.job_type == "service" and traits.must_run_once

    def _replace_all(self, workloads: Workloads, named: Collection[str]) -> Workloads:
        due = self._hold_without_data(self._allocations_to_replace(workloads, named))
        if not due:
            return workloads
        has_new_job = any(allocation.job not in self._attempts for allocation in due)
        if has_new_job:
            addresses = dead_addresses(self._client, workloads.allocations)
            self._confirm(due, addresses)
            self._is_confirmed = True
            self._delete(addresses)
        due = self._hold_in_place(due)
        self._handled.update(allocation.id for allocation in due)
        self._attempts.update({allocation.job for allocation in due})

        alive = [allocation for allocation in due if allocation.state == "running"]
        dead_allocations.stop(self._client, alive)
        ended = [self._as_its_client_acts(allocation) for allocation in due if allocation.state != "running"]
        replaced = dead_allocations.replace_allocations(self._client, self._journal, ended) if ended else []
        self._repair.left += ended
        self._note_replaced(replaced, workloads)
        return self._watch.read()

    def _hold_without_data(self, due: Sequence[Allocation]) -> list[Allocation]:
        """Hold back the dead allocations whose saved disks are not in place, and return the others."""
        lacking = [each for each in due if each.state != "running" and self._disks.lacks_data(each)]
        self._repair.without_data.update(each.id for each in lacking)
        # Any evaluation of a job replaces its failed allocations, so its other replicas have to wait too.
        jobs = {each.job for each in lacking if each.state == "failed"}
        return self._without_held(due, [*lacking, *(each for each in due if each.job in jobs)])

    def _hold_in_place(self, due: Sequence[Allocation]) -> list[Allocation]:
        """Hold back the dead allocations whose clients would delete the data at a stop, and return the others."""
        at_risk = self._disks.keep_in_place([each for each in due if each.state != "running"])
        due = self._hold_without_data(due)
        in_place = [each for each in at_risk if each in due]
        self._repair.in_place += in_place
        return self._without_held(due, in_place)

    def _without_held(self, due: Sequence[Allocation], held: Sequence[Allocation]) -> list[Allocation]:
        held_ids = {allocation.id for allocation in held}
        self._handled |= held_ids
        self._repair.held.update(allocation.job for allocation in held)
        return [allocation for allocation in due if allocation.id not in held_ids]

    def _note_replaced(self, replaced: Sequence[Allocation], workloads: Workloads) -> None:
        self._repair.replaced += replaced
        replaced_ids = {allocation.id for allocation in replaced}
        self._repair.left = [allocation for allocation in self._repair.left if allocation.id not in replaced_ids]
        for allocation in replaced:
            self._repair.restarted.setdefault(allocation.job, workloads.newest[allocation.job])
            self._repair.origins[allocation.job, allocation.group].add(allocation.node_name)
            if allocation.state != "failed" and not self._ignoring:
                self._tell(f"Stopped allocation {allocation.id[:8]} of {key_text(allocation.job)}.")

    def _as_its_client_acts(self, allocation: Allocation) -> Allocation:
        """Treat an allocation as remembered if its client ignores the scheduler, and so would not report the stop."""
        if allocation.sign == "forgotten" and allocation.node in self._ignoring:
            return replace(allocation, sign="ended")
        return allocation

    def _jobs_to_wait_for(self, workloads: Workloads, started: float, timeout: float) -> set[JobKey]:
        if self._ignoring:
            return set()
        elapsed = time.monotonic() - started
        restarting = (jobs_with(workloads, "starting") & self._repair.restarted.keys()) - workloads.halted
        if elapsed >= timeout:
            return restarting if elapsed < MIN_START_TIMEOUT else set()
        return restarting | may_recover(workloads, elapsed)

    def _clean_up(self, workloads: Workloads) -> None:
        """Delete dead addresses, and have clients collect stopped allocations, so that an agent restart ends them."""
        addresses = dead_addresses(self._client, workloads.allocations)
        stopped_allocs = [stopped for stopped in workloads.leftovers if stopped.sign != "forgotten"]
        if addresses and not self._is_confirmed:
            self._confirm([], addresses)
        self._delete(addresses)
        # `replace_allocations()` has collected the others, but not those whose sticky data has moved since.
        uncollected = []
        for dead in dead_allocations.read_dead_allocations(self._client, stopped_allocs):
            if dead.is_sticky or dead.allocation.id not in self._handled:
                uncollected.append(dead)
        dead_allocations.collect(self._client, uncollected)
        services = {each.job for each in self._repair.replaced if each.job_type in LONG_RUNNING_TYPES}
        dead_allocations.stop_completed(self._client, services - self._repair.held)

    def _delete(self, addresses: Sequence[Registration]) -> None:
        kept = delete_addresses(self._client, self._journal, addresses)
        self._repair.kept_addresses = kept
        self._repair.deleted_addresses += len(addresses) - len(kept)


def _is_named(allocation: Allocation, named: Collection[str]) -> bool:
    return any(name in named for name in allocation.job_names)


def jobs_with(workloads: Workloads, *states: State) -> set[JobKey]:
    """Return the jobs that have an allocation in one of these states."""
    return {allocation.job for allocation in workloads.allocations if allocation.state in states}


def may_recover(workloads: Workloads, elapsed: float) -> set[JobKey]:
    """Return the jobs that are down, and that are worth waiting for after `elapsed` seconds."""
    down = set(workloads.down) - workloads.halted
    lost = jobs_with(workloads, "lost", "failed")
    if elapsed < REPORT_DELAY:
        return down - lost
    blocked = {stopped.job for stopped in workloads.leftovers} - jobs_with(workloads, "starting")
    return down - lost - blocked


@phase("Waiting for the jobs")
def wait_for_jobs(watch: JobWatch, timeout: float) -> Workloads:
    """Look at the jobs until all run that may do so without help, or until the timeout."""
    started = time.monotonic()
    latest: deque[Workloads] = deque(maxlen=1)

    def recovering() -> set[JobKey]:
        latest.append(watch.read())
        return may_recover(latest[-1], time.monotonic() - started)

    poll(recovering, timeout, POLL_INTERVAL)
    return latest[-1]
