"""Ranks suspicious actions, by rules that anybody can add.

An action has `Indicator`s, which rules refer to. A `Match` is a rule and an action that it matches. All matches on one
object are a `Suspicion`. A token that did many suspicious things is a suspect, which raises the rank of all that it
did. A `Lead` is a finding: about one object, or about several with the same change.
"""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from snapkit.analysis.actions import Action, name_of
from snapkit.analysis.records.changed_fields import content_of, split_path
from snapkit.analysis.triage.action_texts import MOST_NAMES, ActionTexts
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.leads import Lead, Triage
from snapkit.analysis.triage.python_steps import python_step
from snapkit.analysis.triage.rule_files import FactFinder, Facts, Rule, load_rules
from snapkit.analysis.triage.scoring import (
    POINTS,
    Match,
    Suspicion,
    Urgency,
    discounted,
    find_suspects,
    find_suspicions,
)
from snapkit.analysis.triage.trails import Trails
from snapkit.archive import Source
from snapkit.compat.rule_ids import with_old_ids
from snapkit.errors import SnapshotError
from snapkit.progress import phase
from snapkit.report.findings import Severity
from snapkit.report.text import key_text, listed
from snapkit.schema.codec import pack
from snapkit.snapshot import Snapshot, enter_snapshot
from snapkit.snapshot.conditions import Condition

if TYPE_CHECKING:
    from snapkit.analysis.log import Log

MAX_FILES = 10  # snapshots that the next command names
MAX_WITHOUT_PATTERN = 3  # snapshots; for more, a pattern such as `*.snap` is shorter
_Conditions: TypeAlias = Sequence[tuple[Rule, Condition]]
_REVERTS = ("setting-reverted", "variable-reverted")
_IDENTITY = (b"ID", b"Name", b"Namespace", b"AccessorID", b"SecretID", b"Hash")  # fields that differ in any two objects


