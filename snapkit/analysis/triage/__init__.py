"""Finds what deserves a look first: the actions of people, judged by rules that anybody can add.

A `Match` is a rule and an action that it matches. All matches on one object are a `Suspicion`: together, several small
signs can be urgent. A token that did many suspicious things is a suspect, which makes all that it did more urgent.
A `Lead` is a finding: about one object, or about several that somebody treated alike.
"""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

from snapkit.analysis.actions import Action, name_of
from snapkit.analysis.records.changed_fields import content_of
from snapkit.analysis.triage.action_texts import MOST_NAMES, ActionTexts
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.leads import Lead, Triage
from snapkit.analysis.triage.python_steps import python_step
from snapkit.analysis.triage.rule_files import FactFinder, Facts, Rule, load_rules
from snapkit.analysis.triage.scoring import POINTS, Match, Suspicion, Urgency, find_suspects, find_suspicions
from snapkit.archive import Source
from snapkit.compat.rule_ids import with_old_ids
from snapkit.errors import SnapshotError
from snapkit.report.findings import SEVERITIES
from snapkit.report.text import key_text, listed
from snapkit.snapshot import Snapshot, enter_snapshot
from snapkit.snapshot.conditions import Condition

if TYPE_CHECKING:
    from snapkit.analysis.log import Log

MAX_FILES = 10  # snapshots that the next command names
MAX_WITHOUT_PATTERN = 3  # snapshots; for more, a pattern such as `*.snap` is shorter


def triage(
    *snapshots: Source | Snapshot, log: Log | None = None, rules: Sequence[Rule] | None = None, reveal: bool = False
) -> Triage:
    """Return what deserves a look first, the most urgent first.

    Args:
        snapshots: One or more snapshots of a cluster, in any order. The earliest one says what is usual: only what
            happened after it is judged. With one snapshot, rules about what is new are skipped.
        log: The Raft log of one of its servers, from `snapkit.open_log()`. It adds exact times and authors.
        rules: Default: all that snapkit has.
        reveal: Show secrets in the messages.

    Raises:
        SnapshotError: A snapshot can't be read, or they are of different clusters.
    """
    with ExitStack() as stack:
        opened = [enter_snapshot(stack, each) for each in snapshots]
        opened.sort(key=lambda snapshot: snapshot.meta.index or 0)
        if not opened:
            raise SnapshotError("triage() needs at least one snapshot.")
        cluster = ClusterActions(opened, log, reveal)
        source = opened[-1].meta.source
        if len(opened) > 1:
            source += f" and {len(opened) - 1} earlier"
        if log is not None:
            source += f", and the Raft log to index {log.last:,}"
        return Triage(source, tuple(_leads(cluster, load_rules() if rules is None else rules)), levels=("triage",))


def _leads(cluster: ClusterActions, rules: Sequence[Rule]) -> Iterator[Lead]:
    """Yield the findings, the most urgent first."""
    finder = FactFinder(cluster)
    matches = _matches(finder, [rule for rule in rules if cluster.baseline or not rule.needs_baseline])
    suspicions = find_suspicions(matches)
    suspects = find_suspects(suspicions, cluster)
    groups: dict[tuple[Urgency, Any], list[Suspicion]] = defaultdict(list)  # each becomes one finding
    for suspicion in suspicions:
        urgency = suspicion.urgency(suspects)
        groups[urgency, _treatment(suspicion, urgency)].append(suspicion)
    texts = ActionTexts(finder, {action for _, action in matches})
    for (urgency, _), alike in sorted(groups.items(), key=lambda group: group[0][0], reverse=True):
        yield _lead(cluster, texts, urgency.points, alike)


def _treatment(suspicion: Suspicion, urgency: Urgency) -> tuple[Any, ...]:
    """Return what is equal for all objects that share a finding: the table, the token that was used, and the rules.

    An urgent finding is also about one period, so that it says when it was. Less urgent ones would make a long list.
    """
    action, rules = suspicion.matches[0].action, frozenset(rule.id for rule, _ in suspicion.matches)
    is_urgent = urgency.is_by_suspect or urgency.points >= POINTS["error"]
    return action.table, action.accessor, rules, action.between if is_urgent else None


def _matches(finder: FactFinder, rules: Sequence[Rule]) -> list[Match]:
    """Return the actions that rules match.

    If a rule matches more objects between two snapshots than its `at_most`, a tool changed them. These do not count.
    """
    actions = finder.cluster.actions
    kinds = {(action.table, action.action) for action in actions}
    rules_for = {kind: _rules_for(*kind, rules) for kind in kinds}  # far fewer than all
    matches = []
    objects = defaultdict(set)  # that a rule matches between two snapshots
    for action in actions:
        facts = Facts(action, finder)
        for rule, condition in rules_for[action.table, action.action]:
            if condition.matches(facts):
                matches.append(Match(rule, action))
                objects[rule, action.between].add((action.table, action.key))
    by_tools = {(rule, between) for (rule, between), found in objects.items() if 0 < rule.at_most < len(found)}
    return [match for match in matches if (match.rule, match.action.between) not in by_tools]


