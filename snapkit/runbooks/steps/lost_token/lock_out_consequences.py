"""Describes what a lock-out will do, before the responder confirms it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.display.text import counted
from snapkit._internal.model.acl import AttachedTasks, Policy
from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.analysis.access.grant import Grant
from snapkit.analysis.access.permission_changes import compare_acls
from snapkit.runbooks.steps.lost_token.access_without_token import WayIn
from snapkit.runbooks.steps.lost_token.policy_reduction import rules_of
from snapkit.runbooks.verdict import Table
from snapkit.snapshot.secrets import masker


class SurvivingGrant(NamedTuple):
    """The access to variables that a policy still gives to a job after the lock-out."""

    policy: str
    job: str
    grant: str


def surviving_grants(policies: Sequence[Policy], baseline: Sequence[Policy]) -> Iterator[SurvivingGrant]:
    """Yield the access to variables that jobs keep, and that the policies of the baseline did not give them."""
    clean = {policy.Name: policy for policy in baseline}
    of_jobs = [policy for policy in policies if policy.is_attached and policy.Name != ANONYMOUS]
    own_gains = {policy.Name: _own_gains(policy, clean.get(policy.Name)) for policy in of_jobs}
    without_gains = [policy for policy in of_jobs if not own_gains[policy.Name]]
    for policy in of_jobs:
        gains = own_gains[policy.Name]
        if not gains:  # A policy that is unchanged allows more if another one no longer denies a part.
            before = [each for each in baseline if each.shares_a_job_with(policy)]
            now = [each for each in without_gains if each.shares_a_job_with(policy)]
            gains = _gained_variable_access(before, [policy]) if _gained_variable_access(before, now) else ()
        if gains:
            description = "; ".join(grant.describe(masker()) for grant in gains)
            yield SurvivingGrant(policy.Name, _jobs_text(policy.workload), description)


def _own_gains(policy: Policy, clean: Policy | None) -> Sequence[Grant]:
    """Return the variables that a policy gives its job, and that its version in the baseline does not."""
    earlier = [clean] if clean is not None and clean.workload == policy.workload else []
    return _gained_variable_access(earlier, [policy])


def _gained_variable_access(before: Iterable[Policy], after: Iterable[Policy]) -> Sequence[Grant]:
    return compare_acls(_variables_of(before), _variables_of(after)).gained


def _jobs_text(workload: AttachedTasks) -> str:
    path = "/".join(filter(None, (workload.Namespace, workload.JobID, workload.Group, workload.Task)))
    return path if workload.JobID else f"each job in {path}"


def _variables_of(policies: Iterable[Policy]) -> Acl:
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
        rows.append((f"reduces {_policies_phrase(names)}", effect))
    if any((way.kind, way.name) == ("policy", ANONYMOUS) for way in ways):
        rows.append(("deletes the policy anonymous", "Requests without a token are refused."))
    if names := unreadable_policies(ways):
        effect = "snapkit can't parse their rules. Nomad KILLS a task that reads variables through one of them."
        rows.append((f"deletes {_policies_phrase(names)}", effect))
    effect = (
        "Templates that read variables are rendered again. If Vault or a cloud provider has a copy of Nomad's public "
        "keys, new tasks can't log in there until you update it."
    )
    rows.append(("rotates the root key, and deletes any prepublished one", effect))
    return Table("Consequences", ("The lock-out", "Effect"), rows, always_open=True)


def grants_table(grants: Sequence[SurvivingGrant], *, has_baseline: bool) -> Table:
    title = "Jobs keep this access, which the baseline lacks. If an intruder added it, delete the policy"
    if not has_baseline:
        title = (
            "Jobs keep this access. To see only what is new, skip the lock-out at its prompt, "
            "set the parameter baseline, and run all cells again"
        )
    return Table(title, ("Policy", "Job", "It may"), grants, always_open=True)


def prompt_warnings(ways: Sequence[WayIn], grants: Sequence[SurvivingGrant]) -> Iterator[str]:
    """Yield the sentences that also stand in the prompt itself."""
    if names := unreadable_policies(ways):
        yield f"A task can be killed, because this deletes {_policies_phrase(names)}."
    if grants:
        yield f"Jobs keep unchecked access to variables through {_policies_phrase([each.policy for each in grants])}."


def unreadable_policies(ways: Sequence[WayIn]) -> list[str]:
    return [way.name for way in ways if way.kind == "policy" and way.reduced is None and way.name != ANONYMOUS]


def _policies_phrase(names: Sequence[str]) -> str:
    return f"{counted(len(names), 'policy')}: {', '.join(names)}"
