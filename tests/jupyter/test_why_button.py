"""Why? verifies the earlier backups once, reads them again after a change, and closes them with its widget."""

import os
from pathlib import Path

import pytest

import snapkit
from snapkit.investigate import nearby_backups
from tests.support.nights import night

ipywidgets = pytest.importorskip("ipywidgets")


@pytest.fixture
def read(tmp_path, monkeypatch):
    """Write three backups. The result collects each snapshot that Why? verifies."""
    monkeypatch.chdir(tmp_path)
    Path("week").mkdir()
    for number in (1, 3, 4):
        Path(f"week/{number}.snap").write_bytes(night(number))
    snapshots, original = [], nearby_backups.open_if_intact

    def open_if_intact(stack, backup):
        checked = original(stack, backup)
        snapshots.append(checked.snapshot)
        return checked

    monkeypatch.setattr(nearby_backups, "open_if_intact", open_if_intact)
    return snapshots


@pytest.fixture
def closed(monkeypatch):
    snapshots, original = [], snapkit.Snapshot.close
    monkeypatch.setattr(snapkit.Snapshot, "close", lambda self: snapshots.append(self) or original(self))
    return snapshots


def ask_why(viewer, job="web"):
    viewer.open("jobs", "default", job)
    viewer._receive(None, {"ask": "why"}, None)
    assert viewer.place.why == ("default", job)
    return viewer.explanation.value


def damage_in_place():
    """Keep the size and the time of modification, as `cp -p` would."""
    file = Path("week/3.snap")
    before = file.stat()
    file.write_bytes(file.read_bytes()[:-50] + bytes(50))
    while file.stat().st_ctime_ns == before.st_ctime_ns:  # The clock of a file system has coarse steps.
        file.touch()
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


def add_to_subdirectory():
    Path("week/more").mkdir()
    Path("week/more/2.snap").write_bytes(night(2))


def test_further_questions_verify_no_backup(read):
    viewer = snapkit.browse("week/4.snap")
    first = ask_why(viewer)
    Path("week/notes.ipynb").write_text("{}", encoding="utf-8")
    assert ask_why(viewer, "night-04") != first
    viewer.show("jobs")
    viewer.show("namespaces")
    assert ask_why(viewer) == first
    assert [snapshot.meta.source for snapshot in read] == ["week/1.snap", "week/3.snap"]


@pytest.mark.parametrize(
    "change",
    [
        lambda: Path("week/2.snap").write_bytes(night(2)),
        lambda: Path("week/3.snap").write_bytes(night(2)),
        lambda: Path("week/1.snap").unlink(),
        damage_in_place,
        add_to_subdirectory,
    ],
    ids=["added", "replaced", "removed", "damaged", "below"],
)
def test_the_answer_follows_a_change_of_the_directory(read, closed, change):
    viewer = snapkit.browse("week/4.snap")
    first = ask_why(viewer)
    earlier = list(read)
    change()
    assert first != ask_why(viewer) == ask_why(snapkit.browse("week/4.snap"))
    assert all(snapshot in closed for snapshot in earlier)


def test_closing_the_widget_closes_only_the_earlier_backups(read, closed):
    viewer = snapkit.browse(snapkit.open("week/4.snap"))
    ask_why(viewer)
    assert closed == []
    viewer.widget.close()
    assert closed == read[::-1] != []


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_view_that_a_button_opened_closes_its_backups_too(read, closed, is_replaced):
    changes = snapkit.browse("week/3.snap", "week/4.snap")
    inner = snapkit.browse("week/4.snap")
    changes.answer(lambda: inner)
    ask_why(inner)
    if is_replaced:
        changes.answer(ipywidgets.HTML)
    else:
        changes.widget.close()
    assert read
    assert all(snapshot in closed for snapshot in read)
