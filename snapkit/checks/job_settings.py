"""The job settings that a Nomad release ignores or rejects, although the earlier ones apply them.

The sources are Nomad's upgrade guide and changelog. `verify`, the restore plan, the drill and `recover` use this table.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from snapkit.snapshot.release import parse


@dataclass(frozen=True, slots=True)
class RetiredSetting:
    """A setting of a group or its tasks that stops working."""

    name: str  # as in a job file
    since: str  # the first release in which it does not work
    effect: str  # what happens then
    instead: str  # what to do about it
    is_used: Callable[[Any, Any], object]  # takes a job and one of its groups

    def __str__(self) -> str:
        return f"{self.name} does not work since Nomad {self.since}: {self.effect}. {self.instead}"


def _get(value: Any, *names: str) -> Any:
    """Return a nested field of a decoded struct or of Nomad's JSON. None if a part is missing."""
    for name in names:
        value = value.get(name) if isinstance(value, Mapping) else getattr(value, name, None)
    return value


def _items(value: Any, name: str) -> list[Any]:
    items = _get(value, name)
    return items if isinstance(items, list) else []


def _allows_no_replacement(job: Any, group: Any) -> bool:
    return bool(_get(group, "PreventRescheduleOnLost")) and _get(group, "Disconnect", "Replace") is not False


def _has_vault_policies(job: Any, group: Any) -> bool:
    return any(_get(task, "Vault", "Policies") for task in _items(group, "Tasks"))


_REMOVED_FUNCTION = re.compile(
    r"\bsprig_(date|dateInZone|dateModify|htmlDate|htmlDateInZone|rand(AlphaNum|Alpha|Ascii|Numeric|Bytes)|uuidv4|env"
    r"|expandenv|getHostByName)\b"
)


def _calls_removed_function(job: Any, group: Any) -> bool:
    templates = (template for task in _items(group, "Tasks") for template in _items(task, "Templates"))
    return any(_REMOVED_FUNCTION.search(str(_get(template, "EmbeddedTmpl"))) for template in templates)


_RESCHEDULE_BLOCK = re.compile(r"^[ \t]*reschedule\s*\{", re.MULTILINE)
_RENAMED_ATTRIBUTE = re.compile(r"\battr\.(consul\.addr\.dns|nomad\.advertise\.address)\b")


def _reschedules_sysbatch(job: Any, group: Any) -> bool:
    policy = _get(group, "ReschedulePolicy")
    # Servers store `attempts = 0` like a missing block. Only the job's file, if the caller adds it as Source, differs.
    has_block = _RESCHEDULE_BLOCK.search(str(_get(job, "Source") or ""))
    return _get(job, "Type") == "sysbatch" and bool(_get(policy, "Attempts") or _get(policy, "Unlimited") or has_block)


def _uses_renamed_attribute(job: Any, group: Any) -> bool:
    """Whether a constraint, a template or any other interpolated field names the attribute."""
    return _RENAMED_ATTRIBUTE.search(f"{_get(job, 'Constraints')} {group}") is not None


def _needs_free_bytes(job: Any, group: Any) -> bool:
    constraints = (each for owner in (job, group, *_items(group, "Tasks")) for each in _items(owner, "Constraints"))
    return any(
        "attr.unique.storage.bytesfree" in f"{_get(each, 'LTarget')}{_get(each, 'RTarget')}" for each in constraints
    )


RETIRED = (
    RetiredSetting(
        "the attribute consul.addr.dns or nomad.advertise.address",
        "1.9.7",
        "clients lack it",
        "Use unique.consul.addr.dns or unique.advertise.address",
        _uses_renamed_attribute,
    ),
    RetiredSetting(
        "max_client_disconnect",
        "1.10.0",
        "the allocations of a disconnected client become lost, and not unknown",
        "Use disconnect.lost_after",
        lambda job, group: _get(group, "MaxClientDisconnect") and not _get(group, "Disconnect", "LostAfter"),
    ),
    RetiredSetting(
        "stop_after_client_disconnect",
        "1.10.0",
        "a disconnected client keeps the tasks running",
        "Use disconnect.stop_on_client_after",
        lambda job, group: (
            _get(group, "StopAfterClientDisconnect") and not _get(group, "Disconnect", "StopOnClientAfter")
        ),
    ),
    RetiredSetting(
        "prevent_reschedule_on_lost",
        "1.10.0",
        "the allocations of a lost client are replaced",
        "Use disconnect.replace = false",
        _allows_no_replacement,
    ),
    RetiredSetting(
        "vault.policies",
        "1.10.0",
        "servers drop the list, and a task gets a Vault token only for a workload identity",
        "Use vault.role",
        _has_vault_policies,
    ),
    RetiredSetting(
        "a sprig function for dates, random values, the environment or DNS in a template",
        "1.10.2",
        "the task fails, because the template can't be parsed",
        "Use other functions, such as timestamp and env",
        _calls_removed_function,
    ),
    RetiredSetting(
        "reschedule in a sysbatch job",
        "1.11.0",
        "servers reject the job when it is submitted again",
        "Remove the block",
        _reschedules_sysbatch,
    ),
    RetiredSetting(
        "a constraint on unique.storage.bytesfree",
        "1.11.1",
        "clients lack this attribute",
        "Use ephemeral_disk.size",
        _needs_free_bytes,
    ),
)


def retired_settings(job: Any, release: tuple[int, ...]) -> Iterator[tuple[str, RetiredSetting]]:
    """Yield each setting of a job that does not work in a release, with the name of its group."""
    settings = [setting for setting in RETIRED if release >= parse(setting.since)]
    for group in _items(job, "TaskGroups"):
        for setting in settings:
            if setting.is_used(job, group):
                yield str(_get(group, "Name")), setting
