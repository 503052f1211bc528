"""`browse()`: its browser for each kind of object, its errors, and what a stored notebook shows."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import snapkit
from snapkit.errors import SnapshotError
from snapkit.jupyter.base_browser import Browser, TableBrowser
from snapkit.jupyter.changes_browser import ChangesBrowser
from snapkit.jupyter.snapshot_browser import SnapshotBrowser
from snapkit.jupyter.timeline_browser import TimelineBrowser
from snapkit.jupyter.verify_browser import ReportBrowser

from ..conftest import path_of

pytest.importorskip("ipywidgets")

TUESDAY, WEDNESDAY = path_of("v2.0.5/tuesday"), path_of("v2.0.5/wednesday")


@pytest.fixture(scope="module")
def week() -> Iterator[tuple[snapkit.Snapshot, snapkit.Snapshot]]:
    with snapkit.open(TUESDAY, key="k") as tuesday, snapkit.open(WEDNESDAY, key="k") as wednesday:
        yield tuesday, wednesday


def test_each_kind_of_object_has_its_browser(week: tuple[snapkit.Snapshot, snapkit.Snapshot]) -> None:
    tuesday, wednesday = week
    assert isinstance(snapkit.browse(tuesday), SnapshotBrowser)
    assert isinstance(snapkit.browse(TUESDAY), SnapshotBrowser)
    assert isinstance(snapkit.browse(str(TUESDAY)), SnapshotBrowser)
    assert isinstance(snapkit.browse(snapkit.compare(tuesday, wednesday)), ChangesBrowser)
    assert isinstance(snapkit.browse(snapkit.verify(TUESDAY)), ReportBrowser)
    events = snapkit.timeline(tuesday, wednesday)
    assert isinstance(snapkit.browse(events), TimelineBrowser)
    assert isinstance(snapkit.browse(events[events["Kind"] == "job.submitted"]), TimelineBrowser)
    table = snapkit.browse(tuesday.jobs[["Type", "Status"]])
    assert isinstance(table, TableBrowser)
    assert "nightly-report" in table.to_html()
    several = snapkit.browse([tuesday, WEDNESDAY])
    assert isinstance(several, TimelineBrowser)
    pd.testing.assert_frame_equal(several.shown, TimelineBrowser(events).shown)


def test_a_client_shows_the_current_state() -> None:
    pytest.importorskip("starlette")
    with snapkit.serve(WEDNESDAY) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        assert isinstance(snapkit.browse(client), SnapshotBrowser)


def test_a_comparison_with_a_cluster_can_be_repeated() -> None:
    pytest.importorskip("starlette")
    with snapkit.serve(WEDNESDAY) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        since = snapkit.browse(TUESDAY, client)
        back = snapkit.browse(client, str(TUESDAY))
        assert isinstance(since, ChangesBrowser)
        assert isinstance(back, ChangesBrowser)
        there = set(since.changes.objects["Key"])
        assert ("default", "metrics-agent") in there
        assert set(back.changes.objects["Key"]) == there
        assert cluster.address in since.to_html()
        assert set(since.changes.objects["Change"]) == {"added", "changed"}
        assert set(back.changes.objects["Change"]) == {"removed", "changed"}
        client.restore(TUESDAY)
        since.again_button.click()
        assert ("default", "metrics-agent") not in set(since.changes.objects["Key"])
        since.view.value = "objects"
        assert len(since.grid.frame) == len(since.changes.objects)
        assert since.changes.headline in since.widget.children[0].value
        shown = since.changes
    since.again_button.click()  # The archive has been deleted.
    assert cluster.address in since.message.value
    assert since.changes is shown
    assert not since.again_button.disabled


def test_a_comparison_of_two_archives_can_not_be_repeated(week: tuple[snapkit.Snapshot, snapkit.Snapshot]) -> None:
    tuesday, _ = week
    browser = snapkit.browse(tuesday, WEDNESDAY)
    assert isinstance(browser, ChangesBrowser)
    assert browser.changes.headline == snapkit.compare(tuesday, WEDNESDAY).headline
    assert browser.again_button not in browser.widget.children[1].children
    assert browser.view.value == "actions"
    revealed = snapkit.browse(TUESDAY, WEDNESDAY, reveal=True)
    assert isinstance(revealed, ChangesBrowser)
    assert revealed.changes.revealed
    with pytest.raises(SnapshotError, match=r"compare the type int.*two snapshots, paths or clients"):
        snapkit.browse(tuesday, 42)


@pytest.mark.parametrize(
    ("x", "words"),
    [
        (42, r"does not support the type int. It takes a snapshot"),
        (None, r"does not support the type NoneType"),
        ([], r"the list is empty"),
        ([1, 2], r"type int is not a readable source"),
        (Path("there-is-no-such.snap"), r"there-is-no-such\.snap"),
    ],
)
def test_unsupported_objects_are_explained_in_one_error(x: Any, words: str) -> None:
    with pytest.raises(SnapshotError, match=words):
        snapkit.browse(x)


def test_secrets_of_changes_must_be_revealed_by_compare() -> None:
    with pytest.raises(SnapshotError, match=r"compare\(…, reveal=True\)"):
        snapkit.browse(snapkit.compare(TUESDAY, WEDNESDAY), reveal=True)
    snapkit.browse(snapkit.compare(TUESDAY, WEDNESDAY, reveal=True), reveal=True)


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("package", ["ipywidgets", "anywidget"])
def test_a_missing_package_is_named_with_its_install_command(package: str) -> None:
    code = (
        f"import sys; sys.modules[{package!r}] = None\n"
        f"import snapkit\nsnapkit.browse(snapkit.compare({str(TUESDAY)!r}, {str(WEDNESDAY)!r}))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    assert "`pip install ipywidgets anywidget`" in done.stderr


def test_importing_snapkit_does_not_import_jupyter_or_pandas() -> None:
    code = "import sys, snapkit; print([n for n in ('pandas', 'ipywidgets', 'IPython') if n in sys.modules])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60, check=True)
    assert done.stdout.strip() == "[]"


def test_the_stored_html_is_short_and_always_the_same() -> None:
    def made() -> list[Browser]:
        with snapkit.open(TUESDAY, key="k") as tuesday, snapkit.open(WEDNESDAY, key="k") as wednesday:
            return [
                snapkit.browse(snapkit.compare(tuesday, wednesday)),
                snapkit.browse([tuesday, wednesday]),
                snapkit.browse(snapkit.verify(WEDNESDAY)),
            ]

    for one, other in zip(made(), made(), strict=True):
        assert one.to_html() == other.to_html()
        assert repr(one) == repr(other)
        assert len(one.to_html()) < 17_000
        assert "<script" not in one.to_html()
        assert "<svg" not in one.to_html(), "a code host takes it away"


def test_a_notebook_shows_errors_without_a_traceback() -> None:
    with pytest.raises(SnapshotError) as caught:
        snapkit.browse("nope.snap")
    (line,) = caught.value._render_traceback_()
    assert line.startswith("SourceError: nope.snap: ")


def test_a_notebook_without_ipython_gets_the_static_version():
    assert "payments" in snapkit.browse(TUESDAY)._repr_html_()
