"""Holds a cluster with all actions in it, and says what else happened to the object or the token of an action.

`new_content`, `job_signs` and `object_signs` look at an action more closely. They compare it with the rest of the
cluster, which they find here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from snapkit.analysis.actions import BY_NOMAD, SAME_CONTENT, Action, find_actions, mask_of, names_of_tokens
from snapkit.analysis.actions.jobs import ALREADY_GONE
from snapkit.analysis.actions.objects import ROUTINE
from snapkit.analysis.records.packed import Key
from snapkit.analysis.triage.changed_values import is_tuning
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
        #: The index up to which the cluster's work counts as usual. 0 if there is one snapshot only.
        self.baseline = (snapshots[0].meta.index or 0) if len(snapshots) > 1 else 0
        #: What people and Nomad did, in order. Secrets are masked, so that rules find the same with and without them.
        self.all_actions = find_actions(snapshots, log, routine=True)
        self._revealed: Mapping[Action, str] = {}  # the details of the same actions with secrets, if requested
        if reveal:
            revealed = find_actions(snapshots, log, routine=True, reveal=True)
            self._revealed = {each: same.detail for each, same in zip(self.all_actions, revealed, strict=True)}
        #: What people did after the baseline, in order.
        self.actions = list(self._actions_of_people())

    def _actions_of_people(self) -> Iterator[Action]:
        for action in self.all_actions:
            if action.index is not None and action.index <= self.baseline:
                continue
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
    def created(self) -> Mapping[tuple[str, Key], Action]:
        """The action that created an object, by table and key. The first snapshot has the other objects."""
        return {
            (each.table, each.key): each
            for each in self.actions
            if each.action in ("created", "added") or each.detail.startswith("version 0")  # a job's first registration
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
        """The AccessorIDs of the management tokens in the first snapshot that nothing was done with until then."""
        active = {action.accessor for action in self.all_actions if action.latest_index <= self.baseline} - {""}
        if not active:
            return set()  # then nobody knows who did what
        return {str(key[0]) for key in self.snapshots[0].records("acl_tokens")} & self.management - active
