"""Turns a suspect into a `Change`: its texts, and the same facts as separate values for displays."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from snapkit._internal.display.text import key_text, told_apart
from snapkit._internal.raftlog.verbs import BY_NOMAD, Verb
from snapkit._internal.schema.codec import Mask
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.time_units import SECOND
from snapkit.analysis.access.permission_changes import compare_policies
from snapkit.analysis.actions import Action, ActionText, action_clause, author_phrase, describe_actions, name_of
from snapkit.analysis.actions.sentences import participle
from snapkit.investigate.why.explanation import Change
from snapkit.investigate.why.health_history import utc_time
from snapkit.investigate.why.names import field_names, job_name, version_name
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.series import is_off
from snapkit.investigate.why.suspect_types import Rank, SuspectChange, sentence


def action_text(outage: Outage, suspect: SuspectChange) -> ActionText:
    """Return the text of a suspect's action, with the fields that matter first."""
    # A release after a stop also starts the job, which is never what broke it.
    first = suspect.fields or {change.path for change in suspect.action.changes if change.path != "Stop"}
    return outage.series.formatter.format(suspect.action, first)


def described_changes(
    outage: Outage, suspects: Sequence[SuspectChange], actions: Sequence[Action], texts: Sequence[ActionText]
) -> Iterator[Change]:
    """Yield a change for each suspect. `actions` are their actions, with the changed fields in `detail`."""
    series = outage.series
    columns = describe_actions(actions, series.tokens, series.times)
    windows = series.times.windows(actions)
    token_names = told_apart(series.tokens)

    def masked(text: str) -> str:
        return mask_credentials(text, series.mask, free_text=True)

    for suspect, action, text, (when, token, summary), (earliest, latest) in zip(
        suspects, actions, texts, columns, windows, strict=True
    ):
        headline = _action_clause(action, token_names)
        dependency = [masked(link) for link in suspect.links]
        link = " ".join(dependency) or sentence(headline)
        place = f"{action.table}/{key_text(action.key)}" if action.key else ""
        change = Change(suspect.rank.role, link, when, token, summary, series.position(action), place)
        change.verb = action.action.value
        change._participle = participle(action)
        change.object = name_of(action, series.tokens)
        change.label = _suspect_label(outage, suspect, suspects[0])
        change.headline = headline
        change.reason = masked(suspect.reason or _changed_fields(outage, suspect)) or headline
        change.dependency = dependency
        change.author = author_phrase(action, token_names)
        change.details = text.details
        change.difference = masked(suspect.difference) or _main_difference(action, text.changes, series.mask)
        if latest is not None and latest != earliest:
            latest += SECOND - 1  # round up, as in `when`
        change.earliest, change.latest = _optional_datetime(earliest), _optional_datetime(latest)
        change.raft_index = action.latest_index
        change.by_nomad = action.action in BY_NOMAD
        if not change.by_nomad:
            change.token_name = token_names.get(action.accessor) or action.accessor[:8]
        if suspect is suspects[0] and suspect.rank < Rank.LATE and suspect.has_exact_time:
            others = series.simultaneous(suspect.action)
            change.simultaneous = list(dict.fromkeys(masked(_action_clause(each, token_names)) for each in others))
        yield change


def _optional_datetime(nanoseconds: int | None) -> datetime | None:
    return None if nanoseconds is None else utc_time(nanoseconds)


def _suspect_label(outage: Outage, suspect: SuspectChange, first: SuspectChange) -> str:
    """Return the role of a suspect, or how a further likely cause relates to the first one."""
    is_likely = Rank.PROVEN < suspect.rank < Rank.LATE
    if suspect is first or not is_likely or is_off(outage.now.spec):
        return suspect.rank.role
    if outage.now.unplaced and not outage.failures and first.rank <= Rank.FITS:  # each rules out other nodes
        return "may contribute"
    return "also possible" if suspect.rank == first.rank else "less likely"


def _action_clause(action: Action, tokens: Mapping[str, str]) -> str:
    """Return an action as a clause, in which a job has the same name as in the links."""
    if action.table == "jobs" and action.key:
        action = replace(action, key=(job_name(action.key),))
    return action_clause(action, tokens)


def _changed_fields(outage: Outage, suspect: SuspectChange) -> str:
    """Return a clause with the suspected fields of a job's version, or "" if there are none."""
    action = suspect.action
    paths = set(suspect.fields)
    changes = [change for change in action.changes if change.path in paths]
    if action.table != "jobs" or action.action != Verb.REGISTERED or not changes:
        return ""
    version = version_name(action)
    if action.key != outage.key:
        version += f" of job {job_name(action.key)}"
    return f"{version} changed {field_names(changes)}"


def _main_difference(action: Action, lines: Sequence[str], mask: Mask) -> str:
    """Return what matters most among the lines of a change. Of a policy, that is a lost permission."""
    if not lines:
        return ""
    if action.table == "variables":
        return ", ".join(lines)
    permissions = compare_policies(action.before, action.after) if action.table == "acl_policies" else None
    if permissions and permissions.lost:
        return permissions.lost[0].loss_line(mask)
    return lines[0]
