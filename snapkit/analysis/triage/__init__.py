"""Ranks suspicious actions by built-in and user-defined rules.

An action has `Indicator`s, which rules refer to. A `Match` pairs a rule with an action. An `ObjectScore` sums up the
matches on one object. A token with many suspicious actions is a suspect, which raises the rank of all its actions. A
`TriageFinding` reports one object, or several with the same change.
"""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import cache
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from snapkit.analysis.actions import Action, name_of
from snapkit.analysis.records.changed_fields import content_of, split_path
from snapkit.analysis.triage.action_texts import MAX_NAMES, ActionTexts
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.findings import Triage, TriageFinding
from snapkit.analysis.triage.rule_files import NEXT_STEPS, FactFinder, Facts, Rule, load_rules
from snapkit.analysis.triage.scoring import (
    POINTS,
    Match,
    ObjectScore,
    Urgency,
    discounted,
    find_suspects,
    score_objects,
)
from snapkit.analysis.triage.trails import Trails
from snapkit.archive import Source
from snapkit.compat.rule_ids import with_old_ids
from snapkit.errors import SnapshotError
from snapkit.parameters import normalize_arguments
from snapkit.progress import phase
from snapkit.raftlog.verbs import Verb
from snapkit.report.findings import Severity
from snapkit.report.text import key_text, listed
from snapkit.schema.codec import pack
from snapkit.snapshot import Snapshot, enter_series
from snapkit.snapshot.conditions import Condition

if TYPE_CHECKING:
    from snapkit.analysis.log import Log

MAX_FILES = 10  # maximum number of snapshots in a suggested command
MAX_WITHOUT_PATTERN = 3  # snapshots; for more, a glob such as `*.snap` is shorter
_Conditions: TypeAlias = Sequence[tuple[Rule, Condition]]
_REVERTS = ("setting-reverted", "variable-reverted")
_IDENTITY = (b"ID", b"Name", b"Namespace", b"AccessorID", b"SecretID", b"Hash")  # fields that differ in any two objects


@phase("Ranking suspicious actions")
@normalize_arguments
def triage(
    *snapshots: Source | Snapshot, log: Log | None = None, rules: Sequence[Rule] | None = None, reveal: bool = False
) -> Triage:
    """Return the suspicious actions, the most urgent first.

    Args:
        snapshots: One or more snapshots of a cluster, in any order. The earliest is the baseline. Rules that need a
            baseline are skipped if there is no later snapshot. The other rules also examine the baseline, but what
            they find there does not affect `ok`.
        log: The Raft log of one of its servers, from `snapkit.open_log()`. It adds exact times and authors.
        rules: The rules to apply. Default: the built-in rules.
        reveal: Show secrets in the messages.

    Raises:
        SnapshotError: A snapshot can't be read, or the snapshots belong to different clusters.
    """
    with ExitStack() as stack:
        opened = enter_series(stack, snapshots)
        opened.sort(key=lambda snapshot: snapshot.meta.index or 0)
        if not opened:
            raise SnapshotError("triage() needs at least one snapshot.")
        cluster = ClusterActions(opened, log, reveal)
        source = opened[-1].meta.source
        if len(opened) > 1:
            source += f" and {len(opened) - 1} earlier"
        if log is not None:
            source += f", and the Raft log to index {log.last:,}"
        return Triage(source, tuple(_findings(cluster, load_rules() if rules is None else rules)), levels=("triage",))


def _findings(cluster: ClusterActions, rules: Sequence[Rule]) -> Iterator[TriageFinding]:
    """Yield the findings, the most urgent first."""
    finder = FactFinder(cluster)
    rules = [rule for rule in rules if cluster.baseline or not rule.needs_baseline]
    earlier = [action for action in cluster.user_actions if not cluster.is_recent(action)]
    matches = _matches(finder, earlier, [rule for rule in rules if not rule.needs_baseline])
    matches = discounted(matches + _matches(finder, cluster.actions, rules), cluster)
    scores = score_objects(matches)
    suspects = find_suspects(scores, cluster)
    groups: dict[tuple[Urgency, Hashable], list[ObjectScore]] = defaultdict(list)  # each becomes one finding
    for score in scores:
        urgency = score.urgency(suspects)
        groups[urgency, _grouping_key(score, urgency, cluster)].append(score)
    texts, trails = ActionTexts(finder, matches), Trails(cluster)
    holders = _holders([group[0].described[0].action for group in groups.values()], cluster.snapshots)
    for (urgency, _), group in sorted(groups.items(), key=lambda item: item[0][0], reverse=True):
        finding = _finding(finder, texts, group[0].severity(urgency), group, holders)
        followed = [token for token in group[0].tokens if token in suspects]
        suspects.difference_update(followed)  # Each trail is shown once, under the token's first finding.
        trail = [line for token in followed for line in texts.trail(token, trails.of(token), finding.actions)]
        yield replace(finding, trail="\n".join(trail))


