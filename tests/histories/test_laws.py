"""Laws that need no ground truth: more evidence hides nothing, and the form of a question changes no answer."""

import gzip
import html
import json
import re
import shlex
import shutil
import subprocess
import warnings
from collections import defaultdict
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pandas as pd
import pytest

import snapkit
from snapkit._internal.raftlog.entries import read_entries
from snapkit.analysis.health.job_states import NOT_FINE, state_word
from snapkit.analysis.log import Log
from tests.cli import command, environment
from tests.histories.series import NAMES, series_named

SLACK = pd.Timedelta(seconds=2)  # between two records of one action
WITH_LOGS = [name for name in NAMES if name not in ("v2.0.5", "nightly/outage", "upgrades", "without-acls-1.9.7")]
#: The laws about commands take seconds for each series. These have an intrusion, outages, and two kinds of logs.
FOR_COMMANDS = ("v2.0.5", "nightly/outage", "server-v1.8.4", "self-drain-1.11.3")


def on(names):
    """Check a law on some series. All but the first four are repetition."""
    cases = [*names[:4], *(pytest.param(name, marks=pytest.mark.runs("release")) for name in names[4:])]
    return pytest.mark.parametrize("series", cases, indirect=True)


@pytest.fixture
def series(request):
    return series_named(request.param)


def rows(frame, *columns):
    chosen = frame[list(columns or frame.columns)]
    return [tuple(map(str, row)) for row in chosen.itertuples(index=False)]


def may_be_simultaneous(a, b):
    """A comparison with NaT, an open end, is false."""
    return not (a.TimeEarliest > b.TimeLatest + SLACK or b.TimeEarliest > a.TimeLatest + SLACK)


# -- more evidence


def assert_nothing_is_hidden(added, less, more):
    by_object = defaultdict(list)
    for action in more.itertuples(index=False):
        by_object[action.Table, action.Key].append(action)
    for action in less.itertuples(index=False):
        if not action.Key or "perhaps" in action.Summary:
            continue  # Evidence may settle a guess.
        if action.Summary.startswith("created node pool") and "log" not in added:
            continue  # Another snapshot may show that a node created it.
        found = any(may_be_simultaneous(action, other) for other in by_object[action.Table, action.Key])
        assert found, f"{added}: {action.Summary}"


@on(NAMES)
def test_more_evidence_hides_no_action(series):
    for added, less, more in series.less_and_more(snapkit.actions):
        assert_nothing_is_hidden(added, less, more)


@on(WITH_LOGS)
def test_no_part_of_a_log_hides_an_action(series):
    less = series.ask(snapkit.actions, *series.snapshots, log=None)
    whole = read_entries(series.server)
    third = len(whole.entries) // 3
    for part in (whole.entries[:third], whole.entries[third:-third], whole.entries[-third:]):
        more = snapkit.actions(*series.snapshots, log=Log(replace(whole, entries=part), []))
        assert_nothing_is_hidden(f"the log from {part[0].index} to {part[-1].index}", less, more)


@on(NAMES)
def test_more_evidence_widens_no_time_and_changes_no_author(series):
    identity = ["Table", "KeyText", "Index", "Action"]
    for added, less, more in series.less_and_more(snapkit.actions):
        pairs = less.drop_duplicates(identity, keep=False).merge(more, on=identity, suffixes=("", "After"))
        for action in pairs.itertuples(index=False):
            label = f"{added}: {action.Summary}"
            assert action.Accessor in ("", action.AccessorAfter), label
            assert action.Author == "unknown" or action.AuthorAfter != "unknown", label
            assert not action.TimeEarliestAfter < action.TimeEarliest - SLACK, label
            assert not action.TimeLatestAfter > action.TimeLatest + SLACK, label


@on(NAMES)
def test_more_evidence_hides_no_error_of_triage(series):
    for added, less, more in series.less_and_more(snapkit.triage):
        errors = more.findings.query("Severity == 'error'")
        for finding in less.findings.query("Severity == 'error'").itertuples(index=False):
            is_part_of_another = finding.Place.partition("/")[2] in " ".join(errors["What"])
            assert finding.Place in set(errors["Place"]) or is_part_of_another, f"{added}: {finding.Title}"
        assert less.ok or not more.ok, added


