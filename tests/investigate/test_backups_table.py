"""`Backups.table()` has the rows of one table in all backups."""

from datetime import timedelta

import pandas as pd
import pytest

import snapkit
from snapkit.errors import NotInSnapshotError, RecordError
from snapkit.snapshot.series_arguments import SeriesWarning
from tests._internal.raftlog.disks import unpacked
from tests.conftest import ROOT
from tests.support.nights import night, write_night


@pytest.fixture(scope="module")
def week():
    with snapkit.Backups(ROOT / "data/nightly/intrusion") as backups:
        yield backups


@pytest.mark.parametrize("table", ["jobs", "acl_tokens", "tasks", "alloc_resources", "scheduler_config", "csi_plugins"])
def test_each_backup_has_its_own_rows_with_their_dtypes(week, table):
    rows = week.table(table)
    assert list(rows.columns[:2]) == ["Created", "File"]
    assert rows.index.equals(pd.RangeIndex(sum(len(day.table(table)) for day in week)))
    assert rows.Created.is_monotonic_increasing
    for file, day in zip(week.files.index, week, strict=True):
        own = rows[rows.File == file].reset_index(drop=True)
        expected = day.table(table)
        assert (own.Created == day.meta.created).all()
        expected = expected.reset_index(drop=not any(expected.index.names))
        pd.testing.assert_frame_equal(own.iloc[:, 2:], expected, check_dtype=len(expected) > 0)


def test_no_backup_keeps_its_table(week):
    week.table("evals")
    assert not any("evals" in day._frames for day in week)


def test_two_results_merge_without_keys(week):
    types = week.table("jobs", ["Type"]).rename(columns={"ID": "JobID"})
    held = week.table("alloc_resources")
    merged = held.merge(types)
    assert (len(merged), merged.Type.isna().sum()) == (len(held), 0)


def test_a_masked_column_that_some_backups_lack_compares_as_its_values(tmp_path):
    for number, meta in enumerate([None, {"team": "payments-team"}, {"team": "search-team"}, None], start=1):
        write_night(tmp_path / f"{number}.snap", night(number, Meta=meta))
    with snapkit.Backups(tmp_path) as backups:
        rows = backups.table("jobs", ["Meta.team"]).query("ID == 'web'")
        shown = backups.table("jobs", ["Meta.team"], metadata=True).query("ID == 'web'")
    assert list(rows["Meta.team"] == "search-team") == [False, False, True, False]
    assert list(rows.Created.diff().dropna()) == [timedelta(days=1)] * 3
    assert "search-team" not in rows.to_csv()
    assert list(shown["Meta.team"].fillna("")) == ["", "payments-team", "search-team", ""]


def test_a_backup_that_a_restore_discarded_has_no_rows(tmp_path):
    with pytest.warns(SeriesWarning, match="night-4.snap is left out"):
        backups = snapkit.Backups(unpacked("restore-in-the-middle", tmp_path) / "new/backups")
    with backups:
        assert [file[-6] for file in backups.table("jobs").File.unique()] == list("123567")


def test_errors_name_the_column_or_the_file(week, monkeypatch):
    with pytest.raises(NotInSnapshotError, match="no column 'Typ'"):
        week.table("jobs", ["Typ"])

    def fail(*_, **__):
        raise RecordError("A value has the wrong type.")

    monkeypatch.setattr(week[2], "table", fail)
    with pytest.raises(RecordError, match=r"wednesday\.snap: A value"):
        week.table("jobs")
