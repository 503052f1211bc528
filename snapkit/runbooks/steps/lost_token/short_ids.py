"""Finds the binding rules that the parameter `accepted` names by the first 8 characters of their IDs."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace

from snapkit._internal.display.text import joined
from snapkit._internal.parameters import is_number_of
from snapkit.analysis.records.packed import index_of
from snapkit.runbooks.steps.lost_token.compared_states import Situation
from snapkit.runbooks.steps.lost_token.removed_objects import RULES, AclObject, objects_of

_SHORT_ID = re.compile(rf"(?:{RULES}/)?(?P<id>[0-9a-f]{{8}})(?:@(?P<index>[0-9]+))?")


def with_short_ids(situation: Situation, given: object) -> Situation:
    """Return a situation that accepts these rules by their whole IDs, and has a note on each unclear short ID."""
    rules = _versions_of_rules(situation)
    accepted = set(situation.accepted)
    notes = []
    for entry in sorted({*accepted, *_numbers_as_ids(given, rules)}):
        short = _SHORT_ID.fullmatch(entry.lower())
        if short is None:
            continue
        named = [rule for rule in rules if rule.name.startswith(short["id"])]
        found = [rule for rule in named if short["index"] in (None, str(rule.index))]
        if not named:
            notes.append(f"`{entry}` in `accepted` is the ID of no binding rule, so it accepts nothing.")
        elif len(found) == 1 and (short["index"] or not _was_edited(found[0], situation)):
            accepted.add(found[0].id)
        else:
            choices = joined([f"`{rule.id}`" for rule in named], "or")
            notes.append(f"`{entry}` in `accepted` accepts nothing, because its version is unclear. Use {choices}.")
    return replace(situation, accepted=accepted, notes=notes)


def _versions_of_rules(situation: Situation) -> list[AclObject]:
    removed = [version for each in situation.removed if each.last.table == RULES for version in each.versions]
    by_id = {rule.id: rule for rule in [*removed, *objects_of(situation.live, RULES)]}
    return list(by_id.values())


def _numbers_as_ids(given: object, rules: Sequence[AclObject]) -> list[str]:
    """Return the short IDs that papermill or YAML has turned into numbers, such as `06338844`."""
    values = list(given) if isinstance(given, Iterable) else [given]
    short_ids = [rule.name[:8] for rule in rules]
    return [short_id for short_id in short_ids if any(is_number_of(value, short_id) for value in values)]


def _was_edited(rule: AclObject, situation: Situation) -> bool:
    """Whether a rule was edited after the baseline. Then the responder may have accepted an earlier version."""
    clean_until = (situation.baseline.meta.index or 0) if situation.baseline else 0
    return rule.index > max(clean_until, index_of(rule.record, "CreateIndex"))
