"""Local processes and a Dask cluster give the same results as a single process, even if workers are killed."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from snapkit import Catalog, SnapshotError
from snapkit._internal.workers import KILLED, run
from tests.conftest import DATA, path_of
from tests.support.ports import closed_address

from .series import damaged, hourly, written
from .work import die_at, failed, square


@pytest.fixture(params=["processes", "dask"])
def workers(request: pytest.FixtureRequest) -> Any:
    return 2 if request.param == "processes" else request.getfixturevalue("dask").scheduler_address


def test_results_are_in_order_even_if_a_worker_is_killed(workers: Any, tmp_path: Path) -> None:
    once = partial(die_at, wanted=3, mark=str(tmp_path / "killed"))
    assert list(run(once, range(8), failed, workers)) == list(range(8))
    assert (tmp_path / "killed").exists()


def test_an_item_that_kills_every_process_fails_alone() -> None:
    assert list(run(partial(die_at, wanted=1), range(4), failed, 2)) == [0, KILLED, 2, 3]


def test_a_catalog_is_the_same_with_any_kind_of_worker(workers: Any, tmp_path: Path) -> None:
    hourly(tmp_path, 4)
    whole = path_of("v2.0.5/friday").read_bytes()
    written(tmp_path, "altered.snap", damaged(whole))
    written(tmp_path, "cut.snap", whole[:9000])
    sources = [str(tmp_path), str(DATA / "v2.0.5")]
    one, other = (Catalog(sources, key="fixed", workers=each) for each in (1, workers))
    pd.testing.assert_frame_equal(one.backups, other.backups)
    pd.testing.assert_frame_equal(one.findings, other.findings)
    query = "SELECT File, ID, record_id, SecretID FROM nodes ORDER BY ALL"
    with pytest.warns(UserWarning, match="2 backups are left out"):
        pd.testing.assert_frame_equal(one.sql(query), other.sql(query))


def test_an_unreachable_dask_cluster_is_explained() -> None:
    with pytest.raises(SnapshotError, match="The Dask cluster does not respond"):
        list(run(square, [1], failed, closed_address("tcp")))
