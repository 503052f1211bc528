"""Checks references: whether the objects that a record refers to exist. See `docs/reference/checks.md`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple

from snapkit._internal.display.text import counted
from snapkit._internal.formats import BEFORE_KEY_ID
from snapkit._internal.model.statuses import CLIENT_TERMINAL
from snapkit._internal.schema.types import BY_TABLE
from snapkit.checks.backup.state_bin import name_of, place_of
from snapkit.checks.check_input import CheckInput
from snapkit.checks.registry import CHECKS, PlaceAndMessage, check
from snapkit.errors import RecordError, as_sentence
from snapkit.snapshot.key_uses import ALLOC_FIELDS, alloc_needs_key
from snapkit.snapshot.wrapped_root_keys import KeyringError


class Reference(NamedTuple):
    """Columns of one table that refer to a row of another table."""

    table: str  # the table with the reference
    columns: tuple[str, ...]  # its columns that refer to the other row
    other: str  # the other table
    key: tuple[str, ...]  # the columns of the other table that have the same values
    noun: str  # the name of the other object, for messages

    def check(self, subject: CheckInput) -> Iterator[PlaceAndMessage]:
        """Yield a finding for each row that refers to a missing row. An empty last column is no reference."""
        keys = subject.keys(self.other, self.key)
        if all(map(keys.__contains__, subject.rows(self.table, self.columns))):
            return
        rows = subject.keyed(self.table, self.columns[-1:])
        for (place, last), reference in zip(rows, subject.rows(self.table, self.columns), strict=True):
            if reference not in keys and last not in (None, ""):
                yield place_of(self.table, place), f"The {self.noun} {name_of(reference)} is missing"


#: The reference that each check follows.
REFERENCES: Mapping[str, Reference] = {
    "refs.alloc-node": Reference("allocs", ("NodeID",), "nodes", ("ID",), "node"),
    "refs.alloc-eval": Reference("allocs", ("EvalID",), "evals", ("ID",), "evaluation"),
    "refs.deployment-job": Reference("deployments", ("Namespace", "JobID"), "jobs", ("Namespace", "ID"), "job"),
    "refs.eval-job": Reference("evals", ("Namespace", "JobID"), "jobs", ("Namespace", "ID"), "job"),
    "refs.job-version": Reference(
        "jobs", ("Namespace", "ID", "Version"), "job_versions", ("Namespace", "ID", "Version"), "version"
    ),
    "refs.version-job": Reference("job_versions", ("Namespace", "ID"), "jobs", ("Namespace", "ID"), "job"),
    "refs.child-parent": Reference("jobs", ("Namespace", "ParentID"), "jobs", ("Namespace", "ID"), "parent"),
    "refs.service-alloc": Reference("services", ("AllocID",), "allocs", ("ID",), "allocation"),
    "refs.service-node": Reference("services", ("NodeID",), "nodes", ("ID",), "node"),
    "refs.binding-rule-auth-method": Reference(
        "acl_binding_rules", ("AuthMethod",), "acl_auth_methods", ("Name",), "auth method"
    ),
    "refs.volume-plugin": Reference("csi_volumes", ("PluginID",), "csi_plugins", ("ID",), "plugin"),
    "refs.volume-node": Reference("host_volumes", ("NodeID",), "nodes", ("ID",), "node"),
    "refs.node-pool": Reference("nodes", ("NodePool",), "node_pools", ("Name",), "node pool"),
    "refs.job-pool": Reference("jobs", ("NodePool",), "node_pools", ("Name",), "node pool"),
}

for _id, _reference in REFERENCES.items():
    _columns = {_reference.table: _reference.columns}  # the other table can be the same one
    _columns[_reference.other] = (*_columns.get(_reference.other, ()), *_reference.key)
    check(_id, _columns)(_reference.check)


@check("refs.alloc-job", {"allocs": ("Namespace", "JobID", "ClientStatus")})
def alloc_job(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    jobs = subject.keys("jobs")
    for key, namespace, job, status in subject.keyed("allocs", ("Namespace", "JobID", "ClientStatus")):
        if job and (namespace, job) not in jobs:
            more = ", and the allocation still runs" if status == "running" else ""
            yield place_of("allocs", key), f"The job {name_of((namespace, job))} is missing{more}"


_LAUNCH = ("Stop", "Periodic", "ParameterizedJob", "Dispatched")


def _periodic_jobs(subject: CheckInput) -> list[Any]:
    """Return the keys of the jobs that a new leader launches (nomad/leader.go, restorePeriodicDispatcher)."""
    return [
        key
        for key, stopped, periodic, parameterized, dispatched in subject.keyed("jobs", _LAUNCH)
        # For a parameterized job, Nomad launches only dispatched runs.
        if periodic is not None and periodic.Enabled and not stopped and (parameterized is None or dispatched)
    ]


def _without_namespace(subject: CheckInput, jobs: Iterable[Any]) -> Iterator[PlaceAndMessage]:
    if subject.has("namespaces"):  # without any, the release is older than 1.0, or state.missing-table reports it
        namespaces = subject.keys("namespaces")
        for key in jobs:
            if key[0] and key[0] not in namespaces:
                yield place_of("jobs", key), f"The namespace {name_of(key[0])} is missing"


@check("refs.job-namespace", {"jobs": _LAUNCH})
def job_namespace(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    return _without_namespace(subject, _periodic_jobs(subject))


@check("refs.running-job-namespace", {"jobs": (*_LAUNCH, "Status")})
def running_job_namespace(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    """Nomad allows deleting a namespace whose jobs are all dead, so dead jobs are not reported."""
    periodic = set(_periodic_jobs(subject))
    jobs = subject.keyed("jobs", ("Status",))
    return _without_namespace(subject, (key for key, status in jobs if status != "dead" and key not in periodic))


@check("refs.periodic-launch", {"jobs": _LAUNCH})
def periodic_launch(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    launched = subject.keys("periodic_launches")
    for key in _periodic_jobs(subject):
        if key not in launched:
            yield place_of("jobs", key), "The last launch of the job is missing"


@check("refs.job-summary")
def job_summary(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    keys = subject.keys("job_summaries")
    for key in subject.rows("jobs", ("Namespace", "ID")):
        if key not in keys:
            yield place_of("jobs", key), "The summary of the job is missing"


def _missing_items(subject: CheckInput, table: str, column: str, other: str, noun: str) -> Iterator[PlaceAndMessage]:
    """Yield a finding for each item of a list that refers to a missing row of another table."""
    keys = subject.keys(other)
    [key_field] = BY_TABLE[other].key
    for key, items in subject.keyed(table, (column,)):
        for item in items or ():
            name = getattr(item, key_field, item)  # an item is a struct with this field, or the name itself
            if item is not None and name not in keys:
                yield place_of(table, key), f"The {noun} {name} is missing"


for _id, _table, _column, _other, _noun in (
    ("refs.role-policy", "acl_roles", "Policies", "acl_policies", "policy"),
    ("refs.token-policy", "acl_tokens", "Policies", "acl_policies", "policy"),
    ("refs.token-role", "acl_tokens", "Roles", "acl_roles", "role"),
):
    check(_id, {_table: (_column,)})(partial(_missing_items, table=_table, column=_column, other=_other, noun=_noun))


@check("refs.scaling-policy-job", {"scaling_policies": ("Target",)})
def scaling_policy_job(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    keys = subject.keys("jobs")
    for key, target in subject.keyed("scaling_policies", ("Target",)):
        job = (target or {}).get("Namespace", "default"), (target or {}).get("Job")
        if job[1] and job not in keys:
            yield place_of("scaling_policies", key), f"The job {name_of(job)} is missing"


# -- root keys


def _unusable_keys(subject: CheckInput, key_ids: Iterable[str]) -> Iterator[tuple[str, str, str]]:
    """Yield the root keys that can't be decrypted, each with the reason, and the advice if a KMS wraps it."""
    if subject.is_redacted:
        return
    try:
        keyring = subject.keyring
    except (KeyringError, RecordError) as error:
        yield from ((key_id, str(error), "") for key_id in sorted(key_ids))
        return
    for key_id in sorted(key_ids):
        try:
            keyring.key(key_id)
        except KeyringError as error:
            advice = CHECKS["rehearse.key-external"].advice if error.material == "external" else ""
            yield key_id, error.message, advice


