"""Library calls report their phases to the progress indicator, or to the caller's callback."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Iterator

import pytest

import snapkit
from snapkit._internal import progress
from snapkit._internal.progress import Indicator, Phase, Status, paused, phase, title_of, with_progress
from tests.conftest import path_of

MONDAY, TUESDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/tuesday")


class Phases(list[Phase]):
    """A stack of phases that remembers all that it ever held."""

    def __init__(self) -> None:
        self.seen: list[Phase] = []

    def append(self, item: Phase) -> None:
        self.seen.append(item)
        super().append(item)


class Recorder(Indicator):
    def __init__(self) -> None:
        self.drawn: queue.Queue[Status | None] = queue.Queue()
        super().__init__(self.drawn.put, lambda: True, time.monotonic())
        self.phases = self.history = Phases()

    def titles(self) -> list[str]:
        return [each.title for each in self.history.seen]


@pytest.fixture
def indicator(monkeypatch: pytest.MonkeyPatch) -> Iterator[Recorder]:
    monkeypatch.setattr(progress, "DELAY", 0)
    monkeypatch.setattr(progress, "INTERVAL", 0.01)
    indicator = Recorder()
    indicator.start()
    yield indicator
    indicator.stop()


def test_calls_name_their_phases_and_report_bytes(indicator: Recorder) -> None:
    snapkit.compare(MONDAY, TUESDAY)
    assert indicator.titles()[:3] == [
        "Comparing monday.snap, tuesday.snap",
        "Reading monday.snap",
        "Reading tuesday.snap",
    ]
    assert indicator.history.seen[1].count == (MONDAY.stat().st_size, MONDAY.stat().st_size)
    assert not indicator.phases


def test_a_callback_replaces_the_indicator(indicator: Recorder) -> None:
    updates = []
    snapkit.open(MONDAY, progress=lambda done, total: updates.append((done, total))).close()
    assert updates[-1] == (MONDAY.stat().st_size, MONDAY.stat().st_size)
    assert indicator.titles() == []


def test_a_phase_ends_with_an_error(indicator: Recorder) -> None:
    with pytest.raises(snapkit.SnapshotError):
        snapkit.open(b"no archive")
    assert indicator.titles() == ["Reading"]
    assert not indicator.phases


def test_phases_of_other_threads_are_ignored(indicator: Recorder) -> None:
    thread = threading.Thread(target=lambda: snapkit.open(MONDAY).close())
    thread.start()
    thread.join()
    assert indicator.titles() == []


@pytest.mark.parametrize(
    ("count", "fraction", "prefix"),
    [
        ((30, 40), 0.75, "75%, "),
        ((9999, 10000), 0.99, "99%, "),
        ((40, 40), None, ""),
        ((1234, None), None, "1,234 bytes, "),
    ],
)
def test_there_is_a_bar_only_while_known_work_is_left(indicator: Recorder, count, fraction, prefix: str) -> None:
    with phase("Reading") as update:
        update(*count)
        status = indicator.status()
    assert status.fraction == fraction
    assert status.counters.rstrip("0123456789 s") == prefix.rstrip()


def test_the_title_is_the_innermost_and_the_bar_the_outermost(indicator: Recorder) -> None:
    with phase("Exporting") as outer, phase("Decoding jobs") as inner:
        outer(1, 4)
        inner(1, 2)
        assert indicator.status()[:2] == ("Decoding jobs", 0.25)


def test_the_indicator_draws_without_updates_and_is_erased_in_a_pause(indicator: Recorder) -> None:
    assert indicator.drawn.get(timeout=60).title == "Working"
    with paused():
        time.sleep(0.05)
        drawn = [indicator.drawn.get() for _ in range(indicator.drawn.qsize())]
    assert drawn[-1] is None
    assert indicator.drawn.get(timeout=60).title == "Working"


def test_a_title_has_no_credentials() -> None:
    assert title_of("Reading", "s3://user:word@bucket/key?sig=a/secret", b"bytes") == "Reading key"
    assert title_of("Reading", "https://user:word@host") == "Reading host"


def test_without_an_indicator_a_decorated_function_is_unchanged() -> None:
    @with_progress("Testing")
    def work(progress=None):
        """Test."""
        return progress

    assert (work.__name__, work.__doc__) == ("work", "Test.")
    assert work() is None
