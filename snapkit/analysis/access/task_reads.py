"""Lists the variables and services that the tasks of a job read, and checks whether a task may read a variable.

Source: client/allocrunner/taskrunner/{template,secrets}_hook.go, nomad/auth/auth.go and acl/acl.go in Nomad.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from snapkit._internal.model.acl import AttachedTasks, Policy
from snapkit._internal.model.decoding import NIL, decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.policy_parser import parse_rules
from snapkit._internal.model.tasks import Task
from snapkit._internal.schema.codec import Buffer
from snapkit.analysis.access.acl import Acl, variable
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot
from snapkit.snapshot.template_references import references, unconditional_variables

_COMPUTED_PATH = re.compile(r"nomadVar\w*\s*(?:[($.]|-?}})")  # `nomadVar (printf …)`, `nomadVar $path`, `… | nomadVar`
_ALL_ITEMS = re.compile(
    r"\brange\b|\bindex\b|\.(?:Keys|Values|Tuples|Metadata)\b|\bto(?:JSON|YAML|TOML|Unescaped)|\.\s*-?}}"
)
#: A variable in a task event, such as `nomad.var.block(nomad/jobs/web@default.global)`.
_IN_EVENT = re.compile(r"nomad\.var\.\w+\(([^@)]+)@([\w-]+)")


class Read(NamedTuple):
    """A variable that a task reads."""

    group: str
    task: str
    namespace: str
    path: str
    #: `required`: the task does not start without it. `optional`: it does. `prefix`: it reads all variables below the
    #: path. `possible`: the task can read it, and the specification does not say whether it does.
    kind: str
    template: str = ""  # empty if the task can use any item

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.path

    def covers(self, key: tuple[str, ...]) -> bool:
        if self.kind == "prefix":
            return len(key) == 2 and key[0] == self.namespace and str(key[1]).startswith(self.path)
        return key == self.key

    def uses(self, item: str) -> bool:
        """Whether an item of the variable can affect the task."""
        if not self.template or _ALL_ITEMS.search(self.template):
            return True
        return re.search(rf'[."]{re.escape(item)}(?!\w)', self.template) is not None


def tasks_of(job: Job) -> Iterator[tuple[str, Task]]:
    """Yield each task with the name of its group."""
    for group in job.TaskGroups or ():
        for task in group.tasks:
            yield group.Name, task


def variables_read(job: Job, messages: Iterable[str] = ()) -> Iterator[Read]:
    """Yield the variables that a job reads. `messages` are from task events, which name computed paths too."""
    reported = named_in(messages)
    for group, task in tasks_of(job):
        own = [(job.Namespace, path) for path in own_paths(job, group, task.Name)]
        for template in task.Templates or ():
            text = template.EmbeddedTmpl
            for kind, name in references(text, template.LeftDelim, template.RightDelim):
                if kind == "variable":
                    path, _, namespace = name.partition("@")
                    key = namespace.partition(".")[0] or job.Namespace, path
                    yield Read(group, task.Name, *key, _read_kind(text, name), text)
            if not text or _COMPUTED_PATH.search(text):  # without text, the template is in a file
                yield from (Read(group, task.Name, *key, "required", text) for key in reported)
                yield from (Read(group, task.Name, *key, "possible", text) for key in own if key not in reported)
        yield from _secret_blocks(job, group, task)
        if has_token(task):
            yield from (Read(group, task.Name, *key, "possible") for key in own)


def certain_reads(job: Job, group: str, task: Task) -> Iterator[Read]:
    """Yield the variables of this region that a task reads at every start. Even an optional one needs permission."""
    for template in task.Templates or ():
        for function, name in unconditional_variables(template.EmbeddedTmpl, template.LeftDelim, template.RightDelim):
            path, _, scope = name.partition("@")
            namespace, _, region = scope.partition(".")
            if region in ("", job.Region):
                kind = "required" if function == "nomadVar" else "optional"
                yield Read(group, task.Name, namespace or job.Namespace, path.strip("/"), kind)
    for read in _secret_blocks(job, group, task):
        if "${" not in read.namespace + read.path:
            yield read


def _secret_blocks(job: Job, group: str, task: Task) -> Iterator[Read]:
    for secret in task.Secrets or ():
        if secret.Provider == "nomad":
            namespace = str((secret.Config or {}).get("namespace") or job.Namespace)
            yield Read(group, task.Name, namespace, secret.Path.strip("/"), "required")


def _read_kind(template: str, name: str) -> str:
    functions = set(re.findall(rf'(nomadVar\w*)\s+["`]{re.escape(name)}["`]', template))
    if any(function.startswith("nomadVarList") for function in functions):
        return "prefix"
    return "optional" if "nomadVarExists" in functions else "required"


def named_in(messages: Iterable[str]) -> list[tuple[str, str]]:
    """Return the keys of the variables that task events name."""
    found = _IN_EVENT.findall("\n".join(messages))
    return sorted({(namespace, path) for path, namespace in found})


def has_token(task: Task) -> bool:
    """Whether the process of a task gets its workload identity, with which it can call Nomad's API."""
    return task.Identity is not None and (task.Identity.Env or task.Identity.File)


