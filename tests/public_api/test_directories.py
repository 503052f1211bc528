"""Each front end that takes a directory reads the same backups in it, in the same order.

A directory has 20 nights. Neither the names of its files nor their modification times are in the order of the nights.
"""

import lzma
import os
import re
import warnings
from collections.abc import Callable
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from typing import NamedTuple
from unittest import mock

import pytest

import snapkit
from snapkit.analysis.actions import Series
from snapkit.analysis.actions.discarded_backups import discarded
from snapkit.errors import SnapshotError
from snapkit.jupyter.changes_browser import what_happened
from tests.cli import run
from tests.support.nights import START, night, write_night

pyrage = pytest.importorskip("pyrage")

NIGHTS = list(range(1, 21))
NEWEST = NIGHTS[-1:]
KEY, LOST_KEY = pyrage.x25519.Identity.generate(), pyrage.x25519.Identity.generate()
OTHER_CLUSTER = "22222222-2222-4222-8222-222222222222"
REFUSED = "refused"


def name_of(number):
    return f"backup-{number * 7 % 23 + 100}x{number:02}.snap"


def without(*numbers):
    return [number for number in NIGHTS if number not in numbers]


# -- the directories. Each function returns the backups that differ from those of plain nights.


def compressed():
    return {number: lzma.compress(night(number)) for number in (1, 7, 20)}


def encrypted(key=KEY, numbers=(1, 8, 20)):
    return {number: pyrage.encrypt(night(number), [key.to_public()]) for number in numbers}


def damaged(number):
    """A full disk has cut the file after its header."""
    return {number: night(number)[:-150]}


def from_the_future():
    return {5: night(5, taken=datetime.now(UTC) + timedelta(days=3650))}


def second_cluster():
    """Another cluster saves into the directory too, an hour after each of the last three nights."""
    taken = {number: START + timedelta(days=number - 3, hours=1) for number in (21, 22, 23)}
    return {number: night(number, taken=time, servers="z", cluster=OTHER_CLUSTER) for number, time in taken.items()}


def restored():
    """Night 10 was restored onto new servers after night 12, so the indexes of nights 11 and 12 are used again."""
    return {number: night(number, index=1000 + 10 * (number - 12), servers="b") for number in range(13, 21)}


class Case(NamedTuple):
    """A directory, and the nights that each kind of front end reads."""

    changed: Callable[[], dict[int, bytes]]
    checked: object = NIGHTS  # those that give a verdict on each file
    searched: object = NIGHTS  # `search`, which reads each file on its own
    series: object = NIGHTS  # those that fail without every backup. See test_damaged_series.py for their answers
    intact: object = NIGHTS  # `Backups` and `browse()`, which name the damaged files, and go on
    lenient: object = NIGHTS  # those that also name unreadable files and other clusters, and go on
    newest: object = NEWEST  # those that take one backup
    recovery: object = NEWEST  # those that take the newest backup of the live cluster
    runbook: object = NEWEST  # the same, but they skip a damaged file, because a person confirms the choice


KEPT = without(11, 12)
# A served snapshot has other servers than its file, so it can't show that the backups are not those of a clone.
AFTER_RESTORE = {"series": KEPT, "intact": KEPT, "lenient": KEPT, "recovery": REFUSED, "runbook": REFUSED}
WITHOUT_NEWEST = {"searched": without(20), "series": REFUSED, "lenient": without(20), "newest": REFUSED}
IN_TURNS = [*range(1, 19), 21, 19, 22, 20, 23]
CASES = {
    "plain": Case(dict),
    "compressed": Case(compressed),
    "encrypted": Case(encrypted),
    "future": Case(from_the_future),
    "restore": Case(restored, **AFTER_RESTORE),
    "restore and all before": Case(
        lambda: compressed() | encrypted(numbers=[8]) | from_the_future() | restored(), **AFTER_RESTORE
    ),
    "damaged": Case(lambda: damaged(9), searched=without(9), series=REFUSED, intact=without(9), lenient=without(9)),
    "damaged newest": Case(lambda: damaged(20), **WITHOUT_NEWEST, intact=without(20), recovery=REFUSED, runbook=[19]),
    "lost key": Case(
        lambda: encrypted(LOST_KEY, [20]), **WITHOUT_NEWEST, intact=REFUSED, recovery=REFUSED, runbook=REFUSED
    ),
    "second cluster": Case(second_cluster, IN_TURNS, IN_TURNS, series=REFUSED, intact=REFUSED, newest=[23]),
}


# -- the front ends. Each returns the nights that it has read, in its order.


def files_in(text):
    """Return the nights whose files a text names."""
    return [int(number) for number in dict.fromkeys(re.findall(r"backup-\d+x(\d\d)", str(text)))]


def jobs_in(text):
    """Return the nights whose own jobs a text names."""
    return [int(number) for number in dict.fromkeys(re.findall(r"night-(\d\d)", str(text)))]


def succeeded(*arguments):
    ran = run(*arguments)
    if ran.status == 2:
        raise SnapshotError(ran.err)
    return ran


def output(*arguments):
    return succeeded(*arguments).out


def sources(snapshots):
    return files_in([snapshot.meta.source for snapshot in snapshots])


def series_behind(call):
    """Return a front end for a call whose result does not list its backups. It reports the first `Series`."""

    def front_end(folder):
        with mock.patch.object(Series, "__init__", autospec=True, side_effect=Series.__init__) as spy:
            call(folder)
        return sources(spy.call_args_list[0].args[0]) if spy.called else REFUSED  # `diff` then lists only objects.

    return front_end


def opened(read):
    def front_end(folder):
        with snapkit.Backups(folder, allow_incomplete=True) as backups:
            return read(backups)

    return front_end