@phase("Ranking suspicious actions")
def triage(
    *snapshots: Source | Snapshot, log: Log | None = None, rules: Sequence[Rule] | None = None, reveal: bool = False
) -> Triage:
    """Return the suspicious actions, the most urgent first.

    Args:
        snapshots: One or more snapshots of a cluster, in any order. Rules about what is new apply after the
            earliest one, and are skipped if it is the only one. The other rules also examine the earliest one.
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
    rules = [rule for rule in rules if cluster.baseline or not rule.needs_baseline]
    earlier = [action for action in cluster.judged if not cluster.is_recent(action)]
    matches = _matches(finder, earlier, [rule for rule in rules if not rule.needs_baseline])
    matches = discounted(matches + _matches(finder, cluster.actions, rules), cluster)
    suspicions = find_suspicions(matches)
    suspects = find_suspects(suspicions, cluster)
    groups: dict[tuple[Urgency, Hashable], list[Suspicion]] = defaultdict(list)  # each becomes one finding
    for suspicion in suspicions:
        urgency = suspicion.urgency(suspects)
        groups[urgency, _treatment(suspicion, urgency, cluster)].append(suspicion)
    texts, trails = ActionTexts(finder, matches), Trails(cluster)
    for (urgency, _), alike in sorted(groups.items(), key=lambda group: group[0][0], reverse=True):
        lead = _lead(finder, texts, alike[0].severity(urgency), alike)
        followed = [token for token in alike[0].tokens if token in suspects]
        suspects.difference_update(followed)  # Each trail is shown once, under the token's first finding.
        trail = [line for token in followed for line in texts.trail(token, trails.of(token), lead.actions)]
        yield replace(lead, trail="\n".join(trail))


def _treatment(suspicion: Suspicion, urgency: Urgency, cluster: ClusterActions) -> Hashable:
    """Return what is equal for all objects that share a finding: the rules, the tokens, and what they changed.

    An urgent finding is also about one period, so that it says when it was. So is one whose token is unknown.
    """
    first, rules = suspicion.matches[0].action, frozenset(match.rule.id for match in suspicion.matches)
    actions = dict.fromkeys(match.action for match in suspicion.described)
    changes = tuple((each.action, each.accessor, each.is_unclear, _change(each, cluster)) for each in actions)
    is_urgent = urgency.is_by_suspect or urgency.points >= POINTS["error"]
    return first.table, rules, changes, first.between if is_urgent or not first.accessor else None


def _change(action: Action, cluster: ClusterActions) -> Hashable:
    """Return what an action changed, without what identifies its object."""
    if action.after is None or action.action in ("stopped", "added", "forced a run of"):
        return action.counts
    if action.table == "variables":
        was, now = cluster.items(action.before), cluster.items(action.after)
        return frozenset(was.items() ^ now.items()) or action.key
    if action.before is not None:
        changes = (each for each in action.changes if each.path != "Hash")
        return tuple((split_path(action.table, each.path), each.before, each.after) for each in changes)
    return pack({name: value for name, value in (content_of(action.after) or {}).items() if name not in _IDENTITY})


def _matches(finder: FactFinder, actions: Sequence[Action], rules: Sequence[Rule]) -> list[Match]:
    """Return the actions that rules match.

    If a rule matches more objects between two snapshots than its `at_most`, a tool changed them. These do not count.
    """
    conditions = [(rule, rule.condition) for rule in rules]

    @cache
    def rules_for(table: str, action: str) -> _Conditions:
        return _narrowed(conditions, {"Table": table, "Action": action})

    @cache
    def rules_with(table: str, action: str, indicators: frozenset[str]) -> _Conditions:
        return _narrowed(rules_for(table, action), {"Indicators": list(indicators)})

    matches = []
    objects = defaultdict(set)  # that a rule matches between two snapshots
    for action in actions:
        if not rules_for(action.table, action.action):
            continue
        facts = Facts(action, finder)
        for rule, condition in rules_with(action.table, action.action, frozenset(facts["Indicators"])):
            if condition.matches(facts):
                matches.append(Match(rule, action))
                objects[rule, action.between].add((action.table, action.key))
    by_tools = {(rule, between) for (rule, between), found in objects.items() if 0 < rule.at_most < len(found)}
    return [match for match in matches if (match.rule, match.action.between) not in by_tools]


def _narrowed(conditions: _Conditions, known: Mapping[str, object]) -> _Conditions:
    """Return the rules that can match actions with some known facts, each with the rest of its condition."""
    rest = [(rule, condition.without_known(known)) for rule, condition in conditions]
    return [(rule, condition) for rule, condition in rest if condition is not None]


def _lead(finder: FactFinder, texts: ActionTexts, severity: Severity, alike: Sequence[Suspicion]) -> Lead:
    """Return the finding about objects with the same change. It describes the first, and names the others."""
    cluster = finder.cluster
    matches = alike[0].described  # those of its worst actions; the first match gives the title
    rule, action, _ = matches[0]
    actions = [match.action for match in matches]
    reverts = [
        each for each in actions if each.put_back or any(sign.id in _REVERTS for sign in finder.indicators(each))
    ]
    actions += filter(None, map(cluster.undone_by, reverts))
    actions = sorted(dict.fromkeys(actions), key=lambda each: each.latest_index)
    end = cluster.deletion_after(actions[-1], action.table, action.key)
    if end is not None and end.accessor:
        actions.append(end)
    message, what = " ".join(map(texts.sentence, actions)), texts.what(actions)
    if others := [other.matches[0].action for other in alike[1:]]:
        names = [name_of(other, cluster.tokens) for other in others]
        message += f" The same happened to {listed(names, MOST_NAMES)}."
        what += f"\nthe same with {texts.names_with_times(others, actions[0])}"
    also = "; ".join(dict.fromkeys(each.rule.title for each in matches if each.rule.id != rule.id))
    subject = name_of(action, cluster.tokens) + (f" and {len(others):,} more" if others else "")
    command, code = _next_step(rule, action, cluster.snapshots, cluster.log)
    return Lead(
        check=f"triage.{rule.id}",
        severity=severity,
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
    ids = [id_ for rule, action, _ in matches for id_ in with_old_ids(rule.id, action.table, action.action)]
    return tuple(f"triage.{id_}" for id_ in dict.fromkeys(ids))


# -- the next command


def _next_step(rule: Rule, action: Action, snapshots: Sequence[Snapshot], log: Log | None) -> tuple[str, str]:
    """Return the command of a rule, with its names quoted for a shell, and the same step in Python.

    The command is empty if a name would become an option. If only the Raft log has the object, or has it as the action
    left it, the step shows its history.
    """
    holding = [each for each in snapshots if action.key and action.key in each.records(action.table)]
    content = content_of(action.after or action.before)
    records = [bytes(each.records(action.table)[action.key]) for each in holding]
    same = {record for record in set(records) if content_of(record) == content}
    as_left = [each for each, record in zip(holding, records, strict=True) if record in same]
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