@on(NAMES)
def test_more_evidence_hides_no_cause(series):
    for job in series.jobs_in_trouble:
        for added, less, more in series.less_and_more(snapkit.why, job):
            if "log" not in added and less.last_worked != more.last_worked:
                continue  # A snapshot in which the job still worked clears the changes before it.
            roles = ("cause",) if more.changes else ("cause", "likely")  # A better explanation replaces a likely one.
            kept = rows(more.to_frame(), "KeyText", "Action")
            for change in less.to_frame().itertuples(index=False):
                if change.Dependency.startswith(roles):
                    assert (change.KeyText, change.Action) in kept, f"{added}: {change.Summary}"


# -- the form of the question


def verdicts_of_triage(*snapshots, log=None):
    return snapkit.triage(*snapshots, log=log).findings[["Check", "Severity", "Place"]]


def what_to_rotate(*snapshots):
    return snapkit.rotation_list(*snapshots).drop(columns=["Why", "When"], errors="ignore")


@on(NAMES)
def test_the_order_of_snapshots_and_a_copy_change_nothing(series, tmp_path):
    with snapkit.open(shutil.copy(series.files[-1], tmp_path / "copy.snap")) as copy:
        for function in (snapkit.actions, verdicts_of_triage, what_to_rotate):
            expected = rows(function(*series.snapshots))
            assert rows(function(*series.snapshots[::-1])) == expected
            assert rows(function(*series.snapshots, copy)) == expected


@pytest.mark.runs("ci", cases=1)
@on(WITH_LOGS)
def test_the_form_of_a_log_changes_nothing(series):
    with snapkit.open_log(series.server) as without_snapshots:
        for function in (snapkit.actions, verdicts_of_triage):
            expected = rows(function(*series.snapshots, log=series.log))
            assert rows(function(*series.snapshots, log=series.server)) == expected
            assert rows(function(*series.snapshots, log=without_snapshots)) == expected


@pytest.mark.runs("ci", cases=3)
@on(FOR_COMMANDS)
@pytest.mark.parametrize("name", ["diff", "timeline", "triage"])
def test_files_a_directory_and_a_pattern_give_the_same_output(series, name):
    def answer(*files):
        ran = series.run(name, *files)
        return ran.status, [
            line for line in ran.out.splitlines() if "snapkit " not in line
        ]  # Commands repeat the files.

    for form in (series.files[::-1], [series.folder], [series.folder / "*.snap"]):
        assert answer(*form) == answer(*series.files), form


@on(NAMES)
def test_revealing_secrets_changes_no_row(series):
    def both(function, *arguments):
        masked = series.ask(function, *arguments, *series.snapshots, log=series.log)
        return masked, function(*arguments, *series.snapshots, log=series.log, reveal=True)

    columns = ("Action", "KeyText", "Index", "Accessor", "TimeLatest")
    masked, revealed = both(snapkit.actions)
    assert rows(masked, *columns) == rows(revealed, *columns)
    masked, revealed = both(snapkit.triage)
    assert rows(masked.findings, "Severity", "Checks", "Place") == rows(
        revealed.findings, "Severity", "Checks", "Place"
    )
    for job in series.jobs_in_trouble:
        masked, revealed = both(snapkit.why, job)
        assert rows(masked.to_frame(), *columns) == rows(revealed.to_frame(), *columns)
    masked, revealed = (snapkit.compare(*series.snapshots[-2:], reveal=reveal).objects for reveal in (False, True))
    assert rows(masked, "Table", "KeyText", "Change") == rows(revealed, "Table", "KeyText", "Change")


@on(NAMES)
def test_a_comparison_is_reflexive_and_symmetric(series):
    def changes(a, b):
        objects = snapkit.compare(a, b).objects
        return rows(objects[objects["Table"] != "node_pools"], "Table", "KeyText", "Change")  # A restart adds a Hash.

    assert not snapkit.compare(series.snapshots[-1], series.files[-1], noise=True)
    opposite = {"added": "removed", "removed": "added", "changed": "changed"}
    for earlier, later in pairwise(series.snapshots):
        backwards = [(table, key, opposite[change]) for table, key, change in changes(later, earlier)]
        assert sorted(changes(earlier, later)) == sorted(backwards)