def _rules_for(table: str, action: str, rules: Sequence[Rule]) -> list[tuple[Rule, Condition]]:
    """Return the rules that can match such actions, each with the rest of its condition."""
    rest = [(rule, rule.condition.without_known({"Table": table, "Action": action})) for rule in rules]
    return [(rule, condition) for rule, condition in rest if condition is not None]


def _lead(cluster: ClusterActions, texts: ActionTexts, points: float, alike: Sequence[Suspicion]) -> Lead:
    """Return the finding about objects that somebody treated alike. It describes the first, and names the others."""
    matches = alike[0].described  # those of its worst actions; the first match gives the title
    rule, action = matches[0]
    actions = sorted(dict.fromkeys(action for _, action in matches), key=lambda each: each.latest_index)
    end = cluster.deletion_after(actions[-1], action.table, action.key)
    if end is not None and end.accessor:
        actions.append(end)
    message, what = " ".join(map(texts.sentence, actions)), texts.what(actions)
    if others := [other.matches[0].action for other in alike[1:]]:
        names = [name_of(other, cluster.tokens) for other in others]
        message += f" The same happened to {listed(names, MOST_NAMES)}."
        what += f"\nthe same with {texts.names_with_times(others, actions[0])}"
    also = "; ".join(dict.fromkeys(other.title for other, _ in matches if other.id != rule.id))
    subject = name_of(action, cluster.tokens) + (f" and {len(others):,} more" if others else "")
    command, code = _next_step(rule, action, cluster.snapshots, cluster.log)
    return Lead(
        check=f"triage.{rule.id}",
        severity=next(level for level in SEVERITIES if points >= POINTS[level]),
        place="/".join((action.table, *map(str, action.key))),
        message=message,
        advice=command,
        title=rule.title,
        also=also and f"{also}.",
        why=rule.why,
        innocent=rule.innocent,
        who=texts.who(actions),
        when=texts.when(actions),
        what=what,
        between=action.between,
        subject=subject,
        code=code,
        actions=(*actions, *others),
        checks=_checks([matches[0], *(match for suspicion in alike for match in suspicion.matches)]),
    )


def _checks(matches: Sequence[Match]) -> tuple[str, ...]:
    """Return the IDs of the rules of some matches, each once."""
    ids = [id_ for rule, action in matches for id_ in with_old_ids(rule.id, action.table, action.action)]
    return tuple(f"triage.{id_}" for id_ in dict.fromkeys(ids))


# -- the next command


def _next_step(rule: Rule, action: Action, snapshots: Sequence[Snapshot], log: Log | None) -> tuple[str, str]:
    """Return the command of a rule, with its names quoted for a shell, and the same step in Python.

    The command is empty if a name would become an option. If only the Raft log has the object, or has it as the action
    left it, the step shows its history.
    """
    holding = [each for each in snapshots if action.key and action.key in each.records(action.table)]
    content = content_of(action.after or action.before)
    as_left = [s for s in holding if content_of(bytes(s.records(action.table)[action.key])) == content]
    command = rule.next
    if log is not None and action.key and not as_left:
        command = f"snapkit history {{table}}/{{key}} {'{files} ' if holding else ''}--log {{log}}"
    sources = [snapshot.meta.source for snapshot in snapshots]
    values = {
        "first": sources[0],
        "last": sources[-1],
        "file": (as_left or holding or snapshots)[-1].meta.source,
        "table": action.table,
        "key": key_text(action.key),
        "name": "".join(map(str, action.key[-1:])),
        "token": action.accessor,
        "log": "" if log is None else log.source,
    }
    files = sources
    if len(sources) > MAX_FILES:  # only those around the action
        files = [each.meta.source for each in snapshots if each.meta.index in action.between] or sources[-1:]
    code = python_step(command, values, files, action.key)
    if any(str(part).startswith("-") for part in action.key):  # a command would take it for an option
        return "", code
    quoted = {name: shlex.quote(value) for name, value in values.items()}
    quoted["files"] = _files(sources)
    return re.sub(r"{(\w+)}", lambda match: quoted[match[1]], command), code


def _files(sources: Sequence[str]) -> str:
    """Return files as arguments of a command: as a pattern if one matches them and nothing else.

    What was put back is only in the snapshots between the first and the last.
    """
    first = Path(sources[0])
    pattern = f"*{first.suffix}"
    if len(sources) > MAX_WITHOUT_PATTERN and set(map(Path, sources)) == set(first.parent.glob(pattern)):
        return f"{shlex.quote(str(first.parent))}/*{shlex.quote(first.suffix) if first.suffix else ''}"
    if len(sources) > MAX_FILES:
        return shlex.join((sources[0], sources[-1]))
    return shlex.join(sources)
