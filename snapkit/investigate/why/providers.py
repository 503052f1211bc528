"""Follows an outage to the jobs that a job needs: those that provide its services and its CSI plugins."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from snapkit._internal.model.jobs import Job, JobGroup, JobKey
from snapkit._internal.model.volumes import CsiVolume
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.access.task_reads import services_read, tasks_of
from snapkit.investigate.why.health_history import predicate
from snapkit.investigate.why.job_fields import paths_in
from snapkit.investigate.why.names import job_name, version_name
from snapkit.investigate.why.observations import Attempt, observe
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.series import is_off
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange

MAX_HOPS = 3  # from a job to the provider of a service that it reads, and so on
MAX_PROVIDERS = 3  # of one service, whose outages are explained in turn
_JOB_NAME = re.compile(r"\$\{NOMAD_JOB_(?:NAME|ID)\}")


class Endpoint(NamedTuple):
    """What the users of a service depend on."""

    provider: str
    port_label: str
    address: str
    static_ports: tuple[int, ...]


class ProviderComparison:
    """The jobs that a job needs, as suspects. `explain` returns the suspects of another outage."""

    def __init__(self, outage: Outage, explain: Callable[[Outage], list[SuspectChange]]) -> None:
        self._outage = outage
        self._explain = explain

    def _other_matching_jobs(self, matches: Callable[[Job], object]) -> list[JobKey]:
        return [key for key in self._outage.series.jobs_ever(matches) if key != self._outage.key]

    def _provider_suspects(self, providers: Sequence[JobKey], provided: str) -> Iterator[SuspectChange]:
        """Yield the causes of the outages of the jobs that provide something."""
        outage = self._outage
        others = [key for key in providers if key not in outage.dependents]
        seen = {key: observe(outage.series.latest, key) for key in others}
        down = [key for key in others if seen[key].works is False]
        limit = MAX_PROVIDERS if len(outage.dependents) < MAX_HOPS else 0
        outage.unexamined_providers.update(down[limit:])
        for key in down[:limit]:
            state = predicate(seen[key].health.label)
            link = f"Job {outage.name} uses {provided} from job {job_name(key)}, which {state}."
            outage.down_providers[key] = link
            provider = Outage(outage.series, key, [*outage.dependents, outage.key])
            suspects = self._explain(provider)
            outage.unexamined_providers |= provider.unexamined_providers
            for suspect in suspects:
                if suspect.rank < Rank.LATE:
                    step = None if suspect.action.table == "jobs" else suspect.step
                    yield suspect._replace(links=[link, *suspect.links], step=step)

    # -- services

    def services(self, failure: Attempt) -> Iterator[SuspectChange]:
        """Yield the changes of the services that a job reads, and the causes of their providers' outages."""
        outage = self._outage
        for task, name in dict.fromkeys(services_read(outage.spec)):
            endpoints = partial(_matching_endpoints, name, outage.spec.Namespace)
            providers = self._other_matching_jobs(endpoints)
            failed = [key for key in providers if not self._provides_service(key, endpoints)]
            rank = Rank.FITS if len(failed) == len(providers) else Rank.WEAK
            for key in providers:
                for edit in outage.series.edits(key):
                    was, now = endpoints(edit.before), endpoints(edit.after)
                    is_known = edit.before is not None or edit.is_first
                    if was != now and is_known and outage.may_explain(edit.action, task, failure):
                        link = f'Job {outage.name} uses the service "{name}" from job {job_name(key)}.'
                        is_withdrawn = not now and key in failed
                        yield SuspectChange(edit.action, rank if is_withdrawn else Rank.UNUSUAL, [link])
            # A task that started well while a provider was down does not need it.
            started = max((each.started for each in outage.successes if each.task == task), default=0)
            needed = [key for key in failed if Outage(outage.series, key).first_bad.time >= started]
            for suspect in self._provider_suspects(needed, f'the service "{name}"'):
                if outage.has_worked and outage.precedes(suspect.action, failure):
                    yield suspect._replace(rank=max(rank, min(suspect.rank, Rank.UNUSUAL)))

    def _provides_service(self, key: JobKey, endpoints: Callable[[Job | None], object]) -> bool:
        """Whether a job offers a service, and works or still runs an earlier version that did."""
        seen = observe(self._outage.series.latest, key)
        return bool(endpoints(seen.spec)) and (seen.works is not False or seen.has_healthy_allocation)

    # -- CSI volumes

    def csi_volumes(self, group: JobGroup) -> Iterator[SuspectChange]:
        """Yield the changes after which a CSI volume is missing, has no plugin, or is claimed by another job."""
        outage = self._outage
        for request in group.volumes:
            if request.Type != "csi":
                continue
            key = outage.spec.Namespace, request.first_source
            edit = outage.introduced(partial(_requests_volume, request.Source))
            if edit is not None and edit.version > outage.passed_version:
                link = f"Job {outage.name} mounts volume {request.Source} since {version_name(edit.action)}."
                yield SuspectChange(edit.action, Rank.FITS, [link], paths_in(edit.action.changes, "Volumes"))
            volume = outage.cluster.csi_volumes.get(key)
            if volume is None:
                deletions = [action for action in outage.actions("csi_volumes", key) if action.action == Verb.DELETED]
                for action in deletions[-1:]:
                    yield SuspectChange(action, Rank.PROVEN, [f"Job {outage.name} mounts volume {request.Source}."])
            else:
                yield from self._plugin_outages(volume.PluginID, key[1], outage.nodes_of(group))
        yield from self.csi_claims(group)

    def _plugin_outages(self, plugin: str, volume: str, used: set[str]) -> Iterator[SuspectChange]:
        """Yield the causes of the outages of a CSI plugin's jobs, unless these still run on the `used` nodes."""
        outage = self._outage
        own_nodes = [node for node in outage.cluster.nodes.values() if node.ID in used]
        nodes = own_nodes or outage.cluster.nodes.values()
        is_on_a_node = any(node.is_ready and node.has_healthy_plugin(plugin) for node in nodes)
        for key in self._other_matching_jobs(partial(_runs_plugin, plugin)):
            runs_in_part = observe(outage.series.latest, key).has_healthy_allocation
            if runs_in_part and is_on_a_node:
                continue
            for suspect in self._provider_suspects([key], f"the CSI plugin for volume {volume}"):
                is_other_node = suspect.action.table == "nodes" and used.isdisjoint(suspect.action.key)
                if not (runs_in_part and is_other_node):
                    yield suspect

    def csi_claims(self, group: JobGroup) -> Iterator[SuspectChange]:
        """Yield the versions with which other jobs began to write to a volume that has a single writer."""
        outage = self._outage
        for request in group.volumes:
            volume = outage.cluster.csi_volumes.get((outage.spec.Namespace, request.first_source), CsiVolume())
            if request.Type == "csi" and not request.ReadOnly and volume.has_single_writer:
                yield from self._claim_suspects(volume, request.Source)

    def _claim_suspects(self, volume: CsiVolume, source: str) -> Iterator[SuspectChange]:
        writers = filter(None, map(self._outage.cluster.allocs_by_id.get, volume.WriteAllocs or ()))
        step = claims_step(self._outage.spec.Namespace, source)
        for job in sorted({alloc.job_key for alloc in writers} - {self._outage.key}):
            for edit in self._outage.series.edits(job):
                if _mounts_volume(source, edit.after) and not _mounts_volume(source, edit.before):
                    link = f"Job {self._outage.name} needs to write to volume {source}, which allows only one writer."
                    suspect = SuspectChange(edit.action, Rank.PROVEN, [link], step=step)
                    yield suspect.because(f"job {job_name(job)} has claimed volume {source}")


