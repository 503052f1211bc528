"""Finds the backups that somebody has set aside, so that pruning leaves them alone.

A directory named `keep` is a promise of the manual. The other marks are a safety net:

    manual/2026-11-03.snap             the path has a word such as `manual`, `hold` or `weekly`
    1.9.7.snap                         the name is unique, and has no date, ID or number above 99
    vault-migration-2026-11-03.snap    the words of the name occur on one day only, while other names recur
    before-acl-change-2026-11-03.snap  the name has `before` or `after`, and its words occur on at most three days

They don't protect a file that looks scheduled. If a schedule writes `archive/DATE.snap` each night, these files are
pruned. So is a file that differs from a scheduled name only in an ID, or that has another host's name and the usual
time of day. Once `before-deploy-DATE.snap` is saved on a fourth day, all four files count as scheduled.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from datetime import date, timedelta

from snapkit.investigate.fleet.backup_metadata import Backup, created_at
from snapkit.snapshot.lineages import words_of

KEEP = "keep"
IN_KEEP = "it is in a directory named keep"
NAMED_BY_HAND = "its name suggests that a person saved it"
LOOKS_SET_ASIDE = "its path suggests that it was set aside"
RECENT = timedelta(days=14)  # the backups of this period show what the schedule writes
MAX_OCCASIONS = 3  # days on which a person may reuse a name such as `before-acl-change`
EXAMPLES = 24  # of the newest scheduled backups, with which a rare name is compared
SAME_TIME = timedelta(minutes=2)  # by which the runs of a schedule differ
_DAY = timedelta(days=1)
_OCCASION = frozenset(["before", "after"])
_SUFFIXES = frozenset(["snap", "age", "gz", "unencrypted"])
_WORD = re.compile(r"keep|hold|manual|upgrade|archive|weekly|monthly|yearly|do.?not.?delete")
_DATE_OR_ID = re.compile(r"\d{3}|\d\d\D\d\d\D\d\d|[0-9a-f]{7}")

#: A word, and how often a path has it. The count tells `/archive/prod/archive/` from `/archive/prod/`.
_Mark = tuple[str, int]
_ONE_OFF_NAME: _Mark = ("a name that no schedule writes", 1)


def find_set_aside(backups: Sequence[Backup], dated: Sequence[Backup]) -> dict[str, str]:
    """Return the reason for each backup of one ClusterID that was set aside, by path.

    `dated` are those with a plausible time, oldest first.
    """
    existing = [backup for backup in backups if not backup.gone]
    uses_of_name = Counter(backup.name for backup in existing)
    marks = {backup.path: _set_aside_marks(backup, uses_of_name) for backup in backups}
    usual = _usual_marks(dated, marks)
    reasons = {backup.path: NAMED_BY_HAND for backup in _named_by_hand(dated) if not backup.gone}
    for backup in existing:
        if is_in_keep(backup.path):
            reasons[backup.path] = IN_KEEP
        elif dated and marks[backup.path] - usual:  # Without dated backups, nothing shows what is usual.
            reasons[backup.path] = LOOKS_SET_ASIDE
    return reasons


def is_in_keep(path: str) -> bool:
    """Whether a file is below a directory named `keep`, at any depth."""
    directories = path.lower().split("/")[:-1]
    return KEEP in directories


def _set_aside_marks(backup: Backup, uses_of_name: Counter[str]) -> set[_Mark]:
    """Return what suggests that a person has set a file aside."""
    words = Counter(_WORD.findall(backup.path.lower()))
    marks = set(words.items())
    if uses_of_name[backup.name] == 1 and not _DATE_OR_ID.search(backup.name):
        marks.add(_ONE_OFF_NAME)
    return marks


def _usual_marks(dated: Sequence[Backup], marks: dict[str, set[_Mark]]) -> set[_Mark]:
    """Return the marks that occur on most recent days with backups, such as a volume that is named `archive`."""
    marks_of_day: dict[date, set[_Mark]] = defaultdict(set)
    for backup in dated:
        if created_at(dated[-1]) - created_at(backup) <= RECENT:
            marks_of_day[created_at(backup).date()] |= marks[backup.path]
    days_with_mark: Counter[_Mark] = Counter()
    for of_one_day in marks_of_day.values():
        days_with_mark.update(of_one_day)
    return {mark for mark, days in days_with_mark.items() if 2 * days > len(marks_of_day)}


def _named_by_hand(dated: Sequence[Backup]) -> list[Backup]:
    """Return the backups whose name has words that the schedule does not write, such as `acl-change-DATE.snap`."""
    by_words: dict[frozenset[str], list[Backup]] = defaultdict(list)
    for backup in dated:
        by_words[_name_words(backup)].append(backup)

    rare: list[Backup] = []
    scheduled: list[Backup] = []
    for words, backups in by_words.items():
        max_days = MAX_OCCASIONS if words & _OCCASION else 1
        if words and len(_creation_days(backups)) <= max_days:
            rare += backups
        else:
            scheduled += backups
    scheduled = sorted(scheduled, key=created_at)[-EXAMPLES:]

    named = []
    for backup in rare:
        stands_out = bool(scheduled) and not any(_is_variant(backup, usual) for usual in scheduled)
        if re.search(r"\d", backup.name) and not _DATE_OR_ID.search(backup.name):
            stands_out = False  # `_set_aside_marks()` judges names such as `new-49`, which a schedule may count up
        if stands_out or _name_words(backup) & _OCCASION:
            named.append(backup)

    recent = [backup for backup in named if created_at(dated[-1]) - created_at(backup) <= RECENT]
    if 2 * len(_creation_days(recent)) > RECENT.days:  # a program makes up these names
        return []
    return named


def _is_variant(backup: Backup, scheduled: Backup) -> bool:
    """Whether the schedule has probably written a backup too, although its name has other words."""
    words, usual_words = _name_words(backup), _name_words(scheduled)
    # In the place of an ID such as `x7kqz`, a word is an ID that happens to have no digit.
    if usual_words < words and _name_shape(backup.name) == _name_shape(scheduled.name):
        return True
    # The last file of a replaced host has the usual prefix and time of day: `nomad-castor` and `nomad-pollux`.
    has_usual_form = len(words) == len(usual_words) and not words.isdisjoint(usual_words)
    offset = (created_at(backup) - created_at(scheduled)) % _DAY
    return has_usual_form and min(offset, _DAY - offset) <= SAME_TIME


def _name_words(backup: Backup) -> frozenset[str]:
    return frozenset(words_of(backup.name)) - _SUFFIXES


def _creation_days(backups: Iterable[Backup]) -> set[date]:
    return {created_at(backup).date() for backup in backups}


def _name_shape(name: str) -> str:
    """Return a name with `x` for each letter and digit."""
    return re.sub(r"[^\W_]", "x", name)
