"""Lists user actions, as summaries and as a table.

Registering a job also writes a version, a submission, evaluations, allocations, a summary and a deployment. Here that
is one action, with the number of evaluations and allocations that followed. A Raft log provides the time and the author
of each action. Without one, snapshots still bound the time. `snapkit.analysis.actions.ledger` finds the actions.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING

from snapkit.analysis.access.scopes import MANAGEMENT, explain, explain_acl
from snapkit.analysis.actions.ledger import all_snapshots, ledger
from snapkit.analysis.actions.objects import ACL_TABLES, Action, capabilities_of
from snapkit.analysis.actions.selection import ALL, Selection
from snapkit.analysis.records.changed_fields import content_of, describe_changes, describe_programs, noun
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.one_cluster import require_one_cluster
from snapkit.archive import Source
from snapkit.parameters import normalize_arguments
from snapkit.raftlog.verbs import BY_NOMAD, Verb
from snapkit.report.frames import TIME, typed_frame
from snapkit.report.text import counted, format_time, key_text, told_apart
from snapkit.schema.codec import NIL, Mask, as_list, is_map, pick, text_field, unpack
from snapkit.schema.credentials import mask_credentials
from snapkit.snapshot import Snapshot, enter_series
from snapkit.snapshot.keyring import VariableReader
from snapkit.snapshot.secrets import masker

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.analysis.actions.clock import Clock
    from snapkit.analysis.log import Log

__all__ = ["ACL_TABLES", "BY_NOMAD", "Action", "content_of"]  # other modules import these from here

#: The actions whose details describe the changed fields.
_DESCRIBED = (Verb.CREATED, Verb.CHANGED, Verb.REGISTERED, Verb.DISPATCHED, Verb.BOOTSTRAPPED, Verb.COPIED)
SAME_CONTENT = "same content as before; it may have been different in between"


# -- as a table


@normalize_arguments
def actions(*snapshots: Source | Snapshot, log: Log | None = None, reveal: bool = False) -> pd.DataFrame:
    """Return the user actions, one row each.

    Args:
        snapshots: One or more snapshots of a cluster, in any order.
        log: The Raft log of one of its servers, from `snapkit.open_log()`. It adds exact times and authors.
        reveal: Show secrets in the summaries.

    Returns:
        Time, TimeEarliest, TimeLatest (datetime64[ns, UTC]; Time is NaT if only the window is known), Token (str; its
        name, empty if unknown), Action, Table (str), Key (object; tuples), Summary (str; a sentence without its
        subject), Accessor (str), Index (UInt64; without a log, that of a deletion or of a changed node is the highest
        possible one), Rights (boolean; whether it changed permissions), Consequences (Int64; how many evaluations and
        allocations followed from it). In order of time.

    Raises:
        SnapshotError: A snapshot can't be read, or they are from different clusters.
    """
    with ExitStack() as stack:
        opened = enter_series(stack, snapshots)
        return frame_of(find_actions(opened, log, reveal=reveal), names_of_tokens(opened, log), ActionTimes(opened))


def names_of_tokens(snapshots: Iterable[Snapshot], log: Log | None = None) -> dict[str, str]:
    """Return the name of each token in the snapshots or the log, by AccessorID."""
    names = {} if log is None else dict(log.tokens)
    for snapshot in snapshots:
        for (accessor,), record in snapshot.records("acl_tokens").items():
            names[accessor] = mask_credentials(text_field(pick(record, {"Name": None}).get(b"Name")), snapshot.mask)
    return names


def frame_of(actions: Sequence[Action], tokens: Mapping[str, str], times: ActionTimes) -> pd.DataFrame:
    """Return actions as `actions()` does."""
    columns = {
        "Time": TIME, "TimeEarliest": TIME, "TimeLatest": TIME, "Token": "str", "Action": "str", "Table": "str",
        "Key": "object", "Summary": "str", "Accessor": "str", "Index": "UInt64", "Rights": "boolean",
        "Consequences": "Int64",
    }  # fmt: skip
    rows = [
        (each.time, earliest, latest, tokens.get(each.accessor, ""), each.action.value, each.table, each.key,
         summary(each, tokens), each.accessor, each.index, each.changes_permissions, each.consequences)
        for each, (earliest, latest) in zip(actions, times.windows(actions), strict=True)
    ]  # fmt: skip
    return typed_frame(columns, rows)


def summary(action: Action, tokens: Mapping[str, str]) -> str:
    """Return an action as a sentence without its subject: `created token svc-backup: management`."""
    sentence = f"{action.action} {name_of(action, tokens)}"
    if action.detail:
        sentence += f": {action.detail}"
    if action.doubt:
        sentence += f" ({action.doubt})"
    return sentence


def name_of(action: Action, tokens: Mapping[str, str]) -> str:
    """Return the display name of the object of an action: `policy anonymous`, `job shop/web`."""
    key = key_text(action.key)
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
    return str(Excerpt(f"{noun(action.table)} {{}}", text_field(name) or key, public=True))


def describe_actions(
    actions: Sequence[Action], tokens: Mapping[str, str], times: ActionTimes
) -> Iterator[tuple[str, str, str]]:
    """Yield the time, token name and summary of each action."""
    tokens = told_apart(tokens)
    for action, when in zip(actions, times.describe(actions), strict=True):
        yield when, author_of(action, tokens), summary(action, tokens)


def author_of(action: Action, tokens: Mapping[str, str]) -> str:
    """Return who did something: the name of the token, `Nomad`, or `unknown`."""
    if action.action in BY_NOMAD:
        return "Nomad"
    return tokens.get(action.accessor) or action.accessor[:8] or "unknown"


class ActionTimes:
    """Finds the time of each action: exact, or the earliest and latest possible time."""

    def __init__(self, snapshots: Sequence[Snapshot]) -> None:
        self._snapshots = snapshots

    @cached_property
    def _clock(self) -> Clock:
        from snapkit.analysis.actions.clock import Clock

        return Clock.of(*self._snapshots)

    def windows(self, actions: Sequence[Action]) -> list[tuple[int | None, int | None]]:
        """Return the earliest and latest possible time of each action, in Unix nanoseconds; None if it is unknown."""
        undated = [action for action in actions if action.time is None]
        since, until = ([action.limits[side] for action in undated] for side in (0, 1))
        limits = iter(self._clock.limits(since, until) if undated else ())  # building the clock is slow
        return [next(limits) if action.time is None else (action.time, action.time) for action in actions]

    def describe(self, actions: Sequence[Action]) -> Iterator[str]:
        """Yield the time or time range of each action, to the second."""
        return (time_text(first, last) for first, last in self.windows(actions))


def time_text(first: int | None, last: int | None) -> str:
    """Format a time or a time range, given in Unix nanoseconds: `2026-12-24 09:00:00 to 10:00:00`."""
    if last is not None and last != first:
        last += 10**9 - 1  # round up, because the action may have happened within this second
    seconds = (None if time is None else datetime.fromtimestamp(time // 10**9, UTC) for time in (first, last))
    earliest, latest = ("" if time is None else format_time(time) for time in seconds)
    if earliest == latest:
        return earliest or "unknown"
    if not latest:
        return f"after {earliest}"
    if not earliest:
        return f"before {latest}"
    return f"{earliest} to {latest.removeprefix(earliest[:11])}"  # the same day is not repeated


# -- finding actions


def find_actions(
    snapshots: Sequence[Snapshot],
    log: Log | None = None,
    *,
    reveal: bool = False,
    between: bool = False,
    routine: bool = False,
    selection: Selection = ALL,
) -> list[Action]:
    """Return the user actions in order, with their changes in `detail`. See `ledger()` for the filters."""
    require_one_cluster(snapshots, log)
    describer = Describer(snapshots or all_snapshots(snapshots, log), reveal)
    undescribed = ledger(snapshots, log, between=between, routine=routine, selection=selection)
    return [describer.describe(action) for action in undescribed]


#: Returns the user actions after the first snapshot. With only one snapshot, returns all actions in it.
find_actions_between = partial(find_actions, between=True)


# -- describing changes


def mask_of(snapshots: Sequence[Snapshot], reveal: bool) -> Mask:
    """Return the mask of the last snapshot, or the default mask if there is no snapshot."""
    if reveal:
        return None
    if snapshots:
        return snapshots[-1].mask
    return masker()


class Describer:
    """Adds the changes to the details of actions: capabilities for ACL objects, and otherwise the changed fields."""

    def __init__(self, snapshots: Sequence[Snapshot], reveal: bool) -> None:
        self._snapshots = sorted(snapshots, key=lambda snapshot: snapshot.meta.index or 0)
        self._variables = VariableReader(self._snapshots)
        self._mask = mask_of(self._snapshots, reveal)

    def describe(self, action: Action, first: Collection[str] = ()) -> Action:
        """Return an action with its changes described in `detail`, those with a path in `first` before the others."""
        if action.message is not None:
            action = replace(action, detail=action.detail + action.message.shown(self._mask))
        if action.action not in _DESCRIBED or action.was_overwritten:
            return action
        changes = self._items(action) if action.table == "variables" else _describe_change(action, self._mask, first)
        changes = (
            mask_credentials(changes, self._mask) if action.table.startswith("acl_") else changes
        )  # namespaces and paths
        if not changes:
            return action
        return replace(action, detail=f"{action.detail}, {changes}" if action.detail else changes)

    def _items(self, action: Action) -> str:
        """Return which items of a variable changed. Their values are shown only if secrets are revealed."""
        if action.before is None or action.after is None:
            return ""
        was, now = self._variables.items(action.before), self._variables.items(action.after)
        if was is None or now is None:
            return "its items are unknown, because the root key is missing"
        if self._mask is None:
            names = [name for name in sorted({*was, *now}) if was.get(name) != now.get(name)]
            return ", ".join(f"item {name} {was.get(name, 'missing')} → {now.get(name, 'removed')}" for name in names)
        parts = [f"item {name} removed" for name in sorted(was.keys() - now.keys())]
        parts += [f"item {name} added" for name in sorted(now.keys() - was.keys())]
        for name in sorted(was.keys() & now.keys()):
            if was[name] != now[name]:
                extent = resembles(was[name], now[name])
                parts.append(f"item {name} changed{extent} to {self._known_value(action, name, now[name])}")
        return ", ".join(parts)

    def _known_value(self, action: Action, name: str, value: str) -> str:
        """Return `its value in monday.snap` if an item already had a new value in that snapshot, else `a new value`."""
        earlier = [each for each in self._snapshots if (each.meta.index or 0) < action.between[0]]
        for snapshot in reversed(earlier):
            items = self._variables.items(snapshot.records("variables").get(action.key))
            if items is not None and items.get(name) == value:
                return f"its value in {snapshot.meta.source}"
        return "a new value"


def _describe_change(action: Action, mask: Mask, first: Collection[str]) -> str:
    """Describe the changes of an action. For a new job, describe its programs if secrets are revealed.

    Command lines and variables can hold secrets, and the schema does not mark them.
    """
    before, after = action.before, action.after
    if after is None:
        return ""
    if action.changes_permissions and before is not None and content_of(before) == content_of(after):
        return SAME_CONTENT
    if action.table == "acl_policies":
        return _describe_policy(action)
    if action.table == "acl_tokens":
        return _describe_token(after)
    if before is not None:
        return describe_changes(action.table, before, after, mask, first)
    if action.table == "jobs" and mask is None:
        return describe_programs(after)
    return ""


def _describe_policy(action: Action) -> str:
    """Describe the capabilities that a policy grants, and those that it granted before."""
    subject = "its tokens"
    if action.key == ("anonymous",):
        subject = "everybody, even without a token,"
    elif workload := _workload_of(action.after):
        subject = f"the tasks of {workload}, and its tokens,"
    allows = f"{subject} may {capabilities_of(action.after, explain_acl) or 'do nothing'}"
    if action.before is None:
        return allows
    if capabilities_of(action.before) == capabilities_of(action.after):
        if _workload_of(action.before) != _workload_of(action.after):
            return f"{allows} (before: attached to {_workload_of(action.before) or 'no job'})"
        return "same rights as before"
    return f"{allows} (before: {capabilities_of(action.before, explain_acl) or 'nothing'})"


def _workload_of(policy: bytes | None) -> str:
    """Return the workloads that a policy is attached to, such as `job shop/web`; empty if there are none."""
    job_acl = pick(policy, {"JobACL": None}).get(b"JobACL") if policy else None
    if not isinstance(job_acl, dict):
        return ""
    namespace, job, group, task = (
        text_field(job_acl.get(name)) for name in (b"Namespace", b"JobID", b"Group", b"Task")
    )
    if not job:
        return f"all jobs in namespace {namespace}" if namespace else ""
    parts = [f"job {namespace}/{job}", group and f"group {group}", task and f"task {task}"]
    return ", ".join(filter(None, parts))


def _describe_token(packed: bytes) -> str:
    token = unpack(packed)
    if token.get(b"Type") == b"management":
        return f"may do {explain(MANAGEMENT, 'all')}"
    policies = ", ".join(map(text_field, as_list(token.get(b"Policies"))))
    roles = len(as_list(token.get(b"Roles")))
    parts = [f"policies {policies}"] if policies or not roles else []
    if roles:
        parts.append(counted(roles, "role"))
    return ", ".join(parts)


def resembles(was: str, now: str) -> str:
    """Describe a change that is easy to overlook. Return "" for other changes.

    A new password differs in nearly all characters. A changed account number, or an attacker's lookalike key, does not.
    """
    if len(was) != len(now) or len(now) < 12 or was == now:  # short strings are often similar by chance
        return ""
    different = sum(old != new for old, new in zip(was, now, strict=True))
    if different * 6 <= len(now):
        return f" in {different} of {len(now)} characters"
    has_same_ends = was[:3] == now[:3] and was[-3:] == now[-3:]
    is_key_or_number = now.isalnum() and sum(letter.isdigit() for letter in now) >= 4  # and not a word
    if has_same_ends and is_key_or_number:
        return ", but not its beginning and end,"
    return ""
