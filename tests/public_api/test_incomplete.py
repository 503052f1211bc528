"""Where a command exits with 2 for a part that it has not read, its function gives no answer that looks complete.

A new function that takes a series, a log or a store is one line in `CALLS`, or in `WITHOUT_COMMAND`.
"""

import inspect
import pickle
import re
import shlex
import shutil
import warnings
from pathlib import Path

import pandas as pd
import pytest

import snapkit
from snapkit.errors import IncompleteError
from snapkit.investigate.fleet import catalog as catalog_module
from snapkit.investigate.fleet.store import Store
from snapkit.snapshot.keyring import VariableReader
from snapkit.snapshot.series_arguments import SeriesWarning
from tests._internal.raftlog.disks import PAGE, overwrite
from tests.cli import run
from tests.conftest import DATA

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
SAMPLE, WEEK, OLD = DATA / "who-did-it", DATA / "nightly/intrusion", DATA / "v1.8.4"
POLICY = "acl_policies/anonymous"

#: A public name -> its command, and its call with a series and a log.
CALLS = {
    "actions": ("timeline d", lambda series, log: snapkit.actions(series, log=log)),
    "timeline": ("timeline d --all", lambda series, log: snapkit.timeline(series, log=log)),
    "history": (f"history {POLICY} d", lambda series, log: snapkit.history(POLICY, series, log=log)),
    "triage": ("triage d", lambda series, log: snapkit.triage(series, log=log)),
    "handout": ("report d --json", lambda series, log: snapkit.handout(series, log=log)),
}
#: The same for a store.
QUERIES = {
    "list d": lambda catalog: catalog.backups,
    "sql d 'FROM acl_tokens'": lambda catalog: catalog.sql("FROM acl_tokens"),
    "history d jobs shop/web": lambda catalog: catalog.history("jobs", "shop", "web"),
    "when d jobs shop/web 'Version >= 0'": lambda catalog: catalog.when("jobs", "shop", "web", "Version >= 0"),
    "growth d": lambda catalog: catalog.growth(),
    "growth d --by job": lambda catalog: catalog.sizes("job"),
    "list d --json": lambda catalog: catalog.to_frame(),
    "list d --limit 1": lambda catalog: catalog.findings,
}
#: A name -> why it is not in `CALLS`.
WITHOUT_COMMAND = {
    **dict.fromkeys(["Backups", "Catalog", "open_log", "follow_token"], "It has its own test below."),
    **dict.fromkeys(["rotation_list", "recover"], "It must go on."),
    **dict.fromkeys(["browse", "serve"], "It stays open, and shows the gap."),
    **dict.fromkeys(["why", "token_chart", "baseline_differences"], "A damaged log only warns. See below."),
    "check_backups": "Its result has the status of its command.",
}


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("d").mkdir()


def damage_log():
    shutil.copytree(SAMPLE / "server", "server")
    overwrite(Path("server/raft/raft.db"), 19 * PAGE, bytes(2 * PAGE))
    return "server"


def with_damaged_log():
    for day in ("monday", "friday"):
        shutil.copy(SAMPLE / f"{day}.snap", "d")
    return "d", damage_log()


def with_damaged_backup(**options):
    for day in ("monday", "tuesday"):
        shutil.copy(WEEK / f"{day}.snap", "d")
    Path("d/wednesday.snap").write_bytes((WEEK / "wednesday.snap").read_bytes()[:20_000])
    return snapkit.Backups("d", **options), None


def with_newer_backup():
    Path("d/2026-12").mkdir()
    for day, folder in {"monday": "d", "tuesday": "d", "wednesday": "d/2026-12"}.items():
        shutil.copy(WEEK / f"{day}.snap", folder)
    return "d", None


def outcome(call, *arguments):
    """Return whether an answer looks complete, and that answer."""
    try:
        answer = call(*arguments)
    except IncompleteError as error:
        return False, error.partial
    return getattr(answer, "ok", True), answer


def partial_of(call, *arguments, **options):
    with pytest.raises(IncompleteError) as raised:
        call(*arguments, **options)
    return raised.value.partial


def test_each_function_that_takes_a_series_a_log_or_a_store_is_listed():
    names = set()
    for name in snapkit._LAZY:
        parameters = inspect.signature(getattr(snapkit, name)).parameters.values()
        if any(re.search(r"\b(Snapshots|SnapshotFiles|LogSource)\b", str(each.annotation)) for each in parameters):
            names.add(name)
    assert names == CALLS.keys() | WITHOUT_COMMAND.keys()


@pytest.mark.parametrize("gap", [with_damaged_log, with_damaged_backup, with_newer_backup])
@pytest.mark.parametrize("name", CALLS)
def test_an_answer_looks_complete_only_if_its_command_succeeds(name, gap):
    command, call = CALLS[name]
    series, log = gap()
    status = run(*command.split(), *(["--log", log] if log else [])).status
    looks_complete, answer = outcome(call, series, log)
    assert answer is not None
    assert (status, looks_complete) == (2, False) or (name, status, looks_complete) == ("triage", 1, False)


@pytest.mark.parametrize("name", CALLS)
def test_a_backups_that_allows_it_gets_the_answer_and_a_warning(name):
    with pytest.warns(SeriesWarning, match="wednesday.snap"):
        backups, _ = with_damaged_backup(allow_incomplete=True)
    assert CALLS[name][1](backups, None) is not None


@pytest.mark.parametrize("gap", [with_damaged_backup, with_newer_backup])
@pytest.mark.parametrize("name", ["why", "token_chart", "baseline_differences"])
def test_the_other_functions_raise_for_a_backup_that_was_not_read(name, gap):
    series, _ = gap()
    job = ["shop/web"] if name == "why" else []
    assert partial_of(getattr(snapkit, name), *job, series) is not None


