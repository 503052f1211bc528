"""Collects the changes that can explain the outage of a job, and ranks them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import takewhile

import msgspec

from snapkit.analysis.actions import Action
from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.records import CsiVolume, Job, JobGroup, decoded
from snapkit.analysis.health.schedule import is_parent
from snapkit.analysis.health.specs import Service
from snapkit.analysis.why.capacity import EVACUATIONS
from snapkit.analysis.why.course import day_of
from snapkit.analysis.why.inquiry import Inquiry, Suspect, Weight, is_off
from snapkit.analysis.why.launch import Launch
from snapkit.analysis.why.placement import Nodes
from snapkit.analysis.why.reads import services_read, tasks_of
from snapkit.report.text import key_text

MAX_HOPS = 3  # from a job to the provider of a service that it reads, and so on
MAX_PROVIDERS = 3  # of one service, whose outages are explained in turn
_JOB_NAME = re.compile(r"\$\{NOMAD_JOB_(?:NAME|ID)\}")


def suspects_of(inquiry: Inquiry) -> list[Suspect]:
    """Return the changes that can explain why a job does not work, the most likely first."""
    course = inquiry.course
    if is_off(course.today.spec):
        return _turned_off(inquiry)
    suspects = [*_groups_turned_off(inquiry), *_rescheduled(inquiry), *_placement(inquiry)]
    if course.today.works:
        return _ranked(suspects)
    launch = Launch(inquiry)
    # Without a run, nothing shows whether a periodic job works.
    if course.today.works is None or any(day.fails_to_run for day in course.outage):
        suspects += _launch(inquiry, launch)
    suspects = _ranked(_demoted(inquiry, each) for each in suspects)
    if all(each.weight >= Weight.LATER for each in suspects):
        suspects = _ranked([*suspects, *_last_resorts(inquiry, launch)])
    if suspects and all(each.weight != Weight.TRIGGER for each in suspects):
        suspects = _ranked([*suspects, *_trigger(inquiry, launch, suspects[0].action)])
    return suspects


def _last_resorts(inquiry: Inquiry, launch: Launch) -> Iterator[Suspect]:
    """Yield weaker suspects, for an outage that no change during the series explains."""
    if inquiry.course.today.unplaced:
        yield from (
            each._replace(weight=Weight.FITS) for each in _evacuations(inquiry) if launch.is_in_time(each.action)
        )
    if not inquiry.course.baseline:
        return
    # A cause can be dormant since before the first snapshot.
    earlier = Inquiry(inquiry.record, inquiry.key, inquiry.waiting, looks_back=True)
    for suspect in (*_placement(earlier), *Launch(earlier).blockers()):
        if not inquiry.is_recent(suspect.action):
            yield suspect._replace(weight=max(suspect.weight, Weight.LIKELY))
    if inquiry.course.today.unplaced:  # the scheduler has checks that `placement.py` does not repeat
        yield from launch.releases()
    for action in filter(launch.is_in_time, inquiry.actions("cluster_metadata", ())):
        yield Suspect(action, Weight.LIKELY, "a restore replaced the state that it ran with")


def _ranked(suspects: Iterable[Suspect]) -> list[Suspect]:
    """Return each action once, with its best weight."""
    best: dict[Action, Suspect] = {}
    for suspect in sorted(suspects, key=lambda each: (each.weight, each.is_usual)):
        best.setdefault(suspect.action, suspect)
    return list(best.values())


def _demoted(inquiry: Inquiry, suspect: Suspect) -> Suspect:
    is_late = suspect.weight < Weight.LATER and inquiry.course.baseline and inquiry.is_late(suspect.action)
    return suspect._replace(weight=Weight.LATER) if is_late else suspect


# -- somebody turned it off


def _turned_off(inquiry: Inquiry) -> list[Suspect]:
    """Return the action since which a job has been stopped, scaled to zero or disabled, and the one that deleted it."""
    edits = list(takewhile(lambda edit: is_off(edit.after), reversed(inquiry.record.edits(inquiry.key))))
    if not edits and inquiry.owner != inquiry.key:  # a run that was stopped
        return []
    deletions = [edit for edit in edits[:-1] if edit.after is None and edit.action.action == "purged"]
    return [Suspect(edit.action, Weight.CAUSE, "this is the job itself") for edit in (*edits[-1:], *deletions)]


def _groups_turned_off(inquiry: Inquiry) -> Iterator[Suspect]:
    for group in inquiry.spec.TaskGroups or ():
        if group.Count == 0 and inquiry.course.baseline:
            edit = inquiry.introduced(partial(_has_no_allocations, group.Name))
            if edit is not None and not edit.is_first:
                yield Suspect(edit.action, Weight.FITS, f"the count of its group {group.Name} is 0")


def _has_no_allocations(name: str, job: Job) -> bool:
    group = job.group(name)
    return group is None or group.Count == 0


def _rescheduled(inquiry: Inquiry) -> Iterator[Suspect]:
    """Yield the change of a job's schedule or parameters, if it has not been launched since."""
    spec = inquiry.spec
    if not is_parent(spec) or not inquiry.course.baseline:
        return
    last_run = max((day.subject.CreateIndex for day in inquiry.course.days if day.subject is not None), default=0)
    for edit in reversed(inquiry.own_edits):
        paths = [change.path for change in edit.action.changes]
        if edit.action.latest_index > last_run and any(path.startswith(_LAUNCH_FIELDS) for path in paths):
            yield Suspect(edit.action, Weight.FITS, "this version changed how it is launched, and no run has followed")


