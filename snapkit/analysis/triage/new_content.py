"""Finds what an action brought into a job or a variable: what the job does now, and whose secrets it holds."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from functools import cached_property
from itertools import chain

from snapkit.analysis.actions import Action
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.packed import Key
from snapkit.analysis.triage.changed_values import without_numbers
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.indicators import HARD_EVIDENCE, Indicator, public
from snapkit.analysis.triage.scripts import indicators_in, is_ip_address
from snapkit.analysis.triage.traits import traits_of_job
from snapkit.schema.codec import Buffer, pick, text_field
from snapkit.snapshot.ids import job_of_run

MIN_SIMILARITY = 0.8  # of a lookalike domain, as a ratio of difflib
MIN_COMPANY = 5  # characters; shorter company names are not searched for in other domains
#: The middle of a token's secret, which is a UUID. A search for a hyphen is faster than one for a digit.
_MIDDLE = re.compile(rb"-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-")


class NewContent:
    """Finds what actions brought into the jobs and variables of a cluster."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    # -- what a job does, or where a variable leads

    def traits(self, action: Action) -> Sequence[Indicator]:
        """Return the traits that a job or a variable has since an action, and that none had at first. See `traits`."""
        if action.table == "variables":
            return self._new_addresses(action.after)
        return self._new_traits_of_jobs.get(action, ())

    @cached_property
    def _new_traits_of_jobs(self) -> Mapping[Action, Sequence[Indicator]]:
        """The traits of each version or run of a job that the previous version lacked.

        Those that the first snapshot has are usual, unless they are hard evidence.
        """
        found: dict[Action, Sequence[Indicator]] = {}
        last: dict[Key, set[Indicator]] = defaultdict(set)  # what the last version of each job and its runs had
        for action in self._cluster.judged:
            if action.table != "jobs" or action.after is None:
                continue
            namespace, name = action.key
            job = namespace, job_of_run(str(name))
            # A scaling or a stop can be all that is left of a job's history.
            if action.action not in ("registered", "dispatched") and job in last:
                continue
            traits = traits_of_job(action.after)
            added = [each for each in traits if each not in last[job]]
            new = [each for each in added if each.id in HARD_EVIDENCE or each not in self._traits_at_first]
            found[action] = [*new, *(sign for trait in new for sign in self._lookalikes(trait))]
            if action.action == "registered":
                last[job] = set()  # what a version no longer has is new if it comes back
            last[job].update(traits)
        return found

    @cached_property
    def _traits_at_first(self) -> Collection[Indicator]:
        """The traits of the jobs in the first snapshot; none if there is no later snapshot."""
        tables = ("jobs", "job_versions") if self._cluster.baseline else ()
        jobs = chain(*(self._cluster.snapshots[0].records(table).values() for table in tables))
        return dict.fromkeys(trait for job in jobs for trait in traits_of_job(bytes(job))).keys()

    def _lookalikes(self, trait: Indicator) -> Iterator[Indicator]:
        """Yield an indicator for a domain that resembles a known one, or contains the company name of one."""
        name = trait.value.value
        if trait.id != "host" or "." not in name or is_ip_address(name):
            return
        if len(name) > 253 or name.partition(".")[0] in self._job_names:
            return  # DNS allows 253 characters, and `web.service.consul` is the job `web`
        for known in self._known_domains:
            company = known.value.partition(".")[0]
            if without_numbers(name) == without_numbers(known.value):
                continue
            matcher = SequenceMatcher(None, name, known.value)
            if matcher.quick_ratio() >= MIN_SIMILARITY and matcher.ratio() >= MIN_SIMILARITY:
                yield Indicator("lookalike-domain", trait.path, known)
            elif len(company) >= MIN_COMPANY and company in name:
                yield Indicator("company-in-domain", trait.path, known)

    @cached_property
    def _known_domains(self) -> list[Excerpt]:
        return [each.value for each in self._traits_at_first if each.id == "host" and "." in each.value.value]

    @cached_property
    def _job_names(self) -> set[str]:
        return {str(name) for _, name in self._cluster.newest("jobs")}

    def _new_addresses(self, variable: Buffer | None) -> Sequence[Indicator]:
        """Return the places that a variable names, and that nothing named in the first snapshot.

        Without a later snapshot all of them would be new, and an ordinary address says nothing.
        """
        if variable is None or not self._cluster.baseline:
            return []
        return sorted(self._addresses(variable) - self._addresses_at_first, key=lambda each: each.value.value)

    def _addresses(self, variable: Buffer) -> set[Indicator]:
        """Return the places that the items of a variable name, as traits."""
        items = self._cluster.items(variable).items()
        found = ((name, each) for name, value in items for each in indicators_in(value))
        return {Indicator(each.id, name, each.value) for name, each in found if each.id == "host"}

    @cached_property
    def _addresses_at_first(self) -> set[Indicator]:
        """The places that the jobs and variables of the first snapshot name."""
        variables = self._cluster.snapshots[0].records("variables").values()
        return {*self._traits_at_first, *(address for each in variables for address in self._addresses(each))}

    # -- secrets of tokens

    def tokens(self, action: Action) -> list[Indicator]:
        """Return the tokens whose secrets an action put into a job or a variable.

        A token does not count if the object already had another one of its type.
        """
        if action.table not in ("jobs", "variables"):
            return []
        before, after = (self._tokens_in(action.table, record) for record in (action.before, action.after))
        return [Indicator(kind, value=public(name)) for kind, name in after.items() if kind not in before]

    def _tokens_in(self, table: str, record: bytes | None) -> Mapping[str, str]:
        """Return the tokens whose secrets stand in a job or in the items of a variable: a name for each indicator."""
        content = record or b""
        if table == "variables":
            content = "\n".join(self._cluster.items(record).values()).encode()
        # A UUID has 8 digits before its middle, and 12 after it.
        found = (content[match.start() - 8 : match.end() + 12] for match in _MIDDLE.finditer(content))
        return dict(self._secrets[secret] for secret in found if secret in self._secrets)

    @cached_property
    def _secrets(self) -> Mapping[bytes, tuple[str, str]]:
        """The indicator and the name of each token by its secret."""
        secrets = {}
        for record in self._cluster.newest("acl_tokens").values():
            token = pick(record, dict.fromkeys(("SecretID", "Type", "Name")))
            if isinstance(secret := token.get(b"SecretID"), bytes):
                kind = "management-secret" if token.get(b"Type") == b"management" else "client-secret"
                secrets[secret] = kind, text_field(token.get(b"Name"))
        return secrets
