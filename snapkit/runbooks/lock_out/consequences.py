"""Describes what a lock-out will do, before the responder confirms it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from snapkit._internal.display.text import counted
from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.analysis.access.scopes import explain_acl
from snapkit.investigate.triage.net_differences import share_a_job
from snapkit.investigate.triage.permissions import gained
from snapkit.runbooks.lock_out.reduction import is_of_job, rules_of, workload_of
from snapkit.runbooks.lock_out.removed import POLICIES, objects_of
from snapkit.runbooks.lock_out.ways_in import WayIn
from snapkit.runbooks.verdict import Table
from snapkit.snapshot import Snapshot


class SurvivingGrant(NamedTuple):
    """The access to variables that a policy still gives to a job after the lock-out."""

    policy: str
    job: str
    grant: str


def surviving_grants(policies: Sequence[Mapping[str, Any]], baseline: Snapshot | None) -> Iterator[SurvivingGrant]:
    """Yield the policies that keep access to variables that the baseline lacks. Without a baseline, yield all."""
    clean = {} if baseline is None else {each.key[0]: each.fields for each in objects_of(baseline, POLICIES)}
    of_jobs = [policy for policy in policies if is_of_job(policy) and policy["Name"] != ANONYMOUS]
    known = [policy for policy in of_jobs if not _grants_more(policy, clean.get(policy["Name"]))]
    for policy in of_jobs:
        variables = _variables_of([policy])
        # A policy that is unchanged allows more if another one no longer denies a part.
        before = _variables_of(each for each in clean.values() if share_a_job(policy, each))
        now = _variables_of(each for each in known if share_a_job(policy, each))
        if gained(Acl(), variables) and (policy not in known or gained(before, now)):
            job = "/".join(filter(None, workload_of(policy)))
            if not policy["JobACL"].get("JobID"):
                job = f"each job in {job}"
            yield SurvivingGrant(policy["Name"], job, "; ".join(explain_acl(variables)))


def _grants_more(policy: Mapping[str, Any], clean: Mapping[str, Any] | None) -> bool:
    """Whether a policy gives its job more variables than its version in the baseline does."""
    earlier = [clean] if clean is not None and workload_of(clean) == workload_of(policy) else []
    return bool(gained(_variables_of(earlier), _variables_of([policy])))


def _variables_of(policies: Iterable[Mapping[str, Any]]) -> Acl:
    acl = Acl()
    acl.grants["variable"] = Acl(filter(None, map(rules_of, policies))).grants["variable"]
    return acl


def consequences_table(token_count: int, ways: Sequence[WayIn], token_file: Path) -> Table:
    rows = [
        (
            f"deletes ALL tokens ({token_count:,})",
            f"CI and BACKUPS stop. The only token will be in `{token_file}`.",
        )
    ]
    if rules := [way for way in ways if way.kind == "binding rule"]:
        rows.append((f"deletes all binding rules ({len(rules):,})", "Nobody can log in."))
    if names := [way.name for way in ways if way.reduced is not None]:
        effect = "Their jobs keep their variables. A task that calls Nomad's API gets HTTP 403, and may exit."
        rows.append((f"reduces {_policies(names)}", effect))
    if any((way.kind, way.name) == ("policy", ANONYMOUS) for way in ways):
        rows.append(("deletes the policy anonymous", "Requests without a token are refused."))
    if names := unreadable_policies(ways):
        effect = "snapkit can't parse their rules. Nomad KILLS a task that reads variables through one of them."
        rows.append((f"deletes {_policies(names)}", effect))
    effect = (
        "Templates that read variables are rendered again. If Vault or a cloud provider has a copy of Nomad's public "
        "keys, new tasks can't log in there until you update it."
    )
    rows.append(("rotates the root key, and deletes any prepublished one", effect))
    return Table("Consequences", ("The lock-out", "Effect"), rows, always_open=True)


def grants_table(grants: Sequence[SurvivingGrant], *, has_baseline: bool) -> Table:
    title = "Jobs keep this access, which the baseline lacks. If an intruder added it, delete the policy"
    if not has_baseline:
        title = "Jobs keep this access. Set the parameter baseline to see only what is new"
    return Table(title, ("Policy", "Job", "It may"), grants, always_open=True)


def prompt_warnings(ways: Sequence[WayIn], grants: Sequence[SurvivingGrant]) -> Iterator[str]:
    """Yield the sentences that also stand in the prompt itself."""
    if names := unreadable_policies(ways):
        yield f"A task can be killed, because this deletes {_policies(names)}."
    if grants:
        yield f"Jobs keep unchecked access to variables through {_policies([each.policy for each in grants])}."


def unreadable_policies(ways: Sequence[WayIn]) -> list[str]:
    return [way.name for way in ways if way.kind == "policy" and way.reduced is None and way.name != ANONYMOUS]


def _policies(names: Sequence[str]) -> str:
    return f"{counted(len(names), 'policy')}: {', '.join(names)}"
