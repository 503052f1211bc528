"""The nightly check names the jobs that would not start again, and keeps its exit status."""

from __future__ import annotations

import shutil

import pytest

import snapkit
from snapkit.investigate.fleet import jobs_at_risk
from snapkit.investigate.fleet.catalog import Catalog
from tests.conftest import path_of

GAUGE = b'snapkit_fleet_jobs_would_not_start_again{cluster="prod"} '


@pytest.fixture
def check(tmp_path):
    folder = tmp_path / "prod"
    folder.mkdir()

    def after_adding(*days):
        for day in days:
            shutil.copy(path_of(f"outage/{day}"), folder)
        with snapkit.open(path_of("outage/friday")) as last:
            return snapkit.check_backups(Catalog(folder, store=tmp_path / "store"), now=last.meta.created)

    return after_adding


def unreadable(_location):
    raise snapkit.SnapshotError("The connection was reset.")


def test_the_gauge_follows_the_newest_good_backup(check):
    calm = check("monday")
    assert GAUGE + b"0.0" in calm.to_prometheus()
    assert not any("start again" in note for note in calm.notes)
    result = check("tuesday")
    assert GAUGE + b"1.0" in result.to_prometheus()
    assert result.to_json()["would_not_start_again"] == {"prod": ["default/checkout"]}
    assert any("would not start again: default/checkout" in note for note in result.notes)
    assert result.status == 0


def test_the_store_has_the_answer_until_its_cache_is_lost(check, tmp_path, monkeypatch):
    expected = check("tuesday").would_not_start_again
    with monkeypatch.context() as patch:
        patch.setattr(jobs_at_risk, "_read", unreadable)
        assert check().would_not_start_again == expected
        (tmp_path / "store" / jobs_at_risk.CACHE).write_text("[")
        unknown = check()
    assert GAUGE not in unknown.to_prometheus()
    assert any("connection was reset" in note for note in unknown.notes)
    assert unknown.status == 0
    assert check().would_not_start_again == expected