def by_cluster(list_files):
    """Return a front end for `fleet`, which sorts by cluster and by the time that it shows. Only its files count."""
    return lambda folder: sorted(files_in(list_files(folder)), key=IN_TURNS.index)


def viewed(path):
    return sources(what_happened([str(path)]).comparison.backups.series)


@contextmanager
def live_cluster(folder):
    """Serve the state of the last night."""
    with (
        snapkit.serve(folder.parent / "live.snap") as cluster,
        mock.patch.dict(os.environ, {"NOMAD_ADDR": cluster.address, "NOMAD_TOKEN": cluster.token}),
    ):
        yield cluster


def recover_command(folder):
    with live_cluster(folder):
        return files_in(succeeded("recover", folder, "jobs/default/web", "--dry-run").err)[:1]


def recover_function(folder):
    with live_cluster(folder):
        return files_in(repr(snapkit.recover(snapkit.Client.from_env(), folder, ["jobs/default/web"], dry_run=True)))


def runbook(kind):
    def front_end(folder):
        with live_cluster(folder) as cluster:
            book = kind(address=cluster.address, backup=folder, work=folder.parent / kind.__name__, timeout=0)
            book.start()
            book.connect()
            book.choose_backup()
            return files_in(book.chosen.name)

    return front_end


FRONT_ENDS = {
    "checked": {
        "verify": lambda folder: files_in(run("verify", folder)),
        "fleet list": by_cluster(lambda folder: run("fleet", "list", folder, "--json").out),
        "Catalog": by_cluster(lambda folder: list(snapkit.Catalog(folder).backups.index)),
    },
    "searched": {"search": lambda folder: files_in(run("search", folder, "night-", "--json").out)},
    "series": {
        "timeline": lambda folder: jobs_in(output("timeline", folder, "--json")),
        "history": series_behind(lambda folder: output("history", "jobs/default/web", folder)),
        "diff": series_behind(lambda folder: output("diff", folder)),
        "why": series_behind(lambda folder: output("why", "web", folder)),
        "triage": series_behind(lambda folder: output("triage", folder)),
        "actions()": lambda folder: jobs_in(list(snapkit.actions(folder).Summary)),
        "timeline()": lambda folder: jobs_in(list(snapkit.timeline(folder).Message)),
        "history()": series_behind(lambda folder: snapkit.history("jobs/default/web", folder)),
        "why()": series_behind(lambda folder: snapkit.why("web", folder)),
        "triage()": lambda folder: files_in(snapkit.triage(folder).snapshots),
        "token_chart()": series_behind(lambda folder: snapkit.token_chart(folder)),
        "rotation_list()": series_behind(lambda folder: snapkit.rotation_list(folder)),
    },
    "intact": {
        "browse()": series_behind(lambda folder: snapkit.browse(folder)),
        "Backups": opened(sources),
        "Backups.table()": opened(lambda backups: files_in(list(backups.table("jobs").File))),
        "triage(*backups)": opened(lambda backups: files_in(snapkit.triage(*backups).snapshots)),
    },
    "lenient": {
        "report": series_behind(lambda folder: run("report", folder, "--json")),
        "handout()": series_behind(lambda folder: snapkit.handout(folder)),
        "What happened, on the directory": viewed,
        "What happened, on a file": lambda folder: viewed(folder / name_of(15)),
    },
    "newest": {
        "inspect": lambda folder: files_in(output("inspect", folder)),
        "overview": lambda folder: jobs_in(output("overview", folder, "--json")),
        "show": lambda folder: jobs_in(output("show", folder, "jobs", "--json")),
        "sizes": lambda folder: jobs_in(output("sizes", folder, "--by", "job", "--json")),
        "diff DIR FILE": lambda folder: files_in(output("diff", folder, folder.parent / "live.snap", "--all")),
    },
    "recovery": {"recover": recover_command, "recover()": recover_function},
    "runbook": {kind.__name__: runbook(kind) for kind in (snapkit.RestoreCluster, snapkit.RecoverObjects)},
}


def read_by(front_end, folder):
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # Other tests check the notes.
        try:
            return front_end(folder)
        except SnapshotError as error:
            print(error)
            return REFUSED


@pytest.mark.parametrize("kind", FRONT_ENDS)
@pytest.mark.parametrize("name", CASES)
def test_all_front_ends_read_the_same_backups_in_the_same_order(name, kind, tmp_path, monkeypatch):
    case, folder = CASES[name], tmp_path / "backups"
    folder.mkdir()
    backups = {number: night(number) for number in NIGHTS} | case.changed()
    for number, data in backups.items():
        modified = (START + timedelta(days=30 + number * 5 % 23)).timestamp()
        os.utime(write_night(folder / name_of(number), data), (modified, modified))
    write_night(tmp_path / "live.snap", restored()[20] if "restore" in name else night(20))
    monkeypatch.setenv("SNAPKIT_IDENTITY", str(write_night(tmp_path / "key", str(KEY).encode())))

    found = {title: read_by(front_end, folder) for title, front_end in FRONT_ENDS[kind].items()}
    expected = getattr(case, kind)
    wrong = [f"{title}: {nights}" for title, nights in found.items() if nights != expected]
    assert not wrong, "\n".join([f"expected: {expected}", *wrong])


@pytest.mark.runs("always")
def test_a_backup_from_the_future_does_not_revive_the_servers_that_were_lost():
    backups = {number: night(number) for number in (10, 11)} | from_the_future() | restored()
    with ExitStack() as stack:
        by_number = {number: stack.enter_context(snapkit.open(backups[number])) for number in (5, 10, 11, 13)}
        assert discarded(by_number.values()) == [by_number[11]]