def claims_step(namespace: str, volume: str) -> NextStep:
    """Return a step that only reads. A snapshot can't prove that a writer has ended, and two can corrupt a volume."""
    command = "nomad", "volume", "status", "-type=csi", f"-namespace={namespace}", "--", volume
    return NextStep(f"Check which allocations claim volume {volume}:", command)


def _matching_endpoints(query: str, namespace: str, job: Job | None) -> list[Endpoint]:
    """Return the services of a job that match `name` or `tag.name`."""
    if job is None or is_off(job):
        return []
    tag, _, name = query.rpartition(".")
    endpoints = []
    for group in job.TaskGroups or ():
        for service in group.all_services if group.Count > 0 else ():
            is_visible = job.Namespace == namespace or service.Provider != "nomad"
            has_name = _JOB_NAME.sub(lambda _: job.ID, service.Name) == name
            if is_visible and has_name and (not tag or tag in (service.Tags or ())):
                endpoints.append(Endpoint(service.Provider, service.PortLabel, service.Address, (*group.static_ports,)))
    return endpoints


def _mounts_volume(source: str, job: Job | None) -> bool:
    return job is not None and not is_off(job) and _requests_volume(source, job)


def _requests_volume(source: str, job: Job) -> bool:
    """Whether the specification of a job has a volume, even if the job is stopped."""
    sources: set[str] = set()
    for group in job.TaskGroups or ():
        sources.update(volume.Source for volume in group.volumes)
    return source in sources


def _runs_plugin(plugin: str, job: Job) -> bool:
    return any(task.CSIPluginConfig and plugin == task.CSIPluginConfig.ID for _, task in tasks_of(job))
