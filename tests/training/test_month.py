"""The sample month of notebook 6 is a history that could have happened."""

import shutil
from itertools import pairwise

import pandas as pd
import pytest

import snapkit
from snapkit._internal.schema.codec import moment_field, walk
from snapkit.archive.writing import write
from snapkit.training import write_month
from tests.conftest import path_of
from tests.tools.nightly_samples import records_of, times_in

#: The actions before each night's backup. All other nights have none.
ACTIONS = {10: 10, 17: 3, 20: 4, 21: 4, 22: 1}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return write_month(tmp_path_factory.mktemp("month") / "sample-month")


@pytest.fixture(scope="module")
def nights(folder):
    """The intact backups, by their day of the month."""
    opened = {int(path.stem[-2:]): snapkit.open(path) for path in sorted(folder.iterdir())[:-2]}
    yield opened
    for snapshot in opened.values():
        snapshot.close()


def taken(night):
    return pd.Timestamp(f"2026-11-{night:02d} 02:00Z")


def test_the_only_restore_is_the_intended_one(nights):
    findings = {
        (first, second): checks
        for first, second in pairwise(nights)
        if (checks := list(snapkit.compare(nights[first], nights[second]).findings.Check))
    }
    assert findings == {(21, 22): ["compare.restored"]}


def test_each_action_lies_between_its_two_backups(nights):
    of_the_month = snapkit.actions(*nights.values())
    counts = {}
    for first, second in pairwise(nights):
        before, after = nights[first].meta.index, nights[second].meta.index
        assert after - before >= 24 * 60 * (second - first), "the index rises every minute"
        actions = snapkit.actions(nights[first], nights[second])
        new = actions[(actions.Index > before).fillna(True)]  # A restore has no index.
        assert (new.TimeEarliest >= taken(first)).all()
        assert (new.TimeLatest <= taken(second)).all()
        within = of_the_month[(of_the_month.TimeEarliest >= taken(first)) & (of_the_month.TimeLatest <= taken(second))]
        assert list(within.Summary) == list(new.Summary)
        if len(new):
            counts[second] = len(new)
    assert counts == ACTIONS
    assert (of_the_month.TimeLatest > taken(1)).sum() == sum(ACTIONS.values())


def test_each_new_time_and_index_lies_between_its_two_backups(nights):
    seen_times, seen_indexes, since, before = set(), set(), 0, 0
    for night, snapshot in nights.items():
        times, indexes = set(), set()
        for kind, record in records_of(snapshot):
            for leaf in walk(record, kind.type):
                if leaf.path.endswith("Index") or (kind.table, leaf.path) == ("indexes", "Value"):
                    indexes.add(leaf.value)
            is_running = record.get(b"Status") == b"running"
            for group in record[b"TaskGroups"].values() if kind.table == "deployments" else ():
                deadline = group.pop(b"RequireProgressBy")
                assert not is_running or moment_field(deadline) > taken(night).value
            if kind.table == "acl_tokens" and (expiry := record.pop(b"ExpirationTime")):
                assert moment_field(expiry) > taken(night).value
            times.update(times_in(record, kind))
        assert all(since < time <= taken(night).value for time in times - seen_times), night
        assert all(before < index <= snapshot.meta.index for index in indexes - seen_indexes - {0}), night
        seen_times, seen_indexes = seen_times | times, seen_indexes | indexes
        since, before = taken(night).value, snapshot.meta.index


def test_only_the_restore_brings_objects_back(nights):
    gone, present = set(), set()
    for night, snapshot in nights.items():
        keys = {(table, key) for table in snapshot.tables.index for key in snapshot.records(table)}
        assert bool(keys & gone) == (night == 22), night
        gone, present = (gone | present) - keys, keys


def test_the_timeline_has_each_write_between_its_backups(nights):
    events = snapkit.timeline(*nights.values())
    for first, second in pairwise(nights):
        between = events[(events.Index > nights[first].meta.index) & (events.Index <= nights[second].meta.index)]
        assert (between.TimeEarliest >= taken(first)).all()
        assert (between.TimeLatest <= taken(second)).all()
    restores = events[events.Action == "restored"]
    assert list(zip(restores.TimeEarliest, restores.TimeLatest, strict=True)) == [(taken(21), taken(22))]


def test_triage_finds_the_intrusion_in_its_night(nights):
    for snapshots in ((nights[16], nights[17]), nights.values()):
        errors = snapkit.triage(*snapshots).findings.query("Severity == 'error'")
        assert list(errors.Place) == ["jobs/default/metrics-agent", "acl_policies/anonymous"]
        assert all("2026-11-16 17:47" in what for what in errors.What)


def test_why_blames_the_purge_that_the_restore_undid(nights):
    changes = snapkit.why("payments/payments", nights[20], nights[21]).to_frame()
    purge = changes[changes.Action == "purged"]
    assert [taken(20) < time < taken(21) for time in purge.TimeLatest] == [True]


def test_the_check_has_only_the_intended_problems(folder):
    check = snapkit.check_backups(snapkit.Catalog(folder), now=taken(30), max_age=pd.Timedelta(hours=26))
    assert sorted(check.to_frame().Kind) == ["damaged", "damaged", "missing", "too-old"]


def test_an_outdated_month_is_replaced_and_other_files_are_kept(folder, tmp_path):
    month = shutil.copytree(folder, tmp_path / "sample-month")
    with snapkit.open(path_of("v2.0.5/monday")) as sample:
        for night in (1, 29):  # as earlier releases wrote them
            meta = {**sample.archive.meta, "ID": f"2-96-{taken(night).value // 10**6}"}
            write(month / f"2026-11-{night:02d}.snap", meta, sample.chunks(), overwrite=True)
        other_servers = meta | {"ID": f"2-96-{taken(2).value // 10**6}", "Configuration": {"Servers": []}}
        write(month / "2026-11-02.snap", other_servers, sample.chunks(), overwrite=True)
    (month / "2026-11-29.snap").write_bytes((month / "2026-11-29.snap").read_bytes()[:20_000])
    shutil.copyfile(path_of("v2.0.5/tuesday"), month / "2026-11-03.snap")
    (month / "2026-11-04.snap").write_text("my notes")
    (month / "2026-11-13.snap").touch()
    own = {name: (month / name).read_bytes() for name in (f"2026-11-{night:02d}.snap" for night in (2, 3, 4, 13))}
    current = (month / "2026-11-05.snap").stat()

    write_month(month)

    generated = {path.name: path.read_bytes() for path in folder.iterdir()}
    assert {path.name: path.read_bytes() for path in month.iterdir()} == generated | own
    assert (month / "2026-11-05.snap").stat().st_ino == current.st_ino
