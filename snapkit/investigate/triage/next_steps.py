"""Fills in the command that a finding suggests, for a shell and for Python. `next_steps.toml` has the templates."""

from __future__ import annotations

import re
import shlex
from bisect import bisect_left, bisect_right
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

MAX_FILES = 10  # snapshots in a suggested command; of more, it names only those around the actions
MAX_WITHOUT_PATTERN = 3  # snapshots; for more, a glob such as `*.snap` is shorter
#: A step -> the one that replaces it if no snapshot has the version that the action wrote.
_HISTORY_STEPS = {"show_object": "show_history", "reveal_object": "reveal_history", "reveal_history": "reveal_history"}


class Holder(NamedTuple):
    """The last snapshot with the version that an action wrote, or else with its object. Intact ones come first."""

    snapshot: Snapshot
    has_version: bool


def find_holders(actions: Sequence[Action], snapshots: Sequence[Snapshot]) -> dict[Action, Holder]:
    """Return the holder of each action whose object is in a snapshot. Each table of a snapshot is read once."""
    holders: dict[Action, Holder] = {}
    pending = sorted((action for action in actions if action.key), key=lambda action: action.table)
    newest_first = snapshots[::-1]
    for snapshot in sorted(newest_first, key=_is_damaged):
        for table, in_table in groupby(pending, key=lambda action: action.table):
            records = snapshot.records(table)
            for action in (each for each in in_table if each.key in records):
                has_version = content_of(bytes(records[action.key])) == content_of(action.after or action.before)
                if has_version or action not in holders:
                    holders[action] = Holder(snapshot, has_version)
        pending = [action for action in pending if action not in holders or not holders[action].has_version]
    return holders


def _is_damaged(snapshot: Snapshot) -> bool:
    """Whether a command would refuse the file of a snapshot. A report salvages such a file."""
    return snapshot.salvage is not None


def next_step(rule: Rule, actions: Sequence[Action], holder: Holder | None, series: Series) -> tuple[str, str]:
    """Return the shell-quoted command of a rule, and its Python equivalent.

    `actions` are those that the command must show, the main one first. Both results are empty if only a damaged file
    shows it. The command is also empty if a name would be parsed as an option.
    """
    action, log = actions[0], series.log
    intact = {each.meta.index or 0: as_argument(each.meta.source) for each in series if not _is_damaged(each)}
    later = [source for index, source in intact.items() if index >= action.latest_index]
    if holder is not None and _is_damaged(holder.snapshot):
        holder = None
    if not intact or (log is None and not later and _is_damaged(series[-1])):
        return "", ""
    command = _command_template(rule, action, holder, log is not None)
    sources = list(intact.values())
    values = {
        "first": sources[0],
        "following": later[0] if later else sources[-1],  # Later ones lose the traces of a purged job.
        "last": sources[-1],
        "file": as_argument(holder.snapshot.meta.source) if holder else sources[-1],
        "table": action.table,
        "key": key_text(action.key),
        "namespace": "".join(map(str, action.key[:1])),
        "name": "".join(map(str, action.key[-1:])),
        "token": action.accessor,
        "log": "" if log is None else log.source,
    }
    files = sources if len(sources) <= MAX_FILES else _files_around(actions, intact)
    code = _in_python(command, values, files, action.key)
    if any(str(part).startswith("-") for part in action.key):  # it would be parsed as an option
        return "", code
    quoted = {name: shlex.quote(value) for name, value in values.items()}
    quoted["files"] = _pattern_of(sources) or shlex.join(files)
    if code and log is not None:  # A user's own command may lack this option.
        quoted["files"] += f" --log {quoted['log']}"
    return re.sub(r"{(\w+)}", lambda match: quoted[match[1]], command), code


def _command_template(rule: Rule, action: Action, holder: Holder | None, has_log: bool) -> str:
    """Return the command of a rule, or the history of the object if no snapshot has the result of the action."""
    has_version = holder is not None and holder.has_version
    for step, history in _HISTORY_STEPS.items():
        if rule.next == NEXT_STEPS[step]["command"] and not (has_version and action.after):
            return NEXT_STEPS[history]["command"]
    if has_log and action.key and not has_version:
        return NEXT_STEPS["show_history"]["command"]
    return rule.next


def _files_around(actions: Sequence[Action], sources: Mapping[int, str]) -> list[str]:
    """Return the last file before each action and the first one after it. `sources` has all, by their Raft index."""
    indexes = list(sources)
    positions = set()
    for action in actions:
        positions.add(max(bisect_right(indexes, action.between[0]) - 1, 0))
        positions.add(min(bisect_left(indexes, action.between[1]), len(indexes) - 1))
    return [sources[indexes[position]] for position in sorted(positions)]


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
    if values.get("log"):
        literals["files"] += f", log=snapkit.open_log({literals['log']})"
    return steps[0]["python"].format(**literals)


def _pattern_of(sources: Sequence[str]) -> str:
    """Return a glob that matches exactly these files; "" if there is none, or if they are few."""
    first = Path(sources[0])
    pattern = f"*{first.suffix}"
    if len(sources) > MAX_WITHOUT_PATTERN and set(map(Path, sources)) == set(first.parent.glob(pattern)):
        return f"{shlex.quote(str(first.parent))}/*{shlex.quote(first.suffix) if first.suffix else ''}"
    return ""