def test_why_answers_from_a_damaged_log_with_a_note_as_its_command_does():
    series, log = with_damaged_log()
    assert run("why", "shop/web", series, "--log", log).status < 2
    assert "33 to 36" in snapkit.why("shop/web", series, log=log).to_text()


def test_the_partial_answer_is_that_of_the_rest():
    backups, _ = with_damaged_backup()
    rest = snapkit.Backups(["d/monday.snap", "d/tuesday.snap"])
    for call in (
        snapkit.actions,
        lambda each: snapkit.actions(*each),
        lambda each: each.timeline,
        lambda each: each.table("jobs"),
        lambda each: each.search("shop"),
    ):
        pd.testing.assert_frame_equal(partial_of(call, backups), call(rest))


def test_the_error_names_the_gap_and_survives_a_pickle():
    backups, _ = with_damaged_backup()
    with pytest.raises(IncompleteError, match=r"d/wednesday\.snap.*allow_incomplete=True") as raised:
        backups.search("shop")
    assert pickle.loads(pickle.dumps(raised.value)).partial.equals(raised.value.partial)


@pytest.mark.parametrize(
    "call",
    [
        lambda log: log.writes,
        lambda log: log.entries,
        lambda log: log.to_frame(),
        lambda log: log.newer().writes,
        lambda log: snapkit.follow_token(log).places,
        lambda log: snapkit.actions(SAMPLE / "*.snap", log=log),
        lambda log: snapkit.Backups(SAMPLE / "*.snap").search("anonymous", log=log),
    ],
)
def test_a_damaged_log_raises_each_time_unless_it_was_opened_to_allow_that(call):
    server = damage_log()
    assert run("log", server).status == 2
    with snapkit.open_log(server) as log:
        for _ in range(2):
            assert outcome(call, log)[0] is False
    with pytest.warns(SeriesWarning, match="33 to 36"), snapkit.open_log(server, allow_incomplete=True) as log:
        assert len(call(log))


@pytest.mark.parametrize("gap", [with_damaged_log, with_damaged_backup, with_newer_backup])
def test_a_rotation_list_and_the_widgets_go_on(gap):
    series, log = gap()
    assert len(snapkit.rotation_list(series, log=log))
    assert snapkit.browse(series)
    assert snapkit.browse(*sorted(Path("d").glob("*.snap"))[:2], log=log)


def test_a_served_log_and_an_audit_log_go_on():
    server = damage_log()
    with snapkit.serve(server) as cluster:
        assert cluster.days.writes()
    assert run("log", server, "--append", "audit.jsonl").status < 2


@pytest.mark.parametrize("command", QUERIES)
def test_a_query_on_a_locked_store_raises_where_its_command_fails(command, monkeypatch):
    monkeypatch.setattr(catalog_module, "QUERY_TIMEOUT", 0)
    shutil.copy(WEEK / "tuesday.snap", "d")
    before = QUERIES[command](snapkit.Catalog("d", store="store"))
    shutil.copy(WEEK / "wednesday.snap", "d")
    with Store(Path("store"), None).writer():
        assert run("fleet", *shlex.split(command), "--store", "store").status == 2
        catalog = snapkit.Catalog("d", store="store")
        assert repr(partial_of(QUERIES[command], catalog)) == repr(before)
        with pytest.warns(SeriesWarning, match="wednesday.snap"):
            QUERIES[command](snapkit.Catalog("d", store="store", allow_incomplete=True))
    assert outcome(QUERIES[command], catalog.refresh())[0]


def test_a_damaged_backup_is_a_missing_night_for_a_catalog_as_for_its_command():
    with_damaged_backup()
    assert run("fleet", "sql", "d", "FROM snapshots").status == 0
    assert len(snapkit.Catalog("d").sql("FROM snapshots")) == 2


def searches():
    backups = snapkit.Backups(OLD / "tuesday.snap")
    return backups.search, backups[-1].search, backups[-1].hits


def test_without_the_keystore_a_search_may_have_hits_but_not_none():
    for search in searches():
        assert len(partial_of(search, "rotated")) == 0
        with pytest.warns(SeriesWarning, match="can't be decrypted.*keystore=DIR"):
            assert len(search("shop"))
        with warnings.catch_warnings(action="error"):
            assert len(search("rotated", keystore=OLD / "keystore")) == 1
            assert len(search("no such text", keystore=OLD / "keystore")) == 0
    assert set(partial_of(searches()[0], ["shop", "rotated"]).TextIndex) == {0}
    assert snapkit.open(OLD / "tuesday.snap", allow_incomplete=True).search("rotated").empty


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("material", "text", "raises"), [("external", "rotated", False), ("damaged", "shop", True)])
def test_a_kms_stops_no_search_and_a_damaged_key_each(material, text, raises, monkeypatch):
    monkeypatch.setattr(VariableReader, "materials", lambda *_: {material})
    for search in searches():
        with pytest.warns(SeriesWarning, match="can't be decrypted"):
            assert outcome(search, text)[0] is not raises


def test_a_search_of_a_salvaged_copy_raises():
    Path("cut.snap").write_bytes((DATA / "nightly/outage/friday.snap").read_bytes()[:-1500])
    run("verify", "cut.snap", "--salvage", "part.snap")
    assert run("search", "part.snap", "storefront").status == 2
    assert len(partial_of(snapkit.open("part.snap").search, "storefront", tables=["jobs"]))