@on(FOR_COMMANDS[:1])
@pytest.mark.parametrize("arguments", [("triage", "--all"), ("timeline",)], ids=" ".join)
def test_the_time_zone_the_locale_and_the_hash_seed_change_nothing(series, arguments):
    arguments = (*arguments, *series.files, "--json")
    elsewhere = environment(TZ="Asia/Kathmandu", LC_ALL="C", PYTHONHASHSEED=7)
    done = subprocess.run(command(*arguments), env=elsewhere, capture_output=True, text=True, timeout=300, check=False)
    here, there = (json.loads(re.sub(r"masked:\w+", "", text)) for text in (series.run(*arguments).out, done.stdout))
    assert here == there


# -- views that must agree


@on(NAMES)
def test_the_timeline_and_the_histories_have_every_action(series):
    columns = ("Action", "Index", "Accessor", "Author", "TimeEarliest", "TimeLatest")
    for log in series.logs:
        actions = series.ask(snapkit.actions, *series.snapshots, log=log)
        summaries = set(snapkit.timeline(*series.snapshots, log=log)["Summary"].dropna())
        without_ids = {re.sub(r" \([0-9a-f]{8}\)", "", text) for text in summaries}  # Tokens with one name get IDs.
        assert set(actions["Summary"]) <= summaries | without_ids
        objects = list(actions[actions["KeyText"] != ""].groupby(["Table", "KeyText"]))
        for name, expected in objects[:: len(objects) // 12 + 1]:
            history = snapkit.history("/".join(name), *series.snapshots, log=log).frame
            assert set(rows(expected, *columns)) <= set(rows(history, *columns)), name


@on(NAMES)
def test_every_cause_is_an_action(series):
    columns = ("Table", "KeyText", "Index", "Accessor")
    actions = series.ask(snapkit.actions, *series.snapshots, log=series.log)
    for job in series.jobs_in_trouble:
        changes = series.ask(snapkit.why, job, *series.snapshots, log=series.log).to_frame()
        changes = changes[changes["Table"] != "nodes"]  # A node can also fail by itself.
        assert set(rows(changes, *columns)) <= set(rows(actions, *columns)), job


@on(FOR_COMMANDS)
def test_all_views_agree_on_the_health_of_jobs(series):
    for file, snapshot in zip(series.files, series.snapshots, strict=True):
        states = {"/".join(key): state for key, state in snapkit.health(snapshot)["State"].items()}
        for job, state in rows(snapkit.placement_chart(snapshot).to_frame(), "Job", "State"):
            assert states.get(job, state) == state, (file, job)
        headline = re.search(r"^Jobs: .*", series.run("overview", file).out, re.MULTILINE)[0]
        counts = re.findall(rf"(\d+) (?:down|{'|'.join(map(state_word, NOT_FINE))})", headline)
        assert sum(map(int, counts)) == sum(state in NOT_FINE for state in states.values()), headline
    for job in series.jobs_in_trouble:
        for log in series.logs:
            assert not series.ask(snapkit.why, job, *series.snapshots, log=log).works


@on(NAMES)
def test_who_did_it_could_do_it_and_is_its_author(series):
    actions = series.ask(snapkit.actions, *series.snapshots, log=series.log)
    authors = {(row.Key, row.Index): row.Accessor for row in actions.itertuples(index=False) if row.Accessor}
    for earlier, later in pairwise(series.snapshots):
        uses = snapkit.who_did(later).query("Did == 'registered' and By == 'token' and Certain")
        for use in uses[uses["Index"] > earlier.meta.index].itertuples(index=False):
            assert authors.get((use.Key[:2], use.Index), use.ID) == use.ID, use.KeyText
            if use.Table == "job_versions" and (use.ID,) in later.records("acl_tokens"):
                with warnings.catch_warnings():
                    # A stopped job outlives its namespace, and who_could() warns of a namespace that is gone.
                    if all(use.Key[:1] not in each.records("namespaces") for each in (earlier, later)):
                        warnings.filterwarnings("ignore", f"There is no namespace {use.Key[0]}")
                    could = series.ask(snapkit.who_could, later, "submit-job", use.Key[0], since=earlier)
                assert use.ID in set(could["AccessorID"]), use.KeyText


@pytest.mark.runs("ci", cases=1)
@on(FOR_COMMANDS)
def test_the_commands_agree_with_the_library(series):
    inputs = (*series.files, *series.log_option)
    found = series.ask(snapkit.triage, *series.snapshots, log=series.log)
    as_json = series.run("triage", *inputs, "--all", "--json")
    assert [(row["Severity"], row["Place"]) for row in json.loads(as_json.out)] == rows(
        found.findings, "Severity", "Place"
    )
    assert as_json.status == series.run("triage", *inputs).status == int(not found.ok)
    page = html.unescape(series.run("report", *inputs).out)
    assert [title for title in found.findings.query("Severity != 'note'")["Title"] if title not in page] == []
    for job in series.jobs_in_trouble:
        changes = json.loads(series.run("why", "/".join(job), *inputs, "--json").out)["changes"]
        expected = series.ask(snapkit.why, job, *series.snapshots, log=series.log).to_frame()
        assert [(row["KeyText"], row["Action"]) for row in changes] == rows(expected, "KeyText", "Action")
    actions = series.ask(snapkit.actions, *series.snapshots, log=series.log)
    after_the_first = actions[actions["Index"].fillna(0) > series.snapshots[0].meta.index]
    listed = json.loads(series.run("diff", *inputs, "--json").out)["actions"]
    assert set(after_the_first["Summary"]) <= {row["Summary"] for row in listed} <= set(actions["Summary"])


@on(FOR_COMMANDS[1:2])
def test_a_query_on_the_backups_counts_what_each_snapshot_has(series, tmp_path):
    for table in ("jobs", "allocs"):
        query = f"SELECT count(*) AS n FROM {table} GROUP BY Created ORDER BY Created"
        answer = series.run("fleet", "sql", series.folder, query, "--json", "--store", tmp_path / "store")
        counts = [len(snapshot.records(table)) for snapshot in series.snapshots]
        assert [row["n"] for row in json.loads(answer.out)] == [count for count in counts if count]


@on(FOR_COMMANDS)
def test_a_served_snapshot_is_saved_unchanged(series, tmp_path):
    with snapkit.serve(series.files[-1]) as cluster:
        saved = snapkit.Client(cluster.address, token=cluster.token).save(tmp_path / "saved.snap").path
    assert gzip.decompress(Path(saved).read_bytes()) == gzip.decompress(series.files[-1].read_bytes())


@on(NAMES)
def test_nothing_after_a_period_is_counted_in_it(series):
    first, second = series.snapshots[:2]
    heading = series.run("diff", *series.files[:2], *series.log_option).out.partition("\n\n")[0]
    counts = re.findall(r"(\d+) (?:more )?changes?(?: between|, marked)", heading)
    assert counts or heading.startswith("No changes")
    actions = snapkit.actions(first, second, log=series.log)
    indexes = actions["Index"].fillna(second.meta.index)
    assert sum(map(int, counts)) <= indexes.between(first.meta.index + 1, second.meta.index).sum(), heading
    for snapshot in series.snapshots:
        earliest = series.ask(snapkit.actions, snapshot, log=None)["TimeEarliest"]
        assert not (earliest > snapshot.meta.created + SLACK).any()


@pytest.mark.runs("ci", cases=1)
@on(FOR_COMMANDS)
def test_the_suggested_commands_run(series):
    questions = [("overview", series.files[-1]), ("triage", *series.files, *series.log_option, "--all")]
    questions += [("why", "/".join(job), *series.files, *series.log_option) for job in series.jobs_in_trouble]
    text = "".join(series.run(*question).out for question in questions)
    readers = "show|history|why|who|diff|timeline|search|log|triage|verify"  # none of them writes
    suggested = list(dict.fromkeys(re.findall(rf"snapkit ((?:{readers}) [^`\n]*)", text)))
    assert suggested
    for line in suggested[:: len(suggested) // 15 + 1]:
        ran = series.run(*shlex.split(line))
        assert ran.status != 2, f"{line}: {ran.err}"
        assert ran.out.strip(), line