@check("refs.variable-key", {"variables": ("KeyID",)})
def variable_key(subject: CheckInput) -> Iterator[tuple[str, str, str]]:
    needed = Counter(name_of(key_id) for key_id in subject.column("variables", "KeyID"))
    for key_id, reason, advice in _unusable_keys(subject, needed):
        users = "1 variable needs" if needed[key_id] == 1 else f"{needed[key_id]:,} variables need"
        yield f"table variables, {BEFORE_KEY_ID}{key_id}", f"{users} it. {as_sentence(reason)}", advice


@check("refs.identity-key", {"allocs": ALLOC_FIELDS, "nodes": ("IdentitySigningKeyID",)})
def identity_key(subject: CheckInput) -> Iterator[tuple[str, str, str]]:
    allocs = subject.rows("allocs", ALLOC_FIELDS)
    signed = [key_id for key_id, desired, status in allocs if alloc_needs_key(desired, status)]
    signed += subject.column("nodes", "IdentitySigningKeyID")
    needed = Counter(filter(None, signed))
    for key_id, reason, advice in _unusable_keys(subject, needed):
        count = f"{needed[key_id]:,} allocations and nodes"
        yield f"{BEFORE_KEY_ID}{key_id}", f"the identities of {count} need it. {as_sentence(reason)}", advice


# -- records that terminal allocations leave behind


def _terminal_allocs(subject: CheckInput) -> set[str]:
    """Return the IDs of the terminal allocations."""
    return {key for key, status in subject.keyed("allocs", ("ClientStatus",)) if status in CLIENT_TERMINAL}


@check("refs.volume-claim", {"csi_volumes": ("ReadAllocs", "WriteAllocs"), "allocs": ("ClientStatus",)})
def volume_claim(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    if not subject.has("csi_volumes"):
        return
    live = subject.keys("allocs") - _terminal_allocs(subject)
    for key, readers, writers in subject.keyed("csi_volumes", ("ReadAllocs", "WriteAllocs")):
        stale = {*(readers or ()), *(writers or ())} - live
        if stale:
            yield place_of("csi_volumes", key), f"{counted(len(stale), 'allocation')} that no longer run claim it"


@check("refs.service-ended", {"services": ("AllocID",), "allocs": ("ClientStatus",)})
def service_ended(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    if not subject.has("services"):
        return
    terminal = _terminal_allocs(subject)
    for key, alloc in subject.keyed("services", ("AllocID",)):
        if alloc in terminal:
            yield place_of("services", key), f"Its allocation {alloc} is terminal"


@check("refs.summary-count", {"job_summaries": ("Children", "Summary")})
def summary_count(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    for key, children, groups in subject.keyed("job_summaries", ("Children", "Summary")):
        for counts in (children, *(groups or {}).values()):
            for name in ("Pending", "Running", "Dead", "Queued", "Complete", "Failed", "Starting", "Lost", "Unknown"):
                count = getattr(counts, name, 0)
                if isinstance(count, int) and count < 0:
                    yield place_of("job_summaries", key), f"its {name} count is {count:,}"
