"""Turns a suspect into a `Change`: its texts, and the same facts as separate values for displays."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

from snapkit._internal.display.text import key_text, told_apart
from snapkit._internal.raftlog.verbs import BY_NOMAD, Verb
from snapkit._internal.schema.codec import Mask
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.shortening import shorten
from snapkit._internal.time_units import SECOND
from snapkit.analysis.access.scopes import summarize_acl
from snapkit.analysis.actions import Action, describe_actions, name_of
from snapkit.analysis.actions.objects import capabilities_of
from snapkit.analysis.records.changed_fields import describe_change
from snapkit.investigate.why.explanation import Change, utc_time
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.suspects import SuspectChange

MAX_DIFFERENCE = 52  # characters
#: The verbs that have no plain passive form -> a clause about the object.
_CLAUSES = {
    Verb.LOST_CONTACT: "Nomad lost contact with {}",
    Verb.REGAINED_CONTACT: "Nomad regained contact with {}",
    Verb.FORCED_RUN: "a run of {} was forced",
    Verb.PURGED_RUN: "a run of {} was purged",
    Verb.ENDED_DRAIN: "the drain of {} was ended",
}


def described_changes(outage: Outage, suspects: Sequence[SuspectChange], actions: Sequence[Action]) -> Iterator[Change]:
    """Yield a change for each suspect. `actions` are their actions, with the changed fields in `detail`."""
    series = outage.series
    texts = describe_actions(actions, series.tokens, series.times)
    windows = series.times.windows(actions)
    token_names = told_apart(series.tokens)
    for suspect, action, (when, token, summary), (earliest, latest) in zip(
        suspects, actions, texts, windows, strict=True
    ):
        link = mask_credentials(suspect.link, series.mask, free_text=True)
        place = f"{action.table}/{key_text(action.key)}" if action.key else ""
        change = Change(suspect.rank.role, link, when, token, summary, series.position(action), place)
        change.verb = action.action.value
        change.object = name_of(action, series.tokens)
        change.headline = _headline(outage, action, change.object)
        change.difference = _difference(suspect, action, series.mask)
        if latest is not None and latest != earliest:
            latest += SECOND - 1  # round up, as in `when`
        change.earliest, change.latest = _time(earliest), _time(latest)
        change.raft_index = action.latest_index
        change.by_nomad = action.action in BY_NOMAD
        if not change.by_nomad:
            change.token_name = token_names.get(action.accessor) or action.accessor[:8]
        yield change


def _time(nanoseconds: int | None) -> datetime | None:
    return None if nanoseconds is None else utc_time(nanoseconds)


def _headline(outage: Outage, action: Action, name: str) -> str:
    """Return an action as a short clause: `policy db was changed`."""
    if action.table == "jobs" and len(action.key) == 2:
        name = f"job {action.key[1]}" if action.key[0] == "default" else name
        is_own_job = action.key == outage.owner
        if action.action == Verb.REGISTERED and action.version is not None and is_own_job:
            name = f"version {action.version}"
        elif action.action == Verb.REGISTERED and action.version:
            name = f"version {action.version} of {name}"
    clause = _CLAUSES.get(action.action, f"{{}} was {action.action.value}")
    return clause.format(name)


def _difference(suspect: SuspectChange, action: Action, mask: Mask) -> str:
    """Return the difference that matters most, or "" if there is no short one."""
    if suspect.difference:
        text = mask_credentials(suspect.difference, mask, free_text=True)
    elif action.was_overwritten:
        text = ""
    elif action.table == "acl_policies":
        text = mask_credentials(_changed_rule(action), mask)
    elif action.table == "variables":
        text = action.detail
    elif action.action in (Verb.REGISTERED, Verb.SCALED, Verb.CHANGED) and action.changes:
        relevant = [change for change in action.changes if change.path in suspect.fields]
        # A release after a stop also starts the job, which is never what broke it.
        others = sorted(action.changes, key=lambda change: change.path == "Stop")
        text = describe_change((relevant or others)[0], mask)
    else:
        text = ""
    if len(text) <= MAX_DIFFERENCE:
        return text
    # The text begins with the field, and `changed` says nothing without it.
    return shorten(text, 2 * MAX_DIFFERENCE) if action.action == Verb.CHANGED else ""


def _changed_rule(action: Action) -> str:
    """Return `old → new` if one word of a policy's capabilities has changed, such as a path."""
    was = capabilities_of(action.before, summarize_acl).split()
    now = capabilities_of(action.after, summarize_acl).split()
    if len(was) != len(now):
        return ""
    changed = [f"{old.rstrip(':;')} → {new.rstrip(':;')}" for old, new in zip(was, now, strict=True) if old != new]
    return changed[0] if len(changed) == 1 else ""