_LAUNCH_FIELDS = ("Periodic", "ParameterizedJob")


# -- it has no node


def _placement(inquiry: Inquiry) -> Iterator[Suspect]:
    today = inquiry.course.today
    job = today.subject or inquiry.spec
    evidence = inquiry.evidence
    is_queued = any(each.ID in evidence.backlog for each in evidence.evals_of.get(job.key, ()))
    if not today.works and evidence.is_paused and (is_queued or today.unplaced):
        for action in inquiry.switches("PauseEvalBroker", to=True):
            yield Suspect(action, Weight.CAUSE if is_queued else Weight.LATER, "it needs the scheduler")
    for group in job.TaskGroups or ():
        if group.Name in today.unplaced:
            yield from _csi_volumes(inquiry, group)
            yield from Nodes(inquiry, job, group).suspects(today.unplaced[group.Name])
        elif job.is_system and group.Count > 0:  # on a node that is no longer feasible, Nomad misses no allocation
            yield from Nodes(inquiry, job, group).departures()


def _csi_volumes(inquiry: Inquiry, group: JobGroup) -> Iterator[Suspect]:
    """Yield the changes after which a CSI volume is missing, has no plugin, or is claimed by another job."""
    evidence = inquiry.evidence
    for request in (each for each in group.volumes if each.Type == "csi"):
        key = inquiry.spec.Namespace, request.first_source
        mounts = partial(_mounts, request.Source)
        if (edit := inquiry.introduced(mounts)) and not edit.is_first:
            yield Suspect(edit.action, Weight.FITS, f"this version of it mounts the volume {request.Source}")
        record = evidence.snapshot.records("csi_volumes").get(key)
        if record is None:
            deletions = [each for each in inquiry.actions("csi_volumes", key) if each.action == "deleted"]
            yield from (Suspect(each, Weight.CAUSE, "it mounts this volume") for each in deletions[-1:])
            continue
        volume: CsiVolume = decoded(record, CsiVolume) or CsiVolume()
        writers = filter(None, map(evidence.allocs_by_id.get, volume.WriteAllocs or ()))
        if not request.ReadOnly and volume.AccessMode in ("single-node-writer", "multi-node-single-writer"):
            for other in {(alloc.Namespace, alloc.JobID) for alloc in writers} - {inquiry.key}:
                claims = [each for each in inquiry.edits(other) if mounts(each.after) and not mounts(each.before)]
                yield from (
                    Suspect(each.action, Weight.CAUSE, f"this job claims its volume {key[1]}") for each in claims
                )
        runs_plugin = partial(_runs_plugin, volume.PluginID)
        yield from _outages(inquiry, _jobs_ever(inquiry, runs_plugin), f"the plugin of its volume {key[1]}")


def _mounts(source: str, job: Job | None) -> bool:
    groups = () if job is None or is_off(job) else job.TaskGroups or ()
    return any(volume.Source == source for group in groups for volume in group.volumes)


def _runs_plugin(plugin: str, job: Job) -> bool:
    return any(task.CSIPluginConfig and plugin == task.CSIPluginConfig.ID for _, task in tasks_of(job))


# -- it does not run on its node


def _launch(inquiry: Inquiry, launch: Launch) -> list[Suspect]:
    """Return the suspects of a job whose tasks fail."""
    blockers = list(launch.blockers())
    if launch.is_blocked:
        return blockers  # no process has started, so nothing else can have failed
    releases = launch.releases()
    inputs = [*launch.changed_inputs(), *_services(inquiry, launch)]
    inputs.sort(key=lambda each: each.action.latest_index, reverse=True)  # the last one before the failure first
    if launch.has_started_well and inputs:
        return [*blockers, *inputs, *(each._replace(is_usual=True) for each in releases)]
    return [*blockers, *releases, *inputs]


