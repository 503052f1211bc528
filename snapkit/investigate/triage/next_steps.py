"""Fills in the command that a finding suggests, for a shell and for Python. `next_steps.toml` has the templates."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.display.text import key_text
from snapkit._internal.urls import as_argument
from snapkit.analysis.actions import Action, Series
from snapkit.analysis.records.changed_fields import content_of
from snapkit.investigate.triage.rule_files import NEXT_STEPS, Rule
from snapkit.snapshot import Snapshot

MAX_FILES = 10  # maximum number of snapshots in a suggested command
MAX_WITHOUT_PATTERN = 3  # snapshots; for more, a glob such as `*.snap` is shorter


class Holder(NamedTuple):
    """The last snapshot with the version that an action wrote, or else the last one with its object."""

    snapshot: Snapshot
    has_version: bool


def find_holders(actions: Sequence[Action], snapshots: Sequence[Snapshot]) -> dict[Action, Holder]:
    """Return the holder of each action whose object is in a snapshot. Each table of a snapshot is read once."""
    holders: dict[Action, Holder] = {}
    pending = sorted((action for action in actions if action.key), key=lambda action: action.table)
    for snapshot in reversed(snapshots):
        for table, in_table in groupby(pending, key=lambda action: action.table):
            records = snapshot.records(table)
            for action in (each for each in in_table if each.key in records):
                has_version = content_of(bytes(records[action.key])) == content_of(action.after or action.before)
                if has_version or action not in holders:
                    holders[action] = Holder(snapshot, has_version)
        pending = [action for action in pending if action not in holders or not holders[action].has_version]
    return holders


def next_step(rule: Rule, action: Action, holder: Holder | None, series: Series) -> tuple[str, str]:
    """Return the shell-quoted command of a rule, and its Python equivalent.

    The command is empty if a name would be parsed as an option. If only the Raft log has the version that the action
    wrote, the command shows the object's history.
    """
    command, log, indexes = rule.next, series.log, series.indexes
    if log is not None and action.key and not (holder and holder.has_version):
        command = NEXT_STEPS["history_with_log" if holder else "history_in_log"]["command"]
    sources = [as_argument(snapshot.meta.source) for snapshot in series]
    following = [source for source, index in zip(sources, indexes, strict=True) if index >= action.latest_index]
    values = {
        "first": sources[0],
        "following": following[0] if following else sources[-1],  # Later ones lose the traces of a purged job.
        "last": sources[-1],
        "file": as_argument(holder.snapshot.meta.source) if holder else sources[-1],
        "table": action.table,
        "key": key_text(action.key),
        "namespace": "".join(map(str, action.key[:1])),
        "name": "".join(map(str, action.key[-1:])),
        "token": action.accessor,
        "log": "" if log is None else log.source,
    }
    files = sources
    if len(sources) > MAX_FILES:  # only those around the action
        files = [each for each, index in zip(sources, indexes, strict=True) if index in action.between] or sources[-1:]
    code = _in_python(command, values, files, action.key)
    if any(str(part).startswith("-") for part in action.key):  # it would be parsed as an option
        return "", code
    quoted = {name: shlex.quote(value) for name, value in values.items()}
    quoted["files"] = _file_arguments(sources)
    return re.sub(r"{(\w+)}", lambda match: quoted[match[1]], command), code


def _in_python(command: str, values: Mapping[str, str], files: Sequence[str], key: Sequence[object]) -> str:
    """Return the Python spelling of the next step that has this command. Empty for a command of a user's own.

    Each value becomes a literal, so it can't become code.
    """
    general = command.replace(values["table"], "{table}")  # A user's rule may name its table.
    steps = [each for each in NEXT_STEPS.values() if each["command"] in (command, general)]
    if not steps:
        return ""
    literals = {name: repr(value) for name, value in values.items()}
    literals["object"] = repr(f"{values['table']}/{values['key']}")
    literals["key_parts"] = ", ".join(map(repr, key))
    literals["files"] = ", ".join(map(repr, files))
    literals["before"] = repr(files[0])
    literals["after"] = repr(files[-1])
    return steps[0]["python"].format(**literals)


def _file_arguments(sources: Sequence[str]) -> str:
    """Return the files as command arguments, or a glob that matches exactly these files.

    All files matter, because a reverted change shows only in the snapshots between the first and the last.
    """
    first = Path(sources[0])
    pattern = f"*{first.suffix}"
    if len(sources) > MAX_WITHOUT_PATTERN and set(map(Path, sources)) == set(first.parent.glob(pattern)):
        return f"{shlex.quote(str(first.parent))}/*{shlex.quote(first.suffix) if first.suffix else ''}"
    if len(sources) > MAX_FILES:
        return shlex.join((sources[0], sources[-1]))
    return shlex.join(sources)
