"""What must be true of snapkit's claims about a history. These checks need no Nomad."""

import re
from contextlib import ExitStack
from itertools import pairwise
from math import inf
from typing import NamedTuple

import pandas as pd
import requests

import snapkit
from tests.histories.claims import Claims
from tests.histories.gaps import KNOWN_GAPS, is_forced_run_that_looks_scheduled
from tests.histories.operations import ENDPOINTS
from tests.histories.steps import NODE_CHANGES, VERBS
from tests.histories.truth import ROOT_TOKEN, content, differing_paths
from tests.histories.views import judge_views

TOLERANCE = 1.0  # seconds: Nomad records some times in whole seconds
BY_NOMAD = ("launched", "rolled back", "copied", "collected", "re-encrypted")
DELETIONS = ("deleted", "purged", "collected")
HEDGE = re.compile(r"perhaps|or somebody")
#: The verbs that the log has no row for, as docs/reference/actions.md says.
NOT_IN_THE_LOG = ("gc", "force", "evaluate", *NODE_CHANGES)
NODE_SETTING = re.compile("NodeClass|Datacenter|HostVolumes|Meta")


class Row(NamedTuple):
    """A row of `actions()`, `history()`, `timeline()` or `Log.writes`."""

    action: str
    table: str
    key: tuple
    index: int | None
    is_dated: bool
    earliest: float
    latest: float
    accessor: str
    text: str
    author: str = ""

    def may_be_at(self, operation):
        return self.earliest - TOLERANCE <= operation.end and operation.start <= self.latest + TOLERANCE

    def __str__(self):
        return f"{self.text} (index {self.index})"


def rows_of(frame):
    for row in frame.to_dict("records"):
        earliest = row.get("TimeEarliest", row["Time"])
        latest = row.get("TimeLatest", row["Time"])
        accessor = row.get("Accessor", row["Token"])
        yield Row(
            action=row.get("Kind") or row["Action"],
            table=row["Table"],
            key=row["Key"],
            index=None if pd.isna(row["Index"]) else row["Index"],
            is_dated=not pd.isna(row["Time"]),
            earliest=-inf if pd.isna(earliest) else earliest.timestamp(),
            latest=inf if pd.isna(latest) else latest.timestamp(),
            accessor="" if pd.isna(accessor) else accessor,
            text=row["Summary"] if row.get("Message") in (None, row.get("Description")) else row["Message"],
            author="" if pd.isna(row["Author"]) else row["Author"],
        )


def candidates(truth, row, is_upper_limit):
    """Return the operations that can have written a row, the latest first."""
    operations = truth.operations_on(row.table, row.key)[::-1]
    if row.index is None:
        return operations
    started = [each for each in operations if each.index_before < row.index]
    if is_upper_limit:
        return started
    exact = [each for each in started if row.index <= each.index_after]
    if row.action != "unlocked" and any(each.verb == "unlock" and not each.error for each in exact):
        return started  # Releasing a lock gives the previous write a new index, and keeps its time.
    return exact


def touching(truth, row):
    return [each for each in truth.operations_on(row.table, row.key) if each.index_before < (row.index or inf)]


# -- actions, history and the log