def _services(inquiry: Inquiry, launch: Launch) -> Iterator[Suspect]:
    """Yield the changes of the services that a job reads, and the causes of their providers' outages."""
    for task, name in dict.fromkeys(services_read(inquiry.spec)):
        offers = partial(_offers, name, inquiry.spec.Namespace)
        providers = _jobs_ever(inquiry, offers)
        failed = [key for key in providers if not _works_now(inquiry, key, offers)]
        weight = Weight.FITS if len(failed) == len(providers) else Weight.LIKELY
        for key in providers:
            for edit in inquiry.edits(key):
                was, now = (None if is_off(job) else offers(job) or None for job in (edit.before, edit.after))
                is_known = edit.before is not None or (edit.is_first and inquiry.course.baseline)
                if was != now and is_known and launch.may_explain(edit.action, task):
                    is_withdrawn = now is None and key in failed
                    link = f"it reads the service {name} of this job"
                    yield Suspect(edit.action, weight if is_withdrawn else Weight.LIKELY, link)
        # A task that started well while a provider was down does not need it.
        started = inquiry.course.last_start(task)
        needed = [key for key in failed[:MAX_PROVIDERS] if inquiry.record.course(key).outage[0].time >= started]
        for suspect in _outages(inquiry, needed, f"its service {name}"):
            if launch.is_in_time(suspect.action):
                yield suspect._replace(weight=max(weight, suspect.weight))


def _offers(query: str, namespace: str, job: Job | None) -> list[tuple[Service, list[int]]]:
    """Return the services of a job that match `name` or `tag.name`, each with the static ports of its group."""
    if job is None:
        return []
    tag, _, name = query.rpartition(".")
    offers = []
    for group in job.TaskGroups or ():
        services = [*group.services, *(service for task in group.tasks for service in task.Services or ())]
        for service in services if group.Count > 0 else ():
            is_visible = job.Namespace == namespace or service.Provider != "nomad"
            has_name = _JOB_NAME.sub(lambda _: job.ID, service.Name) == name
            if is_visible and has_name and (not tag or tag in (service.Tags or ())):
                # Other tags, such as that of a release, don't change what the reader gets.
                offers.append((msgspec.structs.replace(service, Tags=None), group.static_ports))
    return offers


def _works_now(inquiry: Inquiry, key: JobKey, offers: Callable[[Job | None], object]) -> bool:
    day = day_of(inquiry.record.latest, key)
    return day.works is not False and bool(offers(day.spec))


def _jobs_ever(inquiry: Inquiry, matches: Callable[[Job], object]) -> list[JobKey]:
    """Return the other jobs that match now, or did before a change."""
    jobs = [*inquiry.record.jobs]
    for key in inquiry.record.table("jobs"):
        if len(key) == 2:
            jobs += [edit.before for edit in inquiry.edits((key[0], key[1])) if edit.before is not None]
    return list(dict.fromkeys(job.key for job in jobs if job.key != inquiry.key and matches(job)))


def _outages(inquiry: Inquiry, providers: Sequence[JobKey], provided: str) -> Iterator[Suspect]:
    """Yield the causes of the outages of the jobs that provide something."""
    if len(inquiry.waiting) >= MAX_HOPS:
        return
    down = [
        key for key in providers if key not in inquiry.waiting and day_of(inquiry.record.latest, key).works is False
    ]
    for key in down[:MAX_PROVIDERS]:
        for suspect in suspects_of(Inquiry(inquiry.record, key, [*inquiry.waiting, inquiry.key])):
            if suspect.weight < Weight.LATER:
                yield suspect._replace(link=f"{key_text(key)} provides {provided}, and is down: {suspect.link}")


# -- triggers


def _trigger(inquiry: Inquiry, launch: Launch, cause: Action) -> Iterator[Suspect]:
    """Yield the first action after the cause that replaced the allocations which still worked."""
    good = inquiry.course.last_good
    if good is None:
        return
    triggers = list(_evacuations(inquiry))
    if (cause.table, cause.key) != ("jobs", inquiry.owner):
        edits = [edit for edit in inquiry.own_edits if edit.action.action == "registered"]
        triggers += [Suspect(edit.action, Weight.TRIGGER, "this version replaced its allocations") for edit in edits]
    triggers += [Suspect(action, Weight.TRIGGER, "this was its allocation") for action in _stopped_allocs(inquiry)]
    since = max(good.index, cause.limits[0])
    triggers = [each for each in triggers if each.action.latest_index > since and launch.is_in_time(each.action)]
    yield from sorted(triggers, key=lambda each: each.action.latest_index)[:1]


def _evacuations(inquiry: Inquiry) -> Iterator[Suspect]:
    """Yield the actions that took away a node on which the job ran."""
    good = inquiry.course.last_good
    for node in sorted(inquiry.course.nodes):
        for action in inquiry.actions("nodes", (node,)):
            if action.action in EVACUATIONS and (good is None or action.latest_index > good.index):
                yield Suspect(action, Weight.TRIGGER, "it ran on this node")


def _stopped_allocs(inquiry: Inquiry) -> Iterator[Action]:
    """Yield the actions on the allocations of a job. Only a Raft log has them."""
    for alloc in sorted({alloc for day in inquiry.course.days for alloc in day.allocs}):
        yield from inquiry.actions("allocs", (alloc,))
