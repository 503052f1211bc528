"""Finds the items of a variable that an action changed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from snapkit.analysis.actions.objects import Action
from snapkit.snapshot import Snapshot
from snapkit.snapshot.keyring import VariableReader


class Resemblance(Enum):
    """How a new value resembles the old one."""

    NONE = auto()
    FEW_CHARACTERS_DIFFER = auto()  # A count of characters would give away the length of a secret.
    SAME_ENDS = auto()


@dataclass(frozen=True, slots=True)
class ItemChange:
    """An item with its unmasked values. None: it is missing."""

    name: str
    before: str | None = field(repr=False)
    after: str | None = field(repr=False)


class VariableItems:
    """Decrypts the variables of actions with the keys of some snapshots, the oldest first."""

    def __init__(self, snapshots: Sequence[Snapshot]) -> None:
        self._snapshots = snapshots
        self._variables = VariableReader(snapshots)

    def changes(self, action: Action) -> list[ItemChange] | None:
        """Return the changed items by name. None if a version can't be decrypted."""
        if action.before is None or action.after is None:
            return []
        was, now = self._variables.items(action.before), self._variables.items(action.after)
        if was is None or now is None:
            return None
        items = (ItemChange(name, was.get(name), now.get(name)) for name in sorted({*was, *now}))
        return [item for item in items if item.before != item.after]

    def needs_kms(self, action: Action) -> bool:
        """Whether a KMS is the reason why `changes()` returned None."""
        unreadable = action.before if self._variables.items(action.before) is None else action.after
        return unreadable is not None and self._variables.needs_kms(unreadable)

    def earlier_source(self, action: Action, item: ItemChange) -> str | None:
        """Return the last earlier snapshot in which an item already had its new value."""
        earlier = [each for each in self._snapshots if (each.meta.index or 0) < action.between[0]]
        for snapshot in reversed(earlier):
            items = self._variables.items(snapshot.records("variables").get(action.key))
            if items is not None and items.get(item.name) == item.after:
                return snapshot.meta.source
        return None


def resemblance(was: str, now: str) -> Resemblance:
    """Recognise a change that is easy to overlook.

    A new password differs in nearly all characters. A changed account number, or an attacker's lookalike key, does not.
    """
    if len(was) != len(now) or len(now) < 12 or was == now:  # short strings are often similar by chance
        return Resemblance.NONE
    different = sum(old != new for old, new in zip(was, now, strict=True))
    if different * 6 <= len(now):
        return Resemblance.FEW_CHARACTERS_DIFFER
    has_same_ends = was[:3] == now[:3] and was[-3:] == now[-3:]
    is_key_or_number = now.isalnum() and sum(letter.isdigit() for letter in now) >= 4  # and not a word
    return Resemblance.SAME_ENDS if has_same_ends and is_key_or_number else Resemblance.NONE
