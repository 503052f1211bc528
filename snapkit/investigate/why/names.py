"""Names jobs, their versions and their fields in the sentences of an explanation."""

from __future__ import annotations

import re
from collections.abc import Sequence

from snapkit._internal.display.incident_picture import short_job_name
from snapkit._internal.display.text import counted, joined, key_text
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit.analysis.actions import Action
from snapkit.analysis.actions.sentences import range_of_versions
from snapkit.analysis.records.field_diff import FieldChange
from snapkit.analysis.records.field_labels import field_label

MAX_FIELDS = 3  # in a sentence. The details of the change list all


def job_name(key: Sequence[str]) -> str:
    """Return `shop/web`, or `web` in the default namespace."""
    return short_job_name(key_text(key))


def version_name(action: Action) -> str:
    """Return the version that made the changes of an action: `version 7`, or `one of versions 4 to 7`."""
    job = decoded(action.after or b"", Job)
    number = action.version
    if number is None and job is not None:
        number = job.Version
    if number is None:
        return "a new version"
    if action.lost_versions:
        return f"one of {range_of_versions(action)}"
    return f"version {number}"


def field_names(changes: Sequence[FieldChange]) -> str:
    """Return the object of the verb `change`, such as `Env.MODE and the count of group web`."""
    names = list(dict.fromkeys(map(_field_name, changes)))
    if len(names) > MAX_FIELDS:
        names[MAX_FIELDS:] = [counted(len(names) - MAX_FIELDS, "other field")]
    return joined(names)


def _field_name(change: FieldChange) -> str:
    path = change.path
    if change.change != "changed":  # the positions of added and removed items belong to different lists
        path = re.sub(r"\[\d+\]$", "", path)
    label = field_label(path)
    if " " in label and not label[0].islower():  # such as `Path of check web`
        return f"the field {label}"
    is_word = label.isalpha() and label.islower()
    return f"the {label}" if is_word or " " in label else label
