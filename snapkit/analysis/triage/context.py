"""Holds a cluster with all actions in it, and says what else happened to the object or the token of an action.

`new_content`, `job_signs` and `object_signs` look at an action more closely. They compare it with the rest of the
cluster, which they find here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from snapkit.analysis.actions import BY_NOMAD, SAME_CONTENT, Action, find_actions, mask_of, names_of_tokens
from snapkit.analysis.actions.jobs import ALREADY_GONE
from snapkit.analysis.actions.objects import ROUTINE
from snapkit.analysis.records.packed import Key, index_of
from snapkit.analysis.triage.changed_values import is_tuning
from snapkit.analysis.triage.habits import Habits
from snapkit.schema.codec import EMPTY_MAP, Buffer, pick
from snapkit.snapshot import Snapshot
from snapkit.snapshot.keyring import VariableReader

if TYPE_CHECKING:
    from snapkit.analysis.log import Log


class ClusterActions:
    """A cluster with all actions in it."""

    def __init__(self, snapshots: Sequence[Snapshot], log: Log | None, reveal: bool) -> None:
        self.snapshots = snapshots  # the earliest first
        self.log = log
        self.tokens: Mapping[str, str] = names_of_tokens(snapshots, log)  # by AccessorID
        self.mask = mask_of(snapshots, reveal)
        self._variables = VariableReader(snapshots)
        #: The index of the first snapshot, with which later ones are compared. 0 if there is one snapshot only.
        self.baseline = (snapshots[0].meta.index or 0) if len(snapshots) > 1 else 0
        #: What people and Nomad did, in order. Secrets are masked, so that rules find the same with and without them.
        self.all_actions = find_actions(snapshots, log, routine=True)
        self._revealed: Mapping[Action, str] = {}  # the details of the same actions with secrets, if requested
        if reveal:
            revealed = find_actions(snapshots, log, routine=True, reveal=True)
            self._revealed = {each: same.detail for each, same in zip(self.all_actions, revealed, strict=True)}
        #: What people did, in order, including what the first snapshot shows.
        self.judged = list(self._actions_of_people())
        #: What people did after the baseline, in order.
        self.actions = list(filter(self.is_recent, self.judged))

    def is_recent(self, action: Action) -> bool:
        """Whether an action came after the baseline."""
        return action.latest_index > self.baseline

    def _actions_of_people(self) -> Iterator[Action]:
        for action in self.all_actions:
            if action.action == "touched" and self._may_hide_a_change(action):
                # Without the records, in which nothing is new.
                yield replace(action, action="changed", detail=SAME_CONTENT, before=None, after=None)
            elif action.action not in (*BY_NOMAD, *ROUTINE):
                yield action

    def _may_hide_a_change(self, action: Action) -> bool:
        """Whether a variable that was written with the same items may have had other ones in between.

        That is worth a look only if its items are more than numbers and switches, with which people try things out.
        """
        fields = {"ModifyTime": None, "Lock": None}
        was, now = (pick(record or EMPTY_MAP, fields) for record in (action.before, action.after))
        if was.get(b"Lock") or now.get(b"Lock") or was.get(b"ModifyTime") == now.get(b"ModifyTime"):
            return False  # taking or releasing its lock also writes a variable
        return not all(is_tuning(*item) for item in self.items(action.after).items())

    def detail(self, action: Action) -> str:
        """Return the details of an action, with secrets if somebody asked for them."""
        return self._revealed.get(action, action.detail)

    def items(self, variable: Buffer | None) -> Mapping[str, str]:
        """Return the items of a packed variable; none if they can't be read."""
        return self._variables.items(variable) or {}

    def newest(self, table: str) -> Mapping[Key, Buffer]:
        """Return the last version of each object of a table that any snapshot has."""
        return {key: record for snapshot in self.snapshots for key, record in snapshot.records(table).items()}

    # -- what else happened to an object

    @cached_property
    def history(self) -> Mapping[tuple[str, Key], Sequence[Action]]:
        """What people did to each object, in order, by table and key."""
        found = defaultdict(list)
        for action in self.judged:
            found[action.table, action.key].append(action)
        return found

    def undone_by(self, revert: Action) -> Action | None:
        """Return the last action before a revert that changed one of the same fields."""
        paths = {change.path for change in revert.changes}
        earlier = (
            each for each in reversed(self.history[revert.table, revert.key]) if each.latest_index < revert.latest_index
        )
        alike = (each for each in earlier if each.action == revert.action)
        if revert.table == "jobs":
            alike = (each for each in alike if any(change.path in paths for change in each.changes))
        return next(alike, None)

    @cached_property
    def created(self) -> Mapping[tuple[str, Key], Action]:
        """The action that created an object, by table and key. The first snapshot has the other objects."""
        return {
            (each.table, each.key): each
            for each in self.actions
            if each.action in ("created", "bootstrapped", "added") or is_first_version(each)
        }

    @cached_property
    def deletions(self) -> Mapping[tuple[str, Key], Action]:
        """The last action that deleted an object, by table and key."""
        deletions = [each for each in self.actions if each.action in ("deleted", "purged")]
        return {(each.table, each.key): each for each in deletions if each.detail != ALREADY_GONE}

    def deletion_after(self, action: Action, table: str, key: Key) -> Action | None:
        """Return the action that deleted an object after another action; None if nobody did."""
        deletion = self.deletions.get((table, key))
        return deletion if deletion and deletion.latest_index > action.latest_index else None

    # -- tokens

    @cached_property
    def management(self) -> set[str]:
        """The AccessorIDs of all management tokens."""
        tokens = self.newest("acl_tokens").items()
        return {str(id) for (id,), token in tokens if pick(token, {"Type": None}).get(b"Type") == b"management"}

    @cached_property
    def idle(self) -> set[str]:
        """The AccessorIDs of management tokens that were unused up to the first snapshot, and rarely used later."""
        active = {action.accessor for action in self.all_actions if not self.is_recent(action)} - {""}
        if not active:
            return set()  # then nobody knows who did what
        routine = Habits((action.accessor, action.between[0]) for action in self.actions)
        unused = {str(key[0]) for key in self.snapshots[0].records("acl_tokens")} & self.management - active
        return {accessor for accessor in unused if accessor not in routine}


def is_first_version(action: Action) -> bool:
    """Whether an action registered a new job."""
    return action.action == "registered" and action.after is not None and index_of(action.after, "Version") == 0
