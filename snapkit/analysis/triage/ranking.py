"""Turns the matches of triage rules into findings, the most urgent first."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import TYPE_CHECKING

from snapkit.analysis.actions import Action, name_of
from snapkit.analysis.records.changed_fields import content_of, split_path
from snapkit.analysis.triage.action_texts import MAX_NAMES, ActionTexts
from snapkit.analysis.triage.context import ClusterActions
from snapkit.analysis.triage.findings import Triage, TriageFinding
from snapkit.analysis.triage.matching import find_matches
from snapkit.analysis.triage.next_steps import Holder, find_holders, next_step
from snapkit.analysis.triage.rule_files import FactFinder, Rule, load_rules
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
from snapkit.report.text import listed
from snapkit.schema.codec import pack
from snapkit.snapshot import Snapshot, enter_series

if TYPE_CHECKING:
    from snapkit.analysis.log import Log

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
    matches = find_matches(finder, earlier, [rule for rule in rules if not rule.needs_baseline])
    matches = discounted(matches + find_matches(finder, cluster.actions, rules), cluster)
    scores = score_objects(matches)
    suspects = find_suspects(scores, cluster)
    groups: dict[tuple[Urgency, Hashable], list[ObjectScore]] = defaultdict(list)  # each becomes one finding
    for score in scores:
        urgency = score.urgency(suspects)
        groups[urgency, _grouping_key(score, urgency, cluster)].append(score)
    texts, trails = ActionTexts(finder, matches), Trails(cluster)
    holders = find_holders([group[0].described[0].action for group in groups.values()], cluster.snapshots)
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


def _finding(
    finder: FactFinder,
    texts: ActionTexts,
    severity: Severity,
    group: Sequence[ObjectScore],
    holders: Mapping[Action, Holder],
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
    command, code = next_step(rule, action, holders.get(action), cluster.snapshots, cluster.log)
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
