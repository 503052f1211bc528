"""The tables and sentences of the way back."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from snapkit._internal.display.text import counted, listed
from snapkit.investigate.triage.leak_review.acl_grant_text import describe_grant
from snapkit.runbooks.steps.lost_token.bring_back_plan import HAD_EXPIRED, WAS_BACK, Item, Stage
from snapkit.runbooks.steps.lost_token.lock_out_step import MAX_NAMES, WAY_BACK
from snapkit.runbooks.steps.lost_token.removed_objects import POLICIES, RULES, TOKENS
from snapkit.runbooks.verdict import Detail, Table

COLUMNS = ("Object", "Comparison", "Grants")
_NOUNS = {TOKENS: "token", RULES: "binding rule", POLICIES: "policy"}
_DIFFERENCES = {"new": "It is not in the baseline.", "changed": "It has changed since the baseline."}


def in_stage(items: Sequence[Item], stage: Stage) -> list[Item]:
    return [item for item in items if item.stage is stage]


def counts(items: Sequence[Item]) -> str:
    """Return the number of objects of each kind, such as `2 tokens, 1 policy`."""
    tables = Counter(item.removed.last.table for item in items)
    return ", ".join(counted(count, _NOUNS[table]) for table, count in tables.items())


def labels(items: Sequence[Item]) -> str:
    return listed([item.removed.last.label for item in items], MAX_NAMES)


def write_rows(items: Sequence[Item]) -> list[tuple[str, str, str]]:
    """Return what the confirmation covers."""
    rows = []
    for item in items:
        grant = item.version.grant
        if item.stage is not Stage.READY:
            grant = f"for now, only the variables of this: {grant}"
        rows.append((item.removed.last.label, _comparison_text(item), grant))
    return rows


def _comparison_text(item: Item) -> str:
    clean = item.removed.in_baseline
    if clean is not None and item.removed.is_changed and item.version.content == clean.content:
        return "changed; this is the baseline's version"
    return item.comparison


def remaining_details(items: Sequence[Item]) -> Iterator[Detail]:
    """Yield a table for each stage. There is no line to paste into `accepted`: a ready list gets accepted unread."""
    unaccepted = in_stage(items, Stage.UNACCEPTED)
    rows = [row for item in unaccepted for row in _unaccepted_rows(item)]
    yield Table("These stay away unless you accept them", ("Object", *COLUMNS[1:]), rows, always_open=True)
    if rows:
        yield (
            "To bring one back, add its first column to `accepted`, and run all cells again. For a binding rule with "
            "one version, the first 8 characters of its ID are enough."
        )
    for title, stage in (("Not confirmed", Stage.READY), ("Waiting", Stage.WAITING)):
        waiting = [(*_row_cells(item), item.note) for item in in_stage(items, stage)]
        yield Table(title, (*COLUMNS, "Next step"), waiting)
    changed = [(item.removed.last.label, item.version.grant) for item in in_stage(items, Stage.CHANGED)]
    yield Table("Changed since the lock-out", ("Object", "Grants now"), changed, always_open=True)
    yield Table("Back", COLUMNS, list(map(_row_cells, in_stage(items, Stage.BACK))), collapsed=True)
    omitted = Counter((*_row_cells(item), item.note) for item in in_stage(items, Stage.OMITTED))
    counted_rows = [(*cells, count) for cells, count in omitted.items()]
    yield Table("Not brought back", (*COLUMNS, "Reason", "Count"), counted_rows, collapsed=True)


def _row_cells(item: Item) -> tuple[str, str, str]:
    return item.removed.last.label, _comparison_text(item), item.version.grant


def _unaccepted_rows(item: Item) -> Iterator[tuple[str, str, str]]:
    """Yield a row for each version that could come back."""
    note = f". {item.note}" if item.note else ""
    last, *others = item.removed.versions
    yield last.id, item.comparison, f"{last.grant}{note}"
    for clean in others:
        yield clean.id, "the baseline's version of the row above", f"{clean.grant}{note}"


def observations(items: Sequence[Item]) -> Mapping[str, str]:
    """Return the objects that differ from the baseline, for the timeline, except those that never come back."""
    texts = {}
    for item in items:
        last, clean = item.removed
        if item.stage is Stage.OMITTED:
            continue
        if clean is None:
            texts[last.id] = f"`{last.id}` was new since the baseline: {last.grant}."
        elif item.removed.is_changed:
            change = describe_grant(last.table, last.key, clean.record, last.record, last.state.mask)
            texts[last.id] = f"`{last.id}` was changed since the baseline: {change}."
    return texts


def summary_rows(items: Sequence[Item]) -> list[tuple[str, str]]:
    """Return how much of each kind of access is back, and a row for each token that is not."""
    logins = [item for item in in_stage(items, Stage.OMITTED) if item.passes_for_login]
    login_keys = {item.removed.last.key for item in logins}
    others = [item for item in items if item.removed.last.table != RULES and item.removed.last.key not in login_keys]
    groups = {
        "Logins": [item for item in items if item.removed.last.table == RULES],
        "Backups": [item for item in others if item.saves_backups],
        "Other access": [item for item in others if not item.saves_backups],
    }
    rows = []
    for subject, group in groups.items():
        states = list(_state_texts(group))
        if subject == "Logins" and logins:
            count = counted(len(logins), "token")
            states.append(
                f"NOT back: {count} with the name and the lifetime of a login. People have to log in again. If one was "
                f'made by hand, issue it again: the step "{WAY_BACK}" has the names.'
            )
        rows += [(subject, state) for state in states or ["snapkit has found nothing of this kind to bring back."]]
    return rows


def _state_texts(items: Sequence[Item]) -> Iterator[str]:
    """Yield the state of a group, and then that of each token that is not back. Equal tokens share one."""
    sentences = []
    if back := in_stage(items, Stage.BACK):
        sentences.append(f"Back: {counts(back)}.")
    others = [item for item in items if item.removed.last.table != TOKENS]
    if pending := [*in_stage(others, Stage.READY), *in_stage(others, Stage.WAITING)]:
        sentences.append(f"NOT back yet: {labels(pending)}.")
    if unaccepted := in_stage(others, Stage.UNACCEPTED):
        sentences.append(f"Not accepted, and so not back: {labels(unaccepted)}.")
    omitted = in_stage(others, Stage.OMITTED)
    if never_back := [item for item in omitted if item.note != WAS_BACK]:
        sentences.append(f"NOT back: {labels(never_back)}.")
    if was_back := [item for item in omitted if item.note == WAS_BACK]:
        sentences.append(f"Brought back, but changed or deleted since: {labels(was_back)}.")
    if changed := in_stage(others, Stage.CHANGED):
        sentences.append(f"In the cluster, but CHANGED since the lock-out: {labels(changed)}.")
    if sentences:
        yield " ".join(sentences)
    tokens = [item for item in items if item.removed.last.table == TOKENS and item.stage is not Stage.BACK]
    for state, count in Counter(map(_missing_token, tokens)).items():
        yield state if count == 1 else f"{state} There are {count:,} such tokens."


def _missing_token(item: Item) -> str:
    """Return why a token is not back, and what to do. One that the baseline does not vouch for may be an intruder's."""
    last, version = item.removed.last, item.version
    if item.stage is Stage.CHANGED:
        return (
            f"CHANGED: {last.label} ({last.grant}). It was brought back, and has been changed since. It now exists as "
            f"{version.label} ({version.grant}). Find out who has changed it."
        )
    token = f"{last.label} ({version.grant})"
    if item.note == HAD_EXPIRED:
        return f"NOT back: {token}. {item.note}"
    if item.stage in (Stage.READY, Stage.WAITING):
        advice = f'Bring it back with the step "{WAY_BACK}", or issue it again.'
        return " ".join(filter(None, [f"NOT back yet: {token}.", item.note, advice]))
    doubt = item.doubt or _DIFFERENCES.get(item.comparison, "")
    if item.stage is Stage.UNACCEPTED:
        return f"NOT back: {token}. {doubt} Accept it or issue it again only if you know who needs it."
    if doubt:
        return f"NOT back: {token}. {item.note} {doubt} Issue it again only if you know who needs it."
    return f"NOT back: {token}. {item.note} Issue it again if its owner still needs it."