def own_paths(job: Job, group: str, task: str) -> list[str]:
    """Return the paths of the variables that a task may read without a policy."""
    parts = ["nomad/jobs", job.ParentID or job.ID, group, task]
    return ["/".join(parts[:length]) for length in range(1, 5)]


def services_read(job: Job) -> Iterator[tuple[tuple[str, str], str]]:
    """Yield each group and task with the service that it reads: `db`, or with a tag `primary.db`."""
    for group in job.TaskGroups or ():
        upstreams = []
        for service in group.services:
            upstreams += service.upstreams
        for task in group.tasks:
            names = list(upstreams)
            for template in task.Templates or ():
                found = references(template.EmbeddedTmpl, template.LeftDelim, template.RightDelim)
                names += [name.partition("@")[0] for kind, name in found if kind == "service"]
            yield from (((group.Name, task.Name), name) for name in names)


def workload_policies(snapshot: Snapshot) -> dict[tuple[str, ...], Buffer | None] | None:
    """Return the policies that are attached to workloads. None if ACLs are disabled."""
    if not snapshot.records("acl_tokens"):
        return None
    policies = snapshot.records("acl_policies")
    return {key: record for key, record in policies.items() if (decoded(record, Policy) or Policy()).JobACL}


def rules_for(packed: Buffer | None, job: Job, group: str, task: str) -> str | None:
    """Return the rules of a policy if it is attached to a task, else None."""
    policy = None if packed is None else decoded(packed, Policy)
    if policy is None or policy.JobACL is None or policy.JobACL.Namespace != job.Namespace:
        return None
    attached = (policy.JobACL.JobID, policy.JobACL.Group, policy.JobACL.Task)
    actual = (job.ParentID or job.ID, group, task)
    return policy.Rules if all(name in ("", own) for name, own in zip(attached, actual, strict=True)) else None


def as_attached_to(packed: Buffer | None, job_id: str) -> bytes:
    """Return a workload policy as if it were attached to another job, with the same group and task."""
    policy = decoded(packed or NIL, Policy) or Policy()
    attached = msgspec.structs.replace(policy.JobACL or AttachedTasks(), JobID=job_id)
    return msgspec.msgpack.encode(Policy(Rules=policy.Rules, JobACL=attached))


def may_read(job: Job, read: Read, policies: Iterable[Buffer | None]) -> bool:
    """Whether the workload identity of a task may read a variable. True if one of its policies is unreadable."""
    parsed = []
    for packed in policies:
        if (rules := rules_for(packed, job, read.group, read.task)) is not None:
            try:
                parsed.append(parse_rules(rules, skip_leading_slash=True))
            except SnapshotError:
                return True
    is_own = read.namespace == job.Namespace and read.path in own_paths(job, read.group, read.task)
    if not parsed:
        return is_own
    acl = Acl(parsed)
    has_exact_rule = variable(*read.key) in acl.grants["variable"].by_name
    if is_own and not has_exact_rule:
        return True
    return acl.allow_variable(*read.key, "read")
