"""What happened gives one answer, however it is opened, and the viewer orders backups as the commands do."""

from __future__ import annotations

import json
import shutil
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.investigate.nearby_backups import enter_nearby_backups
from tests.cli import run
from tests.conftest import path_of
from tests.support import forge
from tests.support.nights import night, write_night

pytest.importorskip("anywidget")

from snapkit.jupyter.changes_browser import ChangesBrowser
from snapkit.jupyter.viewer import show, write_notebook

from . import controls
from .widget_texts import texts

DAYS = [f"week/{day}.snap" for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]
OTHER_CLUSTER = "22222222-2222-4222-8222-222222222222"
#: The name of a file that can't belong to the series -> its content, and the reason on screen.
STRANGERS = {
    "cut.snap": (lambda: path_of("nightly/intrusion/thursday").read_bytes()[:2_000], "It is damaged"),
    "empty.snap": (bytes, "It is damaged"),
    "record.snap": (lambda: forge.archive(forge.state(forge.record(1, {"ID": 5}))), "It is damaged"),
    "sealed.snap.age": (lambda: b"age-encryption.org/v1\n-> X25519 bm9ib2R5\n", "encrypted with age"),
    "other.snap": (lambda: night(500, cluster=OTHER_CLUSTER), "It is from another cluster"),  # the newest of all
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("week").mkdir()


@pytest.fixture
def week() -> None:
    for name in DAYS:
        shutil.copyfile(path_of(f"nightly/intrusion/{Path(name).stem}"), name)


def write_nights(*contents: bytes) -> list[str]:
    """Write backups under names that sort the other way, and return these."""
    return [str(write_night(Path(f"week/{99 - number}.snap"), data)) for number, data in enumerate(contents)]


def examined(browser: Any) -> list[str]:
    return [snapshot.meta.source for snapshot in browser.comparison.snapshots]


def screen(widget: Any) -> str:
    return " ".join(texts(widget))


def from_the_button(name: str) -> ChangesBrowser:
    explorer = show(name)
    made = []
    create = explorer._what_happened
    explorer._what_happened = lambda: made.append(create()) or made[0]
    controls.buttons(explorer.widget)["What happened"].click()
    assert explorer.object.children == (made[0].widget,)
    return made[0]


def choose(browser: ChangesBrowser, position: int) -> None:
    browser.grid._receive(None, {"ask": "choose", "version": browser.grid._version, "place": position}, None)


@pytest.mark.usefixtures("week")
@pytest.mark.parametrize("strangers", [{}, STRANGERS], ids=["intact", "with strangers"])
def test_every_way_gives_the_answer_of_the_library(strangers: dict[str, Any]) -> None:
    with snapkit.Backups("week") as backups:
        expected = [finding.named_title for finding in backups.triage().finding_list]
    assert "Job metrics-agent looks like a cryptominer" in expected
    for name, (content, _) in strangers.items():
        Path("week", name).write_bytes(content())
    everything = [str(path) for path in Path("week").iterdir()]
    screens = set()
    for names in ([], [DAYS[-1]], everything, ["week"]):
        browser = show(*names, view="first") if names else from_the_button(DAYS[1])
        assert (examined(browser), list(browser.grid.frame["What"])) == (DAYS, expected)
        assert browser.has_case
        screens.add(browser._header.value)
    [header] = screens
    assert ("Triage: incomplete" in header) == bool(strangers)
    assert browser.comparison.backups.skipped.keys() == {f"week/{name}" for name in strangers}
    for name, (_, reason) in strangers.items():
        assert any(f"week/{name}" in note and reason in note for note in header.split("<p"))


@pytest.mark.usefixtures("week")
def test_several_files_stand_for_their_period() -> None:
    Path("week/sealed.snap.age").write_bytes(STRANGERS["sealed.snap.age"][0]())
    browser = show(DAYS[3], DAYS[1], view="first")
    assert examined(browser) == DAYS[1:4]
    assert "Skipped week/sealed.snap.age." in screen(browser.widget)


def test_a_file_chooses_its_cluster_and_a_damaged_one_the_largest() -> None:
    *ours, other, cut = write_nights(night(1), night(2), night(3, cluster=OTHER_CLUSTER), night(4)[:600])
    assert examined(show(other, view="first")) == [other]
    assert examined(show(cut, view="first")) == ours


def test_a_quiet_week_beside_a_damaged_file_is_incomplete_too() -> None:
    write_nights(night(1), night(2), night(3)[:600])
    browser = show("week", view="first")
    assert browser.view.value == "actions"
    assert "Triage: incomplete" in browser._header.value
    assert "Skipped week" in json.loads(Path(controls.run(write_notebook())).read_text())["cells"][0]["source"]
    assert browser.case.path.match("case-week-*.jsonl")


@pytest.mark.runs("always")
def test_without_a_readable_backup_the_error_has_the_reasons() -> None:
    with pytest.raises(snapkit.SnapshotError, match="no backup that can be read"):
        show("week", view="first")
    write_nights(night(1)[:600])
    with pytest.raises(snapkit.SnapshotError, match=r"Skipped week/99\.snap\. It is damaged"):
        show("week", view="first")


def test_no_backup_is_too_many() -> None:
    files = write_nights(*map(night, range(1, 36)))
    assert examined(from_the_button(files[-1])) == files


def test_a_backup_from_the_future_has_its_place_in_the_commands() -> None:
    files = write_nights(night(1), night(2, taken=datetime.now(UTC) + timedelta(days=400)), night(3))
    assert f"from {files[0]} to {files[-1]}" in run("diff", "week", "--json").err
    assert examined(show("week", view="first")) == examined(show(*files[::-1], view="actions")) == files
    explorer = show(files[2])
    assert [str(path) for _, path in explorer.compare_list.options if path] == files[:2]
    assert explorer._compare(Path(files[1])).changes.b.source == files[2]
    assert not snapkit.browse(snapkit.compare(files[1], files[2])).comparison.is_backwards
    assert snapkit.browse(snapkit.compare(files[2], files[1])).comparison.is_backwards


def test_a_restore_in_the_middle_hides_no_finding() -> None:
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": "xmrig", "args": ["-o", "stratum+tcp://x:3333"]},
    }
    mining = night(3, TaskGroups=[{"Name": "main", "Count": 1, "Tasks": [task]}])
    first, second, lost, new = write_nights(night(1), night(2), mining, night(4, index=250, servers="b"))
    browser = show("week", view="first")
    assert examined(browser) == [first, second, new]
    assert f"{lost} is left out" in browser._header.value
    choose(browser, list(browser.grid.frame["What"].str.contains("left-out backup")).index(True))
    assert all(button.disabled for button in browser.object_buttons), "their indexes mean other writes here"
    assert [snapshot.source for snapshot in browser.mark().snapshots] == [lost]
    assert show(new, lost, view="actions").changes.b.source == new
    assert examined(show(first, lost, view="first")) == [first, second, lost]


def test_why_ends_with_its_snapshot_although_the_clock_was_set_back() -> None:
    files = write_nights(night(1), night(3), night(2, index=400))
    with ExitStack() as stack:
        series = enter_nearby_backups(stack, [files[1]], only_earlier=True).series
        assert [snapshot.meta.source for snapshot in series] == files[:2]


@pytest.mark.parametrize(("position", "earlier"), [(2, [0, 1, 2]), (3, [0, 1, 3])])
def test_why_reads_the_history_of_its_snapshot(
    position: int, earlier: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    files = write_nights(night(1), night(2), night(3), night(4, index=250, servers="b"), night(5, servers="b"))
    Path("week/empty.snap").touch()
    asked = []

    def why(job: Any, series: Any, **options: Any) -> Any:
        asked.extend(snapshot.meta.source for snapshot in series)
        return snapkit.why(job, series, **options)

    monkeypatch.setattr("snapkit.jupyter.snapshot_browser_rows.why", why)
    explorer = snapkit.browse(files[position], at="jobs/default/web")
    explorer._receive(None, {"ask": "why"}, None)
    assert asked == [files[each] for each in earlier]
    assert "Skipped week/empty.snap." in explorer.explanation.value
