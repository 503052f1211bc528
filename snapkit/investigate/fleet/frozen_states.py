"""Keeps the backups that show a frozen state, and describes such a state."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from snapkit._internal.display.dates import format_time
from snapkit._internal.frozen_states import FROZEN_AFTER, FrozenState, Save, frozen_states
from snapkit.investigate.fleet.backup_metadata import Backup, created_at, time_at

SHOWS_FREEZE = "it shows for how long a server saved the same state"
#: Milliseconds. A check that prunes every few minutes must keep the first save before its state counts as frozen.
SUSPECT_AFTER = 90_000
PROOF_PERIOD = 35 * 86_400_000  # milliseconds after the last save of a state. A monthly schedule may repeat it
FROZEN_ADVICE = (
    "With a leader, the index rises every minute, even in an idle cluster. So the server that is saved probably has no "
    "leader, and the backups are stale reads. Check that server with `nomad server members`, and save without `--stale`"
)


def proof_of_freezes(saves: Sequence[Save], good: Collection[str]) -> dict[str, str]:
    """Return the first and the last good save of each recent frozen state, by path, with the reason to keep them.

    Without them, the next save of the same state would look new.
    """
    latest = {save.cluster_id: save.time for save in sorted(saves, key=lambda save: save.time)}
    paths = []
    for state in frozen_states(saves, SUSPECT_AFTER):
        first, last = state.saves[0], state.saves[-1]
        is_frozen = last.time - state.since > FROZEN_AFTER
        period = PROOF_PERIOD if is_frozen else 0
        if latest[last.cluster_id] - last.time <= period:
            intact = [save.path for save in state.saves if save.path in good]
            paths += [first.path, *intact[:1], *intact[-1:]]
    return dict.fromkeys(paths, SHOWS_FREEZE)


def frozen_message(state: FrozenState, backups: Sequence[Backup]) -> str:
    """Return what the backups of a frozen state show. The oldest comes first."""
    first, last = backups[0], backups[-1]
    since = format_time(time_at(state.since), seconds=False)
    taken = format_time(created_at(last), seconds=False)
    message = f"{last.name} was saved at {taken}, but its state has stood at Raft index {last.index:,} since {since}"
    if first is not last:
        message += f". {first.name} has the same index"
    return message