def every_action_happened(claims, truth, view, frame):
    """Return the operations that the rows describe."""
    described = set()
    for row in rows_of(frame):
        if (row.table, row.action) == ("nodes", "changed") and not NODE_SETTING.search(row.text):
            continue  # The client detected something, such as a driver that was slow to start.
        is_upper_limit = row.action == "forced" or (row.action in (*DELETIONS, "changed") and not row.is_dated)
        near = candidates(truth, row, is_upper_limit)
        steps = touching(truth, row)
        is_hedged = HEDGE.search(row.text)
        claims.checked[f"{view}: {'hedged' if is_hedged else 'definite'} rows"] += 1
        if row.action.startswith("tried to"):
            had_no_effect = any(each.error or each.before == each.after for each in near)
            claims.check(f"{view}: it had no effect", had_no_effect, str(row), steps)
        elif row.text.startswith("requested an evaluation of job"):  # The row has no object.
            requests = [each for each in truth.operations if each.verb == "evaluate" and each.key[1] in row.text]
            happened = any(each.index_before < row.index <= each.index_after for each in requests)
            claims.check(f"{view}: it happened", happened, str(row), steps)
        elif row.action in BY_NOMAD:
            by_users = [each for each in near if is_mistaken_for(each, row)]
            by_users = [each for each in by_users if not is_forced_run_that_looks_scheduled(each, truth)]
            claims.check(f"{view}: Nomad did it", is_hedged or not by_users, str(row), steps)
            described.update(by_users if is_hedged else ())
        else:
            fitting = [each for each in near if not each.error and row.action in VERBS[each.verb].actions]
            timely = [each for each in fitting if row.may_be_at(each)]
            if is_hedged and not timely:
                continue
            if claims.check(f"{view}: it happened", fitting, str(row), steps):
                claims.check(f"{view}: time", timely, str(row), steps)
                described.update(timely if is_upper_limit else fitting)
                wrote_it = [each for each in timely if each.index_before < (row.index or 0) <= each.index_after]
                is_same_write = row.action == "changed" and any(each.before for each in wrote_it)
                operation = wrote_it[0] if is_same_write else max(timely or fitting, key=lambda each: each.had_effect)
                details_are_right(claims, view, row, operation, steps)
    return described


def is_mistaken_for(operation, row):
    """Whether a user's operation did what the row attributes to Nomad."""
    if not operation.had_effect:
        return False
    if row.action == "collected":
        return operation.after is None and row.earliest <= operation.start <= row.latest
    if row.action == "launched":
        return operation.verb == "force" and operation.index_before + 1 == row.index
    return operation.table != "jobs" or operation.job_index == row.index


def details_are_right(claims, view, row, operation, steps):
    if row.accessor:
        claims.check(f"{view}: token", row.accessor == operation.accessor, str(row), steps)
    if row.author.startswith(("task of ", "node ")) or (operation.sender and view == "log"):
        claims.check(f"{view}: sender", row.author == operation.sender, f"{row} by {row.author}", steps)
    if HEDGE.search(row.text):
        return
    if row.action in ("created", "changed") and operation.table in ENDPOINTS:
        claims.check(f"{view}: details", (row.action == "created") == (operation.before is None), str(row), steps)
    if row.action in ("deleted", "purged", "stopped"):
        claims.check(f"{view}: details", operation.before is not None, f"{row}: it did not exist", steps)
    version = re.search(r"[:,] version (\d+)", row.text)
    if version and operation.after and operation.job_index == operation.after["JobModifyIndex"]:
        claims.check(f"{view}: details", int(version[1]) == operation.after["Version"], str(row), steps)


def lasting_writes_are_listed(claims, truth, view, described):
    """If an object differs between two snapshots, the last write to it has a row."""
    for earlier, later in pairwise(truth.states):
        last_writes = {}
        for operation in truth.operations:
            if operation.had_effect and earlier.index <= operation.index_before < later.index:
                key = [operation.key[0], operation.run] if operation.run else operation.key
                last_writes["/".join([operation.table, *key])] = operation
        for name, operation in last_writes.items():
            before = content(operation.table, earlier.objects.get(name))
            after = content(operation.table, later.objects.get(name))
            if before == after or (not operation.run and after != content(operation.table, operation.after)):
                continue  # It did not last.
            steps = truth.operations_on(operation.table, operation.key)
            steps = [each for each in steps if each.index_before < later.index]
            # A later write of the same content hides it.
            repeats = [each for each in steps if each.index_before >= operation.index_before and not each.error]
            is_listed = not described.isdisjoint(each for each in repeats if each.verb == operation.verb)
            gap = next((name for name, applies in KNOWN_GAPS.items() if applies(operation, truth)), None)
            if gap and not is_listed:
                claims.gaps[gap] += 1
            else:
                claims.check(f"{view}: complete", is_listed, f"no row for {operation}", steps)


def the_log_lists_every_write(claims, truth, described):
    for operation in truth.operations:
        is_kept = operation.index_before + 1 >= truth.first_entry
        if is_kept and operation.had_effect and operation.verb not in NOT_IN_THE_LOG:
            claims.check("log: complete", operation in described, f"no row for {operation}", [operation])