def _grouping_key(score: ObjectScore, urgency: Urgency, cluster: ClusterActions) -> Hashable:
    """Return the key by which objects share a finding: the rules, the tokens and the changes.

    If the finding is urgent or its token is unknown, the key includes the interval, so that the finding has one time.
    """
    first, rules = score.matches[0].action, frozenset(match.rule.id for match in score.matches)
    actions = dict.fromkeys(match.action for match in score.described)
    changes = tuple((each.action, each.accessor, each.is_unclear, _change(each, cluster)) for each in actions)
    is_urgent = urgency.is_by_suspect or urgency.points >= POINTS["error"]
    return first.table, rules, changes, first.between if is_urgent or not first.accessor else None


def _change(action: Action, cluster: ClusterActions) -> Hashable:
    """Return the changes of an action, without the fields that identify its object."""
    if action.after is None or action.action in (Verb.STOPPED, Verb.ADDED, Verb.FORCED_RUN):
        return action.counts
    if action.table == "variables":
        was, now = cluster.items(action.before), cluster.items(action.after)
        return frozenset(was.items() ^ now.items()) or action.key
    if action.before is not None:
        changes = (each for each in action.changes if each.path != "Hash")
        return tuple((split_path(action.table, each.path), each.before, each.after) for each in changes)
    return pack({name: value for name, value in (content_of(action.after) or {}).items() if name not in _IDENTITY})


def _matches(finder: FactFinder, actions: Sequence[Action], rules: Sequence[Rule]) -> list[Match]:
    """Return the matches of rules on actions.

    A rule that matches more than `at_most` objects between two snapshots is ignored there: automation changed them.
    """
    conditions = [(rule, rule.condition) for rule in rules]

    @cache
    def rules_for(table: str, action: str) -> _Conditions:
        return _partially_evaluated(conditions, {"Table": table, "Action": action})

    @cache
    def rules_with(table: str, action: str, indicators: frozenset[str]) -> _Conditions:
        return _partially_evaluated(rules_for(table, action), {"Indicators": list(indicators)})

    matches = []
    objects = defaultdict(set)  # the matched objects, by rule and interval
    for action in actions:
        if not rules_for(action.table, action.action):
            continue
        facts = Facts(action, finder)
        for rule, condition in rules_with(action.table, action.action, frozenset(facts["Indicators"])):
            if condition.matches(facts):
                matches.append(Match(rule, action))
                objects[rule, action.between].add((action.table, action.key))
    automated = {(rule, between) for (rule, between), keys in objects.items() if 0 < rule.at_most < len(keys)}
    return [match for match in matches if (match.rule, match.action.between) not in automated]


def _partially_evaluated(conditions: _Conditions, known: Mapping[str, object]) -> _Conditions:
    """Evaluate conditions with the known facts. Return the rules that can still match, with the residual conditions."""
    residuals = [(rule, condition.without_known(known)) for rule, condition in conditions]
    return [(rule, condition) for rule, condition in residuals if condition is not None]


def _finding(
    finder: FactFinder,
    texts: ActionTexts,
    severity: Severity,
    group: Sequence[ObjectScore],
    holders: Mapping[Action, _Holder],
) -> TriageFinding:
    """Return the finding for objects with the same change. It describes the first, and names the others."""
    cluster = finder.cluster
    matches = group[0].described  # the matches of its highest-scoring actions; the first match gives the title
    rule, action, _ = matches[0]
    actions = [match.action for match in matches]
    reverts = [
        each
        for each in actions
        if each.is_revert or any(indicator.id in _REVERTS for indicator in finder.indicators(each))
    ]
    actions += filter(None, map(cluster.undone_by, reverts))
    actions = sorted(dict.fromkeys(actions), key=lambda each: each.latest_index)
    deletion = cluster.deletion_after(actions[-1], action.table, action.key)
    if deletion is not None and deletion.accessor:
        actions.append(deletion)
    message, what = " ".join(map(texts.sentence, actions)), texts.what(actions)
    if others := [other.matches[0].action for other in group[1:]]:
        names = [name_of(other, cluster.tokens) for other in others]
        message += f" The same change was made to {listed(names, MAX_NAMES)}."
        what += f"\nsame change: {texts.names_with_times(others, actions[0])}"
    also = "; ".join(dict.fromkeys(each.rule.title for each in matches if each.rule.id != rule.id))
    subject = name_of(action, cluster.tokens) + (f" and {len(others):,} more" if others else "")
    all_matches = [match for score in group for match in score.matches]
    decisive = [match for match in all_matches if match.is_hard_evidence] or all_matches
    command, code = _next_step(rule, action, holders.get(action), cluster.snapshots, cluster.log)
    return TriageFinding(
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
        checks=_checks([matches[0], *all_matches]),
        in_baseline=not any(cluster.is_recent(match.action) for match in decisive),
    )


