"""The three states that the check of a lock-out and the way back compare."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property

from snapkit.runbooks.steps.lost_token.removed_objects import TOKENS, Removed, find_object, removed_objects, with_heirs
from snapkit.runbooks.steps.lost_token.work_files import LockOutRecord
from snapkit.snapshot import Snapshot


@dataclass(frozen=True)
class Situation:
    """What is known before the leak, at the lock-out, and now. It is valid while the snapshots are open."""

    baseline: Snapshot | None
    saved: Sequence[Snapshot]  # all evidence of this cluster in the work directory, the oldest first
    live: Snapshot
    record: LockOutRecord | None  # None unless a lock-out has finished since the leak
    accepted: Collection[str]  # the IDs that the responder has accounted for
    leaked: str  # the accessor ID of the leaked token, or ""
    notes: Sequence[str] = ()  # on the entries of `accepted` that accept nothing

    @cached_property
    def evidence(self) -> list[Snapshot]:
        """The states that the lock-out has saved. Earlier ones may have objects that somebody revoked on purpose."""
        if self.record is None:
            return []
        since = self.record.began
        if self.baseline is not None:
            since = max(since, self.baseline.meta.index or 0)
        return [state for state in self.saved if since <= (state.meta.index or 0) < self.record.index]

    @cached_property
    def removed(self) -> list[Removed]:
        """What the lock-out has deleted or reduced, and the leaked token. Nobody misses the runbook's own tokens."""
        if self.record is None:
            return []
        removed = with_heirs(removed_objects(self.evidence, self.baseline, self.record.run), self.record.returned)
        own = {(TOKENS, (accessor,)) for accessor in self.record.own_tokens}
        removed = [each for each in removed if each.in_baseline is not None or each.last.place not in own]
        key = (self.leaked,)
        if any(each.last.key == key for each in removed):
            return removed
        for state in reversed(self.saved):
            if token := find_object(state, TOKENS, key):
                return [*removed, Removed(token, find_object(self.baseline, TOKENS, key))]
        return removed
