"""The tables and tasks of the step "List what to rotate" in the runbook lost-token."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import cycle, groupby
from operator import attrgetter
from string import ascii_lowercase

from snapkit._internal.display.text import capitalized, counted, listed
from snapkit._internal.raftlog.verbs import Verb
from snapkit.investigate.triage.leak_review.lock_out_rows import RotationRow
from snapkit.runbooks.steps.lost_token.lock_out_step import LIST, MAX_NAMES
from snapkit.runbooks.verdict import Code, Detail, Table


def rotation_tasks(rows: Sequence[RotationRow]) -> list[str]:
    """Return what is left to the operator."""
    tasks = []
    if to_review := [row for row in rows if row.step == "review"]:
        names = listed([row.name for row in to_review], 5)
        tasks.append(f"Review {_describe_counts(to_review)}, because each can be a way back in: {names}.")
    if to_rotate := [row for row in rows if row.step == "rotate"]:
        tasks.append(f'Rotate {_describe_counts(to_rotate)}. The step "{LIST}" has the order, and says how.')
    for row in rows:
        if (row.step, row.kind) == ("check", "variable"):
            tasks.append(f"Look for the secrets of tokens in the {row.name} that snapkit could not decrypt.")
    return tasks


def describe_further_tokens(tokens: Sequence[tuple[str, str]]) -> tuple[str, list[Table]]:
    """Return a sentence that names the tokens which the leaked one led to, and a table that says how."""
    if not tokens:
        return "", []
    names = listed([f'"{name}"' for name, _ in tokens], MAX_NAMES)
    sentence = f"The leaked token led to {counted(len(tokens), 'other token')}: {names}. "
    return sentence, [Table("Tokens that the leaked token led to", ("Name", "Reason"), tokens)]


def _describe_counts(rows: Sequence[RotationRow]) -> str:
    """Return the number of objects of each kind, such as `2 tokens, 1 root key`."""
    kinds = Counter(row.kind for row in rows)
    return ", ".join(counted(count, kind) for kind, count in kinds.items())


def instructions(rows: Sequence[RotationRow], baseline: str) -> Iterator[Detail]:
    """Yield each kind of object with its instruction. It has a letter, because the cells have numbers."""
    letters = cycle(ascii_lowercase)
    for _, group in groupby(rows, key=attrgetter("step", "kind", "how")):
        alike = list(group)
        text, _, commands = alike[0].how.partition("\n")
        yield f"{next(letters)}. {text}"
        if commands:
            yield Code(commands)
        yield from tables(alike, baseline)


def tables(rows: Sequence[RotationRow], baseline: str) -> Iterator[Table]:
    """Yield a table for each kind of object, the newest object on top."""
    for (rotation_step, kind), group in groupby(rows, key=attrgetter("step", "kind")):
        title = capitalized(counted(2, kind).removeprefix("2 "))  # the plural
        newest_first = sorted(group, key=attrgetter("when"), reverse=True)
        if rotation_step == "review":
            columns = ("Name", "Description", "Change", "Time (UTC)")
            yield Table(f"{title} to review{baseline}", columns, list(_review_cells(newest_first, baseline)))
        elif kind == "token":
            cells = [(row.name, row.what, row.when) for row in newest_first]
            yield Table(title, ("Name", "Description", "Created (UTC)"), cells)
        else:
            yield Table(
                title, ("Name", "Description", "Reason"), [(row.name, row.what, row.why) for row in newest_first]
            )


def _review_cells(newest_first: Sequence[RotationRow], baseline: str) -> Iterator[tuple[str, ...]]:
    """Yield a row for each object. Tokens with the same name and grants, such as repeated logins, share one."""
    creation = "new" if baseline else "was created"  # A page would show `created` alone in green.
    alike: dict[tuple[str, ...], list[RotationRow]] = {}
    for row in newest_first:
        alike.setdefault((row.label if row.kind == "token" else row.name, row.what, row.why), []).append(row)
    for newest, *others in alike.values():
        name = f"{newest.label} ({len(others) + 1:,} tokens)" if others else newest.name
        change = creation if newest.why == Verb.CREATED.value else newest.why
        yield name, newest.what, change, newest.when


def before_lock_out(
    review: Sequence[RotationRow], others: Sequence[RotationRow], baseline: str, *, has_finished: bool = False
) -> Iterator[Detail]:
    """Yield the changed objects, and the secrets. These are folded until a lock-out has finished."""
    yield from tables([row for row in review if row.when], baseline)
    unchanged = [(row.kind, row.name, row.what) for row in review if not row.when]
    yield Table("Other ways in, with no change seen", ("Kind", "Name", "Description"), unchanged, collapsed=True)
    for _, group in groupby(others, key=attrgetter("step", "kind", "how")):
        alike = list(group)
        text, _, commands = alike[0].how.partition("\n")
        for table in tables(alike, baseline):
            rows = [(*cells, "" if position else text) for position, cells in enumerate(table.rows)]
            title = f"{table.title} to {alike[0].step} after the lock-out"
            yield Table(title, (*table.columns, "How"), rows, collapsed=not has_finished)
        if commands and has_finished:
            yield Code(commands)
