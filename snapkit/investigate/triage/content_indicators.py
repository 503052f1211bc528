"""Finds the content that an action added to a job or a variable: new behavior, new hosts and token secrets."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import Buffer
from snapkit.analysis.access.token_search import TokenSearch
from snapkit.analysis.actions import Action
from snapkit.analysis.indicators.definitions import HARD_EVIDENCE, Indicator, public
from snapkit.analysis.indicators.job_contents import job_content, registry_of
from snapkit.analysis.indicators.scripts import indicators_in, is_ip_address
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.action_index import ClusterActions, is_first_version
from snapkit.investigate.triage.routine_actions import family_of
from snapkit.investigate.triage.value_change_kinds import is_typo, without_numbers
from snapkit.snapshot.ids import RUN, job_of_run

MIN_COMPANY = 5  # characters; shorter company names resemble others by chance, as gcr.io does ghcr.io
#: What one job makes usual for all others. An ability does not, because most clusters have a job with each of them.
_SHARED = ("host", "driver", "host-driver")
_SOURCES = ("image", "artifact-host")
#: What a new job often copies from another one.
_COPIED = (
    *_SOURCES, "secret-path", "host-path", "host-network", "safeguard-off", "permissive-setting", "capability",
    "file-deletion",
)  # fmt: skip
_WITH_CONTENT = (Verb.REGISTERED, Verb.DISPATCHED, Verb.LAUNCHED, Verb.RESTORED)  # actions that can add content
_RAW_EXEC = Indicator("host-driver", value=public("raw_exec"))
_DOCKER_HUB = Indicator("host", value=public("docker.io"))


class NewContent:
    """Finds the content that actions added to the jobs and variables of a cluster."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    # -- job content, and hosts in variables

    def indicators(self, action: Action) -> Sequence[Indicator]:
        """Return the content indicators that an action added, and that are not usual. See `job_contents`."""
        if action.table == "variables":
            return self._new_hosts(action.after)
        return self._new_job_content.get(action, ())

    @cached_property
    def _new_job_content(self) -> Mapping[Action, Sequence[Indicator]]:
        """The content indicators of each job version or run that the previous version lacked.

        Those that the baseline makes usual are omitted, unless they are hard evidence.
        """
        by_action: dict[Action, Sequence[Indicator]] = {}
        last: dict[Key, set[Indicator]] = defaultdict(set)  # of the latest version of each job, and its runs
        for action in self._cluster.user_actions:
            if action.table != "jobs" or action.after is None:
                continue
            namespace, name = action.key
            job = namespace, job_of_run(str(name))
            # A scaling or stop action can be the only remaining record of a job's history.
            if action.action not in _WITH_CONTENT and job in last:
                continue
            is_new_job = (job not in last or is_first_version(action)) and job not in self._cluster.initial("jobs")
            if is_first_version(action):  # It shares only its name with a purged job.
                last[job] = set()
            content = job_content(action.after)
            added = [each for each in content if each not in last[job]]
            new = [each for each in added if not self._is_usual(each, action, is_new_job)]
            by_action[action] = [
                *new,
                *(lookalike for indicator in new for lookalike in self._lookalike_indicators(indicator)),
            ]
            if action.action == Verb.REGISTERED:
                last[job] = set()  # content that is removed and added again counts as new
            last[job].update(content)
        return by_action

    def _is_usual(self, indicator: Indicator, action: Action, is_new_job: bool) -> bool:
        """Whether the first snapshot has an indicator in this job, or in another job if that makes it usual."""
        if indicator == _DOCKER_HUB and self._uses_docker_hub:
            return True
        if indicator.id in HARD_EVIDENCE or indicator not in self._baseline_content:
            return False
        if not self._cluster.is_recent(action) or (is_new_job and indicator.id in _COPIED):
            return True
        if indicator.id in _SHARED and (indicator != _RAW_EXEC or self._is_raw_exec_usual):
            return True
        return indicator in self._family_content.get(family_of(action.key), ())

    @cached_property
    def _family_content(self) -> Mapping[Key, Collection[Indicator]]:
        """The content indicators of the jobs in the first snapshot, by `family_of()`."""
        content: dict[Key, set[Indicator]] = defaultdict(set)
        for key, job in self._cluster.initial("jobs").items():
            content[family_of(key)].update(job_content(bytes(job)))
        # A rollback to an earlier image is ordinary work. An ability that a job had given up is new again.
        for key, job in self._cluster.initial("job_versions").items():
            content[family_of(key)].update(each for each in job_content(bytes(job)) if each.id in _SOURCES)
        return content

    @cached_property
    def _is_raw_exec_usual(self) -> bool:
        jobs = [job for (_, name), job in self._cluster.initial("jobs").items() if not RUN.search(str(name))]
        return sum(_RAW_EXEC in job_content(bytes(job)) for job in jobs) > len(jobs) / 3

    @cached_property
    def _uses_docker_hub(self) -> bool:
        """Whether the first snapshot has an image from Docker Hub, which an image's name need not mention."""
        return any(each.id == "image" and not registry_of(each.value.value) for each in self._baseline_content)

    @cached_property
    def _baseline_content(self) -> Collection[Indicator]:
        """The content indicators of the jobs in the first snapshot; empty if there is no later snapshot."""
        tables = ("jobs", "job_versions") if self._cluster.baseline else ()
        jobs = chain(*(self._cluster.series[0].records(table).values() for table in tables))
        distinct = dict.fromkeys(map(bytes, jobs))  # A job often has the same bytes as its newest version.
        return dict.fromkeys(indicator for job in distinct for indicator in job_content(job)).keys()

    def _lookalike_indicators(self, indicator: Indicator) -> Iterator[Indicator]:
        """Yield an indicator for a domain that resembles a known one, or contains the company name of one."""
        name = indicator.value.value
        if indicator.id != "host" or "." not in name or is_ip_address(name):
            return
        if len(name) > 253 or name.partition(".")[0] in self._job_names:
            return  # DNS allows 253 characters, and `web.service.consul` is the job `web`
        for known in self._known_domains:
            company = known.value.partition(".")[0]
            if without_numbers(name) == without_numbers(known.value):
                continue
            if len(company) < MIN_COMPANY:
                continue
            if is_typo(known.value, name):
                yield Indicator("lookalike-domain", indicator.path, known)
            elif company in name:
                yield Indicator("company-in-domain", indicator.path, known)

    @cached_property
    def _known_domains(self) -> list[Excerpt]:
        return [each.value for each in self._baseline_content if each.id == "host" and "." in each.value.value]

    @cached_property
    def _job_names(self) -> set[str]:
        return {str(name) for _, name in self._cluster.newest("jobs")}

    def _new_hosts(self, variable: Buffer | None) -> Sequence[Indicator]:
        """Return the hosts in a variable that the baseline does not mention.

        Without a baseline all hosts would be new, so none is reported.
        """
        if variable is None or not self._cluster.baseline:
            return []
        return sorted(self._host_indicators(variable) - self._baseline_hosts, key=lambda each: each.value.value)

    def _host_indicators(self, variable: Buffer) -> set[Indicator]:
        """Return an indicator for each host in the items of a variable."""
        items = self._cluster.items(variable).items()
        indicators = ((name, each) for name, value in items for each in indicators_in(value))
        return {Indicator(each.id, name, each.value) for name, each in indicators if each.id == "host"}

    @cached_property
    def _baseline_hosts(self) -> set[Indicator]:
        """The content indicators and hosts in the jobs and variables of the first snapshot."""
        variables = self._cluster.series[0].records("variables").values()
        return {*self._baseline_content, *(address for each in variables for address in self._host_indicators(each))}

    # -- token secrets

    def tokens(self, action: Action) -> list[Indicator]:
        """Return the tokens whose secrets an action put into a job or a variable.

        A token does not count if the object already had another one of its type.
        """
        if action.table not in ("jobs", "variables"):
            return []
        before, after = (self._tokens_in(action.table, record) for record in (action.before, action.after))
        return [Indicator(kind, value=public(name)) for kind, name in after.items() if kind not in before]

    def _tokens_in(self, table: str, record: bytes | None) -> Mapping[str, str]:
        """Return the tokens whose secrets occur in a job or a variable, as indicator ID -> token name."""
        tokens = {}
        for accessor in self.accessors_in(table, record):
            kind = "management-secret" if accessor in self._cluster.management else "client-secret"
            tokens[kind] = self._cluster.series.tokens.get(accessor, "")
        return tokens

    def accessors_in(self, table: str, record: bytes | None) -> list[str]:
        """Return the accessor IDs of the tokens whose secrets occur in a job or a variable."""
        if record is None:
            return []
        return self._token_search.accessors_in(table, record) or []

    @cached_property
    def _token_search(self) -> TokenSearch:
        return TokenSearch(self._cluster.newest("acl_tokens").values(), self._cluster.series.variables)