# -- other views


def the_timeline_has_the_right_times_and_tokens(claims, truth, frame):
    for row in rows_of(frame):
        if row.index is None or row.table in ("evals", "allocs", "deployments", "job_submissions"):
            continue
        near = [each for each in candidates(truth, row, False) if not each.error]
        if row.action.endswith(".deleted") and row.key and row.table != "jobs":
            near += [each for each in candidates(truth, row, True) if each.had_effect and each.after is None]
        steps = touching(truth, row)
        if row.accessor:
            claims.check("timeline: token", any(each.accessor == row.accessor for each in near), str(row), steps)
        if near:
            claims.check("timeline: time", any(map(row.may_be_at, near)), str(row), steps)


def the_comparison_matches_the_api(claims, truth, earlier, later, frame):
    reported = {"/".join([row.Table, *map(str, row.Key)]): row.Change for row in frame.itertuples()}
    for name in earlier.objects.keys() | later.objects.keys():
        table, *key = name.split("/", 2)
        if table not in ENDPOINTS:
            continue
        before = earlier.objects.get(name)
        after = later.objects.get(name)
        if before is None or after is None:
            allowed = ["added" if before is None else "removed"]
        elif before == after:
            allowed = [None]
        else:  # Routine updates may be hidden.
            allowed = ["changed", None] if content(table, before) == content(table, after) else ["changed"]
        text = f"{name} in {later.file} is {reported.get(name)}, not {allowed[0]}"
        claims.check("diff", reported.get(name) in allowed, text, truth.operations_on(table, key))


def a_saved_snapshot_verifies(claims, truth, state):
    findings = snapkit.verify(truth.folder / state.file, keystore=truth.keystore).findings
    errors = findings[findings["Severity"] == "error"]
    claims.check("verify", errors.empty, f"{state.file}: {list(errors['Message'])}")


def the_served_api_matches_the_real_one(claims, truth, state):
    # A served node has the address of the served cluster. The other fields are newer than some releases.
    # So is JobACL in the list of policies.
    expected_to_differ = re.compile(r"HTTPAddr|RulesJSON|NextAllocation|^\[\]\.JobACL$")
    with snapkit.serve(truth.folder / state.file, keystore=truth.keystore) as served, requests.Session() as session:
        session.trust_env = False
        for path, real in state.responses.items():
            if real is None:
                continue  # The release has no such endpoint.
            response = session.get(f"{served.address}/v1/{path}", headers={"X-Nomad-Token": ROOT_TOKEN}, timeout=90)
            paths = set(differing_paths(real, response.json() if response.ok else response.text))
            wrong = sorted(each for each in paths if not expected_to_differ.search(each))
            claims.check("serve", not wrong, f"{path} in {state.file}: {wrong}")


def judge(truth, claims=None):
    """Check everything that needs no Nomad."""
    claims = claims or Claims()
    with ExitStack() as stack:
        snapshots = [stack.enter_context(snapkit.open(file)) for file in truth.files]
        log = stack.enter_context(snapkit.open_log(truth.folder / "server", *snapshots))
        for view, given_log in (("actions", None), ("actions with log", log)):
            described = every_action_happened(claims, truth, view, snapkit.actions(*snapshots, log=given_log))
            lasting_writes_are_listed(claims, truth, view, described)
        the_log_lists_every_write(claims, truth, every_action_happened(claims, truth, "log", log.writes.reset_index()))
        names = {name for state in truth.states for name in state.objects}
        for name in sorted(names):
            if re.fullmatch("jobs/[^/]+/[^/]+|variables/.+", name):
                every_action_happened(claims, truth, "history", snapkit.history(name, *snapshots).frame)
        the_timeline_has_the_right_times_and_tokens(claims, truth, snapkit.timeline(*snapshots))
        judge_views(claims, truth, snapshots, log)
        for states, pair in zip(pairwise(truth.states), pairwise(snapshots), strict=True):
            the_comparison_matches_the_api(claims, truth, *states, snapkit.compare(*pair).objects)
    for state in truth.states:
        a_saved_snapshot_verifies(claims, truth, state)
        if state.responses:
            the_served_api_matches_the_real_one(claims, truth, state)
    return claims
