"""Finds signs that a change of a job does more than it seems to. The rules of triage ask for them.

A sign is a few words, such as `runs another task than before`. Most of them need a comparison with other versions of
the job, with other jobs, or with the first snapshot, which shows what is usual. What is compared is collected once.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property, lru_cache
from statistics import median
from typing import Any, NamedTuple

from snapkit.analysis.actions import Action, resembles
from snapkit.analysis.health.schedule import NAMED_SCHEDULES
from snapkit.analysis.records.changed_fields import changes_of, programs_of
from snapkit.analysis.records.packed import Key, index_of, job_of, json_of, number
from snapkit.analysis.triage.changed_values import changed_tenfold, is_other_account, is_tuning, without_numbers
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.traits import services, traits_of_job
from snapkit.report.text import key_text
from snapkit.schema.codec import as_list, entries, pick

SEVERAL = 3  # versions or runs of a job that show what is usual
MANY_VERSIONS = 5  # without a change, of the six that Nomad keeps
MIN_TEXT = 4  # characters of a value that is looked for in job files and other jobs
#: The fields of a job that say which release of a program runs.
_RELEASE = re.compile(r"(?i)\.image$|version|release|Tags\[")
#: The fields of a job that have rules of their own, or that say nothing about what it does.
_JUDGED_ELSEWHERE = re.compile(r"\.Config\.image$|\.Count$|Meta|^Periodic")
#: The names of fields that have another number for each release.
_NUMBERED = re.compile(r"(?i)version|release|tag|commit|build|checksum")
#: What a release replaces in an address or a text: a version of three numbers, or a checksum or commit in hexadecimal.
_REVISION = re.compile(r"(?i)(?<![\w.])v?\d+\.\d+\.\d+(?!\.?\d)[\w+-]*|\b(?=\w*\d)(?=\w*[a-f])[0-9a-f]{7,64}\b")


class ChangedSetting(NamedTuple):
    """A field that a new version of a job changed."""

    path: str  # such as `TaskGroups["web"].Count`
    was: Any  # the value as in Nomad's JSON; None if the field did not exist
    now: Any

    @property
    def is_ordinary(self) -> bool:
        """Whether the change is one that any release makes, or that other rules judge."""
        if _JUDGED_ELSEWHERE.search(self.path):
            return True
        if not isinstance(self.was, str) or not isinstance(self.now, str):
            return False
        if _NUMBERED.search(self.path) and re.search(r"\d", self.was) and re.search(r"\d", self.now):
            return True  # `BUILD` from `41` to `42`
        return _REVISION.sub("", self.was) == _REVISION.sub("", self.now)  # from `app-1.4.2.tar` to `app-1.5.0.tar`


class JobSigns:
    """Finds the signs of actions on jobs in one cluster."""

    def __init__(self, cluster: ClusterActions) -> None:
        # `actions` has what people did after the first snapshot, `all_actions` also what came before, and Nomad's work.
        self._cluster = cluster

    def of(self, action: Action) -> Iterator[str]:
        """Yield the signs of an action on a job."""
        if action.action == "registered":
            yield from self._of_version(action)
        elif self._is_unusual_run(action):
            yield "a number far above that of other runs"

    def _of_version(self, action: Action) -> Iterator[str]:
        """Yield the signs of a new version of a job."""
        changes = _changes(action)
        if action.before is None:
            schedule = dict(entries(json_of("jobs", action.after), "Periodic"))
            if any(map(_runs_in_few_months, (schedule.get("Spec"), *as_list(schedule.get("Specs"))))):
                yield "waits for a day of the year"
        if any(re.search(r'Tasks\["[^"]*"\]$', path) and was is None for path, was, _ in changes):
            yield "runs another task than before"
        if any(re.search(r"\.Identity\.(Env|File)$", path) and now for path, _, now in changes):
            yield "gets a Nomad token of its own"
        if any(re.search(r"Checks(\[.*\])?$", path) and not now for path, _, now in changes):
            yield "Nomad no longer checks whether it works"
        settings = self.unusual_settings(action)
        if any("Templates" in path for path in settings):
            was, now = (set(traits_of_job(record)) for record in (action.before, action.after))
            if any(trait.real.startswith("secret ") for trait in now - was):
                yield "reads another secret than before"
        if index_of(action.after, "Priority") > max(self._highest_priority, 50):  # Nomad's default
            yield "priority above all others"
        if self._offers_service_of_others(action):
            yield "offers the service of another job"
        is_release = any(_RELEASE.search(path) for path, _, _ in changes)
        if settings and not is_release and action in self._by_strangers:
            yield "always another token changed it before"
        for change in changes:
            yield from self._of_schedule(change)
            if isinstance(change.was, str) and isinstance(change.now, str) and not change.is_ordinary:
                yield from self._of_text(action, change, is_release)
        if self._is_idle(action) and self._idle_versions[action.key, action.between] >= MANY_VERSIONS:
            yield "many versions without a change"

    def _of_schedule(self, change: ChangedSetting) -> Iterator[str]:
        """Yield what is suspicious about a changed field of a schedule."""
        path, was, now = change
        if path == "Periodic.Enabled" and now is False:
            yield "no longer runs by its schedule"
        if path.startswith("Periodic.Spec") and _runs_in_few_months(now) and not _runs_in_few_months(was):
            yield "the job hardly ever runs"
        elif path.startswith("Periodic.Spec") and _runs_less_often(was, now):
            yield "the job runs less often"

    def _of_text(self, action: Action, change: ChangedSetting, is_release: bool) -> Iterator[str]:
        """Yield what is suspicious about a changed text. `is_release`: the job now runs another release."""
        path, was, now = change
        if is_other_account(path, was, now):
            yield f"{path} names another account"
        if (action, path) in self._put_back and not is_release and not is_tuning(path, was, now):
            yield f"{path} was changed and put back"
        if "\n" not in now and resembles(was, now):
            yield f"{path} looks like the old value"
        if changed_tenfold(was, now):
            yield f"{path} changed tenfold"
        if self._contradicts_job_file(action, was, now):
            yield f"{path} is not what the job file says"
        if self._others_keep_old_value(action.key, path, was, now):
            yield f"{path} has the old value in other jobs"

    # -- other versions of the same job

    def unusual_settings(self, action: Action) -> Sequence[str]:
        """Return the paths of the fields that a version changed, without ordinary changes.

        A version that Nomad rolled back has none: its changes are no longer in use.
        """
        if action in self._rolled_back:
            return []
        return [change.path for change in _changes(action) if not change.is_ordinary]

    @cached_property
    def _rolled_back(self) -> set[Action]:
        """The versions of jobs that failed, so that Nomad went back to the one before."""
        found = set()
        last: dict[Key, Action] = {}  # the newest version of each job
        for action in self._cluster.all_actions:
            if action.action == "registered":
                last[action.key] = action
            elif action.action == "rolled back" and action.key in last:
                found.add(last[action.key])
        return found

    @cached_property
    def _by_strangers(self) -> set[Action]:
        """The versions by a new token, as if `ci` registered the versions 0 to 4 of a job, and `bob` version 5."""
        found = set()
        authors: dict[Key, list[str]] = defaultdict(list)  # of the versions of each job
        for action in self._cluster.all_actions:
            if action.action == "registered" and action.accessor:
                known = authors[action.key]
                if action.accessor not in known and len(set(known)) == 1 and len(known) >= SEVERAL:
                    found.add(action)
                else:
                    known.append(action.accessor)
        return found

    @cached_property
    def _put_back(self) -> set[tuple[Action, str]]:
        """The versions that put a setting back, as from `info` to `debug` and then to `info`, with its path."""
        found = set()
        former: dict[tuple[Key, str], set[str]] = defaultdict(set)  # the earlier texts of each setting of a job
        for action in self._cluster.actions:
            for path, was, now in _changes(action):
                if isinstance(now, str) and now in former[action.key, path]:
                    found.add((action, path))
                if isinstance(was, str):
                    former[action.key, path].add(was)
        return found

    @cached_property
    def _idle_versions(self) -> Counter[tuple[Any, ...]]:
        """The number of versions that changed nothing but metadata, by job and period."""
        return Counter((action.key, action.between) for action in self._cluster.actions if self._is_idle(action))

    def _is_idle(self, action: Action) -> bool:
        return action.action == "registered" and all("Meta" in path for path, _, _ in _changes(action))

    def _is_unusual_run(self, action: Action) -> bool:
        """Whether a run of a job was given a number ten times as large as usual."""
        given = [(value, self._numbers_of_runs[action.key, name]) for name, value in _numbers_given(action)]
        return any(len(usual) >= SEVERAL and value >= 10 * median(usual) > 0 for value, usual in given)

    @cached_property
    def _numbers_of_runs(self) -> Mapping[tuple[Key, str], list[float]]:
        """The numbers that the runs of each job were given, by job and name."""
        numbers = defaultdict(list)
        for action in self._cluster.actions:
            for name, value in _numbers_given(action):
                numbers[action.key, name].append(value)
        return numbers

    def _contradicts_job_file(self, action: Action, was: str, now: str) -> bool:
        """Whether the job file that was submitted has lines of the old value, and none that are new."""
        old_lines, lines = (
            {line.strip() for line in value.splitlines() if len(line.strip()) >= MIN_TEXT} for value in (was, now)
        )
        new_lines = lines - old_lines
        submission = json_of("job_submissions", self._submissions.get((*action.key, action.index)))
        if not new_lines or submission.get("Format") == "json":  # whose lines are not those of the values
            return False
        job_file = str(submission.get("Source") or "")
        return any(line in job_file for line in old_lines) and not any(line in job_file for line in new_lines)

    @cached_property
    def _submissions(self) -> Mapping[Key, bytes]:
        """The packed job files of all snapshots, by job and index."""
        submissions: dict[Key, bytes] = {}
        for snapshot in self._cluster.snapshots:
            for record in snapshot.records("job_submissions").values():
                fields = pick(record, {"Namespace": None, "JobID": None, "JobModifyIndex": None})
                submissions[*job_of(fields), number(fields, "JobModifyIndex")] = bytes(record)
        return submissions

    # -- other jobs

    def is_one_of_several(self, action: Action) -> bool:
        """Whether several jobs were purged whose names differ from that of this one only in their numbers."""
        return action.table == "jobs" and self._purged_names[without_numbers(key_text(action.key))] > 1

    @cached_property
    def _purged_names(self) -> Counter[str]:
        """The number of purged jobs by their names without numbers."""
        purged = {each.key for each in self._cluster.actions if (each.table, each.action) == ("jobs", "purged")}
        return Counter(without_numbers(key_text(key)) for key in purged)

    @cached_property
    def _highest_priority(self) -> int:
        """That of any job in the first snapshot. Without jobs, none stands out: few clusters allow more than 100."""
        jobs = self._cluster.snapshots[0].records("jobs").values()
        return max((index_of(job, "Priority") for job in jobs), default=100)

    def _offers_service_of_others(self, action: Action) -> bool:
        """Whether a job offers a service that only other jobs offered at first."""
        offered = _services(action.key, action.after)
        return any(self._providers.get(name) and action.key not in self._providers[name] for name in offered)

    @cached_property
    def _providers(self) -> Mapping[str, set[Key]]:
        """The jobs of the first snapshot that offer a service, by its name."""
        providers = defaultdict(set)
        for key, record in self._cluster.snapshots[0].records("jobs").items():
            for name in _services(key, bytes(record)):
                providers[name].add(key)
        return providers

    def _others_keep_old_value(self, job: Key, path: str, was: str, now: str) -> bool:
        """Whether other jobs have the old value of a variable in their environment, and none has the new one."""
        name = path.rpartition(".")[2]
        with_old, with_new = (self._environments.get((name, value), set()) - {job} for value in (was, now))
        return len(was) >= MIN_TEXT and bool(with_old) and not with_new

    @cached_property
    def _environments(self) -> Mapping[tuple[str, str], set[Key]]:
        """The jobs that ever had a variable in their environment, by its name and value."""
        versions = {
            (key, index_of(record, "JobModifyIndex")): record
            for snapshot in self._cluster.snapshots
            for key, record in snapshot.records("jobs").items()
        }
        jobs = defaultdict(set)
        for (key, _), record in versions.items():
            for path, value in programs_of(bytes(record), None):
                jobs[path.rpartition(".Env.")[2], value].add(key)
        return jobs


@lru_cache(maxsize=10_000)  # many signs need the changes of all versions
def _changes(action: Action) -> Sequence[ChangedSetting]:
    """Return what a new version of a job changed; nothing for other actions."""
    if action.action != "registered" or action.before is None or action.after is None:
        return []
    changes = changes_of("jobs", action.before, action.after)
    return [ChangedSetting(change.path, *change.values(None)) for change in changes]


def _runs_less_often(was: Any, now: Any) -> bool:
    """Whether a cron expression now has a fixed hour, day or month where it had `*`, and keeps the others."""
    free_before, free_now = (
        {place for place, field in enumerate(_cron_fields(schedule)[1:5]) if "*" in field} for schedule in (was, now)
    )
    return free_now < free_before


def _runs_in_few_months(schedule: Any) -> bool:
    """Whether a cron expression names a month."""
    fields = _cron_fields(schedule)
    return 5 <= len(fields) <= 6 and fields[3] != "*"


def _cron_fields(schedule: Any) -> list[str]:
    """Return the minute, hour, day, month and weekday of a cron expression, perhaps with the year."""
    text = str(schedule).strip()
    fields = NAMED_SCHEDULES.get(text.lower(), text).split()
    if len(fields) == 7:  # the first one is for seconds
        del fields[0]
    return fields


def _services(job: Key, record: bytes | None) -> Iterator[str]:
    """Yield the names by which others find the services of a job. Nomad's own have one in their namespace only."""
    for service in services(json_of("jobs", record)):
        if service.get("Provider") == "nomad":
            yield f"{service.get('Name')} in {job[0]}"
        else:
            yield str(service.get("Name"))


def _numbers_given(action: Action) -> Iterator[tuple[str, float]]:
    """Yield the name and value of each number in the metadata of a dispatched run."""
    if action.action == "dispatched":
        for name, value in entries(json_of("jobs", action.after), "Meta"):
            if re.fullmatch(r"\d{1,15}(\.\d{1,9})?", str(value)):
                yield name, float(value)
