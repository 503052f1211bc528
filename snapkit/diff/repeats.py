"""Finds the actions and the changed fields that repeat, so that a terminal shows only the first of each kind."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence

from snapkit._internal.model.acl import Token
from snapkit._internal.model.decoding import decoded, nanoseconds
from snapkit._internal.model.nodes import Node
from snapkit._internal.time_units import MINUTE
from snapkit.analysis.actions import Action, author_phrase
from snapkit.analysis.actions.display import ActionText
from snapkit.analysis.actions.sentences import participle

MAX_REPEATS = 20  # that are all shown
_RUN_ID = re.compile(r"\b(dispatch|periodic)-\d+(-[0-9a-f]{8})?")
_SERIAL_OF_TOKEN = re.compile(r"-\d{4,}$")
#: What an autoscaler generates in a name: its last word, hexadecimal words, and a word from its first digit on.
_SERIAL_OF_NODE = re.compile(r"-[^-]*$|-[0-9a-f]{4,}\b|\d\w*")
#: A task that has the name of its group stands for that group.
_GROUP = re.compile(r'\bgroup "[^"]*"|\bin task "[^"]*"(?! of group)')


def folded(kinds: Iterable[Hashable | None]) -> list[list[int]]:
    """Return the positions of some items, in order. Those of a kind that repeats too often share one list.

    An item of the kind None is always alone.
    """
    by_kind = defaultdict(list)
    for position, kind in enumerate(kinds):
        by_kind[kind].append(position)
    groups = []
    for kind, positions in by_kind.items():
        if kind is not None and len(positions) > MAX_REPEATS:
            groups.append(positions)
        else:
            groups += [[position] for position in positions]
    return sorted(groups)


def kind_of_action(action: Action, text: ActionText, tokens: Mapping[str, str]) -> Hashable | None:
    """Return what an action shares with its repeats. None if it must be shown in any case."""
    subject: Hashable = text.sentence
    details = text.details
    if action.table == "jobs":
        subject = _RUN_ID.sub("", text.sentence)
        details = (*text.changes, *(_RUN_ID.sub("", note) for note in text.notes))
    elif action.table in ("acl_tokens", "nodes"):
        traits = _traits_of_node if action.table == "nodes" else _traits_of_token
        versions = tuple(traits(record) for record in (action.before, action.after) if record is not None)
        if not versions or None in versions:
            return None
        subject = participle(action), versions
    return action.table, subject, details, author_phrase(action, tokens), action.is_unclear


def _traits_of_token(record: bytes) -> Hashable | None:
    token = decoded(record, Token)
    if token is None or token.is_management:
        return None
    roles = frozenset(role.ID for role in token.Roles or ())
    lifetime = round((token.expires_at - nanoseconds(token.CreateTime)) / MINUTE) if token.expires_at else None
    return _SERIAL_OF_TOKEN.sub("", token.Name), frozenset(token.Policies or ()), roles, token.Global, lifetime


def _traits_of_node(record: bytes) -> Hashable | None:
    node = decoded(record, Node)
    if node is None:
        return None
    return _SERIAL_OF_NODE.sub("", node.Name), node.Datacenter, node.NodePool, node.NodeClass


def folded_changes(changes: Sequence[str]) -> tuple[str, ...]:
    """Return the changes of a job. Those that differ only in their task group are counted after the first."""
    lines = []
    for first, *repeats in folded(_GROUP.sub("", line, count=1) for line in changes):
        lines.append(changes[first])
        if repeats:
            lines.append(f"  {len(repeats):,} more groups have a change like this one.")
    return tuple(lines)
