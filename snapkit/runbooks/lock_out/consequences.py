"""Describes what a lock-out will do, before the responder confirms it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from snapkit._internal.display.text import counted
from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.analysis.access.scopes import explain_acl
from snapkit.investigate.triage.permissions import gained
from snapkit.runbooks.lock_out.reduction import is_of_job, rules_of, workload_of
from snapkit.runbooks.lock_out.removed import POLICIES, find_object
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
    for policy in policies:
        if not is_of_job(policy) or policy["Name"] == ANONYMOUS:
            continue
        clean = find_object(baseline, POLICIES, (policy["Name"],))
        is_for_same_job = clean is not None and workload_of(clean.fields) == workload_of(policy)
        earlier = _variables_of(clean.fields) if clean is not None and is_for_same_job else Acl()
        variables = _variables_of(policy)
        if gained(earlier, variables):
            job = "/".join(filter(None, workload_of(policy)))
            if not policy["JobACL"].get("JobID"):
                job = f"each job in {job}"
            yield SurvivingGrant(policy["Name"], job, "; ".join(explain_acl(variables)))


def _variables_of(policy: Mapping[str, Any]) -> Acl:
    acl = Acl()
    if rules := rules_of(policy):
        acl.grants["variable"] = Acl([rules]).grants["variable"]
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