def _checks(matches: Sequence[Match]) -> tuple[str, ...]:
    """Return the distinct rule IDs of the matches."""
    ids = [id_ for rule, action, _ in matches for id_ in with_old_ids(rule.id, action.table, action.action.value)]
    return tuple(f"triage.{id_}" for id_ in dict.fromkeys(ids))


# -- the suggested command


class _Holder(NamedTuple):
    """The last snapshot with the version that an action wrote, or else the last one with its object."""

    source: str
    has_version: bool


def _holders(actions: Sequence[Action], snapshots: Sequence[Snapshot]) -> dict[Action, _Holder]:
    """Return the holder of each action whose object is in a snapshot. Each table of a snapshot is read once."""
    holders: dict[Action, _Holder] = {}
    pending = sorted((action for action in actions if action.key), key=lambda action: action.table)
    for snapshot in reversed(snapshots):
        for table, in_table in groupby(pending, key=lambda action: action.table):
            records = snapshot.records(table)
            for action in (each for each in in_table if each.key in records):
                has_version = content_of(bytes(records[action.key])) == content_of(action.after or action.before)
                if has_version or action not in holders:
                    holders[action] = _Holder(snapshot.meta.source, has_version)
        pending = [action for action in pending if action not in holders or not holders[action].has_version]
    return holders


def _next_step(
    rule: Rule, action: Action, holder: _Holder | None, snapshots: Sequence[Snapshot], log: Log | None
) -> tuple[str, str]:
    """Return the shell-quoted command of a rule, and its Python equivalent.

    The command is empty if a name would be parsed as an option. If only the Raft log has the version that the action
    wrote, the command shows the object's history.
    """
    command = rule.next
    if log is not None and action.key and not (holder and holder.has_version):
        command = NEXT_STEPS["history_with_log" if holder else "history_in_log"]["command"]
    sources = [snapshot.meta.source for snapshot in snapshots]
    values = {
        "first": sources[0],
        "last": sources[-1],
        "file": holder.source if holder else sources[-1],
        "table": action.table,
        "key": key_text(action.key),
        "name": "".join(map(str, action.key[-1:])),
        "token": action.accessor,
        "log": "" if log is None else log.source,
    }
    files = sources
    if len(sources) > MAX_FILES:  # only those around the action
        files = [each.meta.source for each in snapshots if each.meta.index in action.between] or sources[-1:]
    code = _in_python(command, values, files, action.key)
    if any(str(part).startswith("-") for part in action.key):  # it would be parsed as an option
        return "", code
    quoted = {name: shlex.quote(value) for name, value in values.items()}
    quoted["files"] = _files(sources)
    return re.sub(r"{(\w+)}", lambda match: quoted[match[1]], command), code


def _in_python(command: str, values: Mapping[str, str], files: Sequence[str], key: Sequence[object]) -> str:
    """Return the Python spelling of the next step that has this command. Empty for a command of a user's own.

    Each value becomes a literal, so it can't become code.
    """
    general = command.replace(values["table"], "{table}")  # A user's rule may name its table.
    steps = [each for each in NEXT_STEPS.values() if each["command"] in (command, general)]
    if not steps:
        return ""
    literals = {name: repr(value) for name, value in values.items()}
    literals["object"] = repr(f"{values['table']}/{values['key']}")
    literals["namespace"] = repr(next(iter(key), ""))
    literals["key_parts"] = ", ".join(map(repr, key))
    literals["files"] = ", ".join(map(repr, files))
    literals["before"] = repr(files[0])
    literals["after"] = repr(files[-1])
    return steps[0]["python"].format(**literals)


def _files(sources: Sequence[str]) -> str:
    """Return the files as command arguments, or a glob that matches exactly these files.

    All files matter, because a reverted change shows only in the snapshots between the first and the last.
    """
    first = Path(sources[0])
    pattern = f"*{first.suffix}"
    if len(sources) > MAX_WITHOUT_PATTERN and set(map(Path, sources)) == set(first.parent.glob(pattern)):
        return f"{shlex.quote(str(first.parent))}/*{shlex.quote(first.suffix) if first.suffix else ''}"
    if len(sources) > MAX_FILES:
        return shlex.join((sources[0], sources[-1]))
    return shlex.join(sources)
