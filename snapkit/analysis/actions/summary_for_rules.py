"""Builds the frozen text of an action for programs and rules: its `Summary`, `Name` and `Author`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from snapkit._internal.display.text import key_text, told_apart
from snapkit._internal.raftlog.verbs import BY_NOMAD, Verb, with_object
from snapkit._internal.schema.codec import NIL, is_map, pick, text_field
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.times import ActionTimes
from snapkit.analysis.log.authors import NOMAD
from snapkit.analysis.records.changed_fields import noun
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.snapshot import Snapshot

if TYPE_CHECKING:
    from snapkit.analysis.log import Log


def names_of_tokens(snapshots: Iterable[Snapshot], log: Log | None = None) -> dict[str, str]:
    """Return the name of each token in the snapshots or the log, by AccessorID."""
    names = {} if log is None else dict(log.tokens)
    for snapshot in snapshots:
        for (accessor,), record in snapshot.records("acl_tokens").items():
            names[accessor] = mask_credentials(text_field(pick(record, {"Name": None}).get(b"Name")), snapshot.mask)
    return names


def summary(action: Action, tokens: Mapping[str, str]) -> str:
    """Return an action as a sentence without its subject: `created token svc-backup: management`."""
    sentence = action.phrase or with_object(action.action, name_of(action, tokens))
    if action.detail and not action.phrase:
        sentence += f": {action.detail}"
    if action.doubt:
        sentence += f" ({action.doubt})"
    return sentence


def name_of(action: Action, tokens: Mapping[str, str], kind: str = "") -> str:
    """Return the name of an action's object: `policy anonymous`, `job shop/web`. `kind` replaces the noun."""
    key = key_text(action.key)
    if action.phrase:
        return action.phrase.partition(" ")[2]  # after its verb
    if not action.key:
        if action.table == "scheduler_config":
            return "the scheduler configuration"
        if action.action == Verb.FORCED:
            return "a garbage collection"
        if action.action == Verb.RESTORED:
            return "the cluster"
        return f"a {noun(action.table)} that no snapshot holds"
    if action.table == "jobs":
        return f"job {key}"
    if action.table == "acl_tokens":
        return f"token {tokens.get(key) or key[:8]}"
    record = action.after or action.before or NIL
    name = pick(record, {"Name": None}).get(b"Name") if is_map(record[0]) else None
    return str(Excerpt(f"{kind or noun(action.table)} {{}}", text_field(name) or key, public=True))


def describe_actions(
    actions: Sequence[Action], tokens: Mapping[str, str], times: ActionTimes
) -> Iterator[tuple[str, str, str]]:
    """Yield the time, token name and summary of each action."""
    tokens = told_apart(tokens)
    for action, when in zip(actions, times.describe(actions), strict=True):
        yield when, author_of(action, tokens), summary(action, tokens)


def author_of(action: Action, tokens: Mapping[str, str]) -> str:
    """Return who did something: the name of the token, `task of shop/deployer`, `node c1`, `Nomad` or `unknown`."""
    if action.action in BY_NOMAD:
        return NOMAD
    return tokens.get(action.accessor) or action.accessor[:8] or action.sender or "unknown"


def is_by_nomad(action: Action) -> bool:
    """Whether the servers did it by themselves. Either only they do such things, or the log shows that they did."""
    return action.action in BY_NOMAD or action.sender == NOMAD
