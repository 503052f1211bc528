"""Finds what an action brought into a job or a variable: what the job does now, and whose secrets it holds."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from difflib import SequenceMatcher
from functools import cached_property
from itertools import chain

from snapkit.analysis.actions import Action
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.packed import Key
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.traits import CONTACTS, traits_of_job, traits_of_text
from snapkit.schema.codec import Buffer, pick, text_field
from snapkit.schema.credentials import mask_credentials
from snapkit.snapshot.ids import job_of_run

MIN_COMPANY = 5  # characters; shorter company names are not searched for in other domains
#: The middle of a token's secret, which is a UUID. A search for a hyphen is faster than one for a digit.
_MIDDLE = re.compile(rb"-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-")


class NewContent:
    """Finds what actions brought into the jobs and variables of a cluster."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    # -- what a job does, or where a variable leads

    def traits(self, action: Action) -> Sequence[Excerpt]:
        """Return the traits that a job or a variable has since an action, and that none had at first. See `traits`."""
        if action.table == "variables":
            return self._new_addresses(action.after)
        return self._new_traits_of_jobs.get(action, ())

    @cached_property
    def _new_traits_of_jobs(self) -> Mapping[Action, Sequence[Excerpt]]:
        """Traits that no job had at first, and that the last version lacked, for each registration or run of a job."""
        found: dict[Action, Sequence[Excerpt]] = {}
        last: dict[Key, set[Excerpt]] = defaultdict(set)  # what the last version of each job and its runs did
        for action in self._cluster.actions:
            if action.table == "jobs" and action.action in ("registered", "dispatched"):
                namespace, name = action.key
                job = namespace, job_of_run(str(name))
                traits = traits_of_job(action.after)
                new = [trait for trait in traits if trait not in self._traits_at_first and trait not in last[job]]
                found[action] = [*new, *(sign for trait in new for sign in self._lookalikes(trait))]
                if action.action == "registered":
                    last[job] = set()  # what a version no longer does is new if it comes back
                last[job].update(traits)
        return found

    @cached_property
    def _traits_at_first(self) -> Collection[Excerpt]:
        """The traits of the jobs in the first snapshot; none if there is no later snapshot."""
        tables = ("jobs", "job_versions") if self._cluster.baseline else ()
        jobs = chain(*(self._cluster.snapshots[0].records(table).values() for table in tables))
        return dict.fromkeys(trait for job in jobs for trait in traits_of_job(bytes(job))).keys()

    def _lookalikes(self, trait: Excerpt) -> Iterator[Excerpt]:
        """Yield a trait for an address that looks like a known one, or contains the company name of one."""
        name = trait.value
        if trait.words != CONTACTS or len(name) > 253 or name.partition(".")[0] in self._job_names:
            return  # DNS allows 253 characters, and `web.service.consul` is the job `web`
        for known in (each for each in self._traits_at_first if each.words == CONTACTS):
            company = known.value.partition(".")[0]
            if SequenceMatcher(None, name, known.value).ratio() >= 0.8:
                yield replace(known, words="lookalike of {}")
            elif "." in name and len(company) >= MIN_COMPANY and company in name:
                yield replace(known, words="name of {} in another domain")

    @cached_property
    def _job_names(self) -> set[str]:
        return {str(name) for _, name in self._cluster.newest("jobs")}

    def _new_addresses(self, variable: Buffer | None) -> Sequence[Excerpt]:
        """Return the places that a variable names, and that nothing named in the first snapshot.

        Without a later snapshot all of them would be new, and an ordinary address says nothing.
        """
        if variable is None or not self._cluster.baseline:
            return []
        return sorted(self._addresses(variable) - self._addresses_at_first, key=lambda each: each.value)

    def _addresses(self, variable: Buffer) -> set[Excerpt]:
        """Return the places that the items of a variable name, as traits."""
        found = traits_of_text("\n".join(self._cluster.items(variable).values()))
        return {each for each in found if each.words == CONTACTS}

    @cached_property
    def _addresses_at_first(self) -> set[Excerpt]:
        """The places that the jobs and variables of the first snapshot name."""
        variables = self._cluster.snapshots[0].records("variables").values()
        return {*self._traits_at_first, *(address for each in variables for address in self._addresses(each))}

    # -- secrets of tokens

    def tokens(self, action: Action) -> list[str]:
        """Return the tokens whose secrets an action put into a job or a variable, such as `management token ops`.

        A token does not count if the object already had another one of its type.
        """
        if action.table not in ("jobs", "variables"):
            return []
        before, after = (self._tokens_in(action.table, record) for record in (action.before, action.after))
        return [f"{kind} token {name}" for kind, name in after.items() if kind not in before]

    def _tokens_in(self, table: str, record: bytes | None) -> Mapping[str, str]:
        """Return the tokens whose secrets stand in a job or in the items of a variable: a name for each type."""
        content = record or b""
        if table == "variables":
            content = "\n".join(self._cluster.items(record).values()).encode()
        # A UUID has 8 digits before its middle, and 12 after it.
        found = (content[match.start() - 8 : match.end() + 12] for match in _MIDDLE.finditer(content))
        return dict(self._secrets[secret] for secret in found if secret in self._secrets)

    @cached_property
    def _secrets(self) -> Mapping[bytes, tuple[str, str]]:
        """The type and the name of each token by its secret."""
        secrets = {}
        for record in self._cluster.newest("acl_tokens").values():
            token = pick(record, dict.fromkeys(("SecretID", "Type", "Name")))
            if isinstance(secret := token.get(b"SecretID"), bytes):
                name = mask_credentials(text_field(token.get(b"Name")), self._cluster.mask)
                secrets[secret] = text_field(token.get(b"Type")), name
        return secrets
