"""Lists the settings that a version of a job changed, and recognizes those that change in every release."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from snapkit._internal.opaque import hides_fields
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.analysis.records.changed_fields import split_path

TASKS = "TaskGroups.Tasks"
#: The end of the name of a variable or an option that identifies a release.
_RELEASE_KEY = re.compile(r"(?i)(?:^|[_.-])(?:version|release|tag|commit|build|checksum)(?:[_.-]?(?:id|number|sha))?$")
#: A version, a build number or a checksum, and not an IP address.
_RELEASE_VALUE = re.compile(r"(?!(?:\d+\.){3}\d+$)(?=.*\d)(?:\w+[:=])?[\w.+-]{1,128}")
#: What a release replaces in a URL or a string: a three-part version, a commit or a checksum.
_REVISION = re.compile(
    r"(?<![\w.])[vV]?\d+\.\d+\.\d+(?!\.?\d)[\w+-]*"
    r"|\b(?=\w*\d)(?=\w*[a-f])(?:[0-9a-f]{7,12}|[0-9a-f]{32}|[0-9a-f]{40}|[0-9a-f]{64})\b"
)


@hides_fields
class ChangedSetting(NamedTuple):
    """A field that a new version of a job changed. Match `field`, never `path`, which has names that users chose."""

    path: str  # such as `TaskGroups["web"].Tasks["app"].Env.MODE`
    field: str  # `TaskGroups.Tasks.Env`
    key: str  # `MODE`. Empty unless the field is a map
    was: Any  # the value as in Nomad's JSON; None if the field did not exist
    now: Any

    @property
    def is_metadata(self) -> bool:
        return self.field.rpartition(".")[2] == "Meta"

    @property
    def is_text(self) -> bool:
        return isinstance(self.was, str) and isinstance(self.now, str)

    @property
    def is_release_number(self) -> bool:
        """Whether it only identifies the release, such as `BUILD` from `41` to `42`."""
        if not self.is_text or not (_RELEASE_KEY.search(self.key) or self.field.endswith("Services.Tags")):
            return False
        return all(map(_RELEASE_VALUE.fullmatch, (self.was, self.now)))

    @property
    def is_release(self) -> bool:
        return self.field == f"{TASKS}.Config.image" or self.is_release_number

    @property
    def is_ordinary(self) -> bool:
        """Whether the change is one that any release makes, or that other indicators cover."""
        if self.is_release or self.is_metadata or self.field == "TaskGroups.Count" or self.field.startswith("Periodic"):
            return True
        # from `app-1.4.2.tar` to `app-1.5.0.tar`
        return self.is_text and _REVISION.sub("", self.was) == _REVISION.sub("", self.now)


@lru_cache(maxsize=10_000)  # many indicators need the changes of all versions
def changed_settings(action: Action) -> Sequence[ChangedSetting]:
    """Return the settings that a new job version changed; empty for other actions."""
    if action.action != Verb.REGISTERED:
        return []
    known = (each for each in action.changes if not each.is_unknown)  # Nomad may have set the others.
    return [ChangedSetting(each.path, *split_path("jobs", each.path), *each.values(None)) for each in known]
