"""Every view selects from one record, so an action is the same in all views that have it."""

import json
from collections import Counter

import pandas as pd

import snapkit
from snapkit.analysis.actions import Series, find_actions
from snapkit.analysis.timeline import dated_events, select, write
from snapkit.investigate.fleet.catalog import Catalog
from tests.histories.steps import NODE_CHANGES
from tests.histories.truth import node_settings

TIMES = ("Time", "TimeEarliest", "TimeLatest")


def name_of(table, key):
    return "/".join([table, *map(str, key)])


def facts(frame):
    """Return the object, verb, times and token of each action in `actions()`, `history()` or a timeline."""
    found = Counter()
    for row in frame[frame["Action"].notna()].to_dict("records"):
        accessor = row.get("Accessor", row["Token"])
        name = row.get("Object") or name_of(row["Table"], row["Key"])
        found[name, row["Action"], *(str(row[time]) for time in TIMES), "" if pd.isna(accessor) else accessor] += 1
    return found


def contains(claims, invariant, wider, narrower):
    for fact, count in narrower.items():
        claims.check(invariant, wider[fact] >= count, f"{fact} is missing")


def wider_views_contain_narrower_ones(claims, truth, snapshots, log):
    actions = snapkit.actions(*snapshots, log=log)
    default = dated_events(Series(snapshots, log), only_actions=True)
    events = snapkit.timeline(*snapshots, log=log)
    claims.check("views: timeline", facts(default) == facts(actions), f"{facts(default) - facts(actions)} differ")
    contains(claims, "views: --all", facts(events), facts(default))
    contains(claims, "views: summaries", Counter(events["Summary"].dropna()), Counter(default["Summary"]))
    filters = [{"tables": [table]} for table in set(default["Table"])]
    filters += [{"jobs": [job]} for job in set(default["Job"].dropna())]
    filters += [{"nodes": [node]} for node in set(default["Node"].dropna())]
    filters += [{side: default["TimeLatest"].median()} for side in ("since", "until")]
    for each in filters:
        contains(claims, "views: filters", facts(select(events, **each)), facts(select(default, **each)))
    export = truth.folder / "timeline.jsonl"
    write(events, export, overwrite=True)
    exported = Counter(json.loads(line)["Summary"] for line in export.read_text().splitlines())
    contains(claims, "views: export", exported, Counter(default["Summary"]))
    for name in sorted({name for name, *_ in facts(actions) if "/" in name})[::3]:
        history = facts(snapkit.history(name, *snapshots, log=log).frame)
        contains(claims, "views: history", history, {f: n for f, n in facts(actions).items() if is_about(f, name)})
        contains(claims, "views: history", facts(events), history)
    record = {(each.table, each.key, each.index, each.time, each.version) for each in all_actions(snapshots, log)}
    for finding in snapkit.triage(*snapshots, log=log).finding_list:
        for each in finding.actions:
            fact = each.table, each.key, each.index, each.time, each.version
            claims.check("views: triage", fact in record, f"{fact} is missing")


def is_about(fact, name):
    return fact[0] == name and fact[1] != "launched"  # A history merges scheduled runs.


def all_actions(snapshots, log):
    return find_actions(Series(snapshots, log), routine=True)


def the_log_changes_no_version(claims, truth, snapshots, log):
    versions = {(each.key, each.index): each.version for each in all_actions(snapshots, log)}
    for action in all_actions(snapshots, None):
        if action.version is not None and (action.key, action.index) in versions:
            steps = truth.operations_on("jobs", action.key)
            is_same = versions[action.key, action.index] == action.version
            claims.check("views: versions", is_same, f"version {action.version} of {action.key}", steps)


def the_history_of_a_fleet_has_every_version(claims, truth, snapshots):
    stored = {name for state in truth.states for name in state.objects}
    versions = {}
    for action in all_actions(snapshots, None):
        if action.version is not None and "purged since" not in action.detail:
            versions.setdefault(name_of("jobs", action.key), set()).add(action.index)
    catalog = Catalog(list(map(str, truth.files)))
    for name in sorted(versions.keys() & stored):
        history = catalog.history(name)
        listed = {(history.record(number) or {}).get("JobModifyIndex") for number in range(len(history))}
        claims.check("views: fleet history", versions[name] <= listed, f"{name}: {versions[name] - listed}")


def the_log_has_each_change_of_a_node(claims, truth, snapshots, log):
    changes = [each for each in all_actions(snapshots, log) if (each.table, each.action) == ("nodes", "changed")]
    for operation in truth.operations:
        is_kept = operation.index_before + 1 >= truth.first_entry
        if operation.verb not in NODE_CHANGES or not operation.had_effect or not is_kept:
            continue
        was, now = node_settings(operation.before), node_settings(operation.after)
        wanted = {path: (was.get(path), now.get(path)) for path in was | now if was.get(path) != now.get(path)}
        found = {
            change.path: tuple(bool(value) or None if isinstance(value, dict) else value or None for value in values)
            for action in changes
            if list(action.key) == operation.key and operation.index_before < action.index <= operation.index_after
            for change in action.changes
            if (values := change.values(None))
        }
        claims.check("nodes: values", wanted.items() <= found.items(), f"{found}, not {wanted}", [operation])


def judge_views(claims, truth, snapshots, log):
    for given_log in (None, log):
        wider_views_contain_narrower_ones(claims, truth, snapshots, given_log)
    the_log_changes_no_version(claims, truth, snapshots, log)
    the_log_has_each_change_of_a_node(claims, truth, snapshots, log)
    the_history_of_a_fleet_has_every_version(claims, truth, snapshots)
