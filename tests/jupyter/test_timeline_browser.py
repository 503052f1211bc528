"""The timeline browser: the visible range, the marks in the picture, and the selected event."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import snapkit
from snapkit._internal.display.dataframe import STR
from snapkit.jupyter.timeline_browser import COLUMNS, MAX_SYMBOLS, STEPS, TimelineBrowser, is_timeline
from tests.conftest import path_of

pytest.importorskip("anywidget")

START = pd.Timestamp("2026-11-23T22:00:00Z")


def events(*rows: tuple[float | None, float | None, float | None, str]) -> pd.DataFrame:
    """Build events from times in seconds after START: Time, TimeEarliest, TimeLatest, Kind."""
    times = [
        pd.DatetimeIndex([pd.NaT if (s := row[i]) is None else START + pd.Timedelta(s, "s") for row in rows], tz="UTC")
        for i in (0, 1, 2)
    ]
    frame = pd.DataFrame(dict(zip(COLUMNS[:3], times, strict=True))).astype("datetime64[ns, UTC]")
    frame["Kind"] = pd.array([row[3] for row in rows], dtype=STR)
    frame["Table"] = pd.array(["jobs"] * len(rows), dtype=STR)
    frame["Key"] = pd.Series([("default", str(i)) for i in range(len(rows))], dtype="object")
    for name in ("Namespace", "Job", "Node"):
        frame[name] = pd.array([None] * len(rows), dtype=STR)
    frame["Message"] = pd.array([f"Event {i} <b>" for i in range(len(rows))], dtype=STR)
    frame["Index"] = pd.array(range(1, len(rows) + 1), dtype="UInt64")
    return frame


def known(second: float, kind: str = "job.submitted") -> tuple[float, float, float, str]:
    return second, second, second, kind


SOME = events(known(0), (None, 5, 10, "acl_policy.changed"), known(20), known(86_400, "acl_token.expires"))


def told(browser: TimelineBrowser) -> dict[str, Any]:
    """Return the last message to the picture."""
    sent: list[dict[str, Any]] = []
    browser.picture.send = sent.append
    browser._receive(None, {"ask": "view"}, None)
    return sent[-1]


def test_a_future_expiration_is_outside_the_first_view() -> None:
    browser = TimelineBrowser(SOME)
    for _ in range(2):
        assert len(browser.shown) == 3
        assert (told(browser)["count"], told(browser)["total"]) == (3, 4)
        browser.zoom()
    browser.zoom(last="2026-11-25")
    assert len(browser.shown) == 4


def test_zooming_filters_the_table_and_includes_uncertain_events() -> None:
    browser = TimelineBrowser(SOME)
    browser.zoom("2026-11-23T22:00:09", "2026-11-23T22:00:30Z")
    assert browser.shown["Message"].tolist() == ["Event 1 <b>", "Event 2 <b>"]
    table = browser.grid.frame.iloc[browser.grid.positions]
    assert table["Message"].tolist() == browser.shown["Message"].tolist()
    assert table["When (UTC)"].tolist() == [
        "2026-11-23 22:00:05 to 22:00:10",
        "2026-11-23 22:00:20.000",
    ]
    browser._receive(None, {"ask": "zoom", "from": START.value / 1e6 + 11_000, "to": START.value / 1e6 + 19_000}, None)
    assert len(browser.shown) == 0
    browser.grid.filter = "submitted"
    browser.zoom()
    assert browser.grid.filter == "submitted", "what was typed stays"


def test_the_view_stays_within_the_range_of_events() -> None:
    browser = TimelineBrowser(SOME)
    browser.zoom("1970-01-01", "2200-01-01")
    assert browser.shown["Kind"].iloc[-1] == "acl_token.expires"
    assert browser.view[1] - browser.view[0] < pd.Timedelta("26h")
    browser.zoom("2026-11-23T22:00:05", "2026-11-23T22:00:05")
    first, last = browser.view
    assert last - first == pd.Timedelta("1ms")
    for nonsense in ({"ask": "zoom", "from": "a", "to": 1}, {"ask": "choose", "position": 99}, {"ask": "x"}, {}):
        browser._receive(None, nonsense, None)
    assert browser.grid.selected is None


def test_marks_distinguish_exact_times_from_windows() -> None:
    marks = told(TimelineBrowser(SOME))["symbols"]
    start = START.value / 1e6
    names = ("lane", "known", "first", "last", "count", "position", "text")
    assert [tuple(mark[name] for name in names) for mark in marks] == [
        ("job", True, start, start, 1, 0, "Event 0 <b>"),
        ("acl_policy", False, start + 5_000, start + 10_000, 1, 1, "Event 1 <b>"),
        ("job", True, start + 20_000, start + 20_000, 1, 2, "Event 2 <b>"),
    ]


def test_selecting_a_mark_selects_its_row_and_vice_versa() -> None:
    browser = TimelineBrowser(SOME)
    browser._receive(None, {"ask": "choose", "position": 1}, None)
    assert browser.grid.selected == 1
    chosen = told(browser)["chosen"]
    assert chosen["last"] - chosen["first"] == 5_000
    words = " ".join(re.sub("<[^>]*>", " ", browser.detail.value).split())
    assert words.startswith("Event 1 &lt;b&gt; sometime between 2026-11-23 22:00:05 UTC and 2026-11-23 22:00:10 UTC")
    assert words.endswith("Table jobs Key default/1 Index 2")
    browser.zoom("2026-11-23T22:00:15", "2026-11-23T22:00:30")
    assert browser.grid.selected == 1
    assert list(browser.grid.positions) == [2], "it is not in view"
    assert browser.grid.on_select is not None
    browser.grid.on_select(2)
    assert browser.grid.selected == 2
    assert "sometime" not in browser.detail.value


def test_events_can_be_filtered_by_kind() -> None:
    browser = TimelineBrowser(SOME)
    assert [name for name, _ in browser.kind.options] == ["all (4)", "job (2)", "acl_policy (1)", "acl_token (1)"]
    browser.kind.value = "acl_token"
    assert browser.shown["Kind"].tolist() == ["acl_token.expires"], "and if there is nothing else, that is in view"
    assert told(browser)["lanes"] == [["acl_token", 1]]
    browser.kind.value = ""
    assert len(told(browser)["lanes"]) == 2, "only kinds in view have a line"


SECONDS = st.one_of(st.none(), st.floats(0, 1e6))
ROWS = st.lists(
    st.one_of(
        st.floats(0, 1e6).map(known),
        st.tuples(st.none(), SECONDS, SECONDS, st.sampled_from(["acl_policy.changed", "job.submitted"])),
    ),
    max_size=30,
)


@settings(max_examples=25)
@given(ROWS, st.floats(0, 1e6), st.floats(0, 1e6))
def test_the_marks_count_each_visible_event_once(rows: list[Any], one: float, other: float) -> None:
    browser = TimelineBrowser(events(*rows))
    for zoom in (False, True):
        if zoom:
            browser.zoom(START + pd.Timedelta(min(one, other), "s"), START + pd.Timedelta(max(one, other), "s"))
        text = told(browser)
        assert sum(mark["count"] for mark in text["symbols"]) == text["count"] == len(browser.shown)
        assert sum(count for _, count in text["lanes"]) == text["count"]
        assert {mark["position"] for mark in text["symbols"]} <= set(browser.shown.index)
    assert f"{len(browser.shown):,} of {len(rows):,} events" in browser.to_html()


def test_many_events_are_combined_into_few_marks() -> None:
    rng = np.random.default_rng(0)
    many = events(*(known(float(second)) for second in rng.uniform(0, 1e6, 20_000)))
    browser = TimelineBrowser(many)
    text = told(browser)
    assert sum(mark["count"] for mark in text["symbols"]) == 20_000
    assert len(text["symbols"]) <= STEPS + 1 < MAX_SYMBOLS
    assert len(browser.to_html()) < 15_000


@pytest.mark.parametrize("ends", [("1970", "2026"), ("1677-09-22", "2262-04-11"), (pd.Timestamp.min, pd.Timestamp.max)])
def test_the_earliest_and_latest_possible_times_work(ends: tuple[Any, Any]) -> None:
    moments = pd.DatetimeIndex(ends, tz="UTC").as_unit("ns")
    found = events(known(0), known(0))
    for name in COLUMNS[:3]:
        found[name] = moments
    browser = TimelineBrowser(found)
    [first, last] = told(browser)["symbols"]
    assert [first["first"], last["first"]] == pytest.approx([moment.timestamp() * 1000 for moment in moments])
    assert browser.view[0] < moments[0]
    assert moments[1] < browser.view[1]


def static_picture(browser: TimelineBrowser) -> str:
    """Return the SVG in the static version."""
    [coded] = re.findall(r"base64,([^\"]+)", browser.to_html())
    return b64decode(coded).decode("ascii")


def test_a_real_week_is_shown() -> None:
    week = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday")]
    found = snapkit.timeline(*week)
    assert is_timeline(found)
    assert not is_timeline(found.drop(columns="Kind"))
    browser = TimelineBrowser(found)
    assert repr(browser) == f"<TimelineBrowser of {len(found)} events>"
    assert "acl_policy" in static_picture(browser)
    browser.filter("metrics-agent")
    assert "acl_policy" not in static_picture(browser), "a saved notebook shows what was filtered"
    browser.filter("")
    assert [name for _, name in told(browser)["snapshots"]] == ["monday.snap", "tuesday.snap", "wednesday.snap"]
    taken = found.loc[found["Kind"] == "snapshot.taken", "Time"]
    assert browser.view[0] < taken.min()
    assert browser.view[1] - browser.view[0] < 1.1 * (taken.max() - taken.min()), "it spans the snapshots"
    browser.kind.value = "acl_policy"
    assert set(browser.shown["Kind"]) == {"acl_policy.changed"}
    browser.zoom()
    assert set(browser.shown["Kind"]) == {"acl_policy.created", "acl_policy.changed"}


def test_all_events_stay_in_view_when_a_list_or_the_filter_changes() -> None:
    browser = TimelineBrowser(snapkit.timeline(path_of("v2.0.5/monday"), path_of("v2.0.5/tuesday")))
    browser._receive(None, {"ask": "reset", "all": True}, None)
    everything = browser.view
    browser.kind.value = "acl_policy"
    assert "acl_policy.created" in set(browser.shown["Kind"]), "before the first snapshot"
    browser.filter("there is no such event")
    browser.filter("")
    browser.kind.value = ""
    assert browser.view == everything
    browser._receive(None, {"ask": "reset", "all": False}, None)
    assert browser.view[0] > everything[0], "only from the first snapshot to the last"


def test_filters_also_change_the_picture() -> None:
    browser = TimelineBrowser(snapkit.timeline(path_of("v2.0.5/tuesday"), path_of("v2.0.5/wednesday")))
    browser.job.value = "metrics-agent"
    assert set(browser.shown["Job"]) == {"metrics-agent"}
    assert told(browser)["count"] == len(browser.shown) == told(browser)["total"]
    browser.job.value = ""
    names = dict(browser.token.options)
    browser.token.value = names["svc-backup (2)"]
    assert browser.shown["Kind"].tolist() == ["acl_token.created", "job.submitted"]
    browser.token.value = ""
    assert any(name.startswith("client0 (") for name, _ in browser.node.options)
    browser.filter("anonymous")
    assert [lane for lane, _ in told(browser)["lanes"]] == ["acl_policy"]
    browser.filter("Kind ~ (")
    assert browser.grid.error
    assert told(browser)["total"] > 100, "a mistake hides nothing"


def test_a_case_file_gets_the_fields_that_an_event_changed(opened: Callable[[str], snapkit.Snapshot]) -> None:
    snapshots = [opened(f"v2.0.5/{day}") for day in ("wednesday", "tuesday")]
    events = snapkit.timeline(*snapshots)
    browser = TimelineBrowser(events, snapshots)
    [position] = events.index[(events["Kind"] == "acl_policy.changed") & (events["Key"] == ("anonymous",))]
    browser.select(int(position))
    mark = browser.mark()
    assert mark is not None
    assert mark.facts["Rules"].startswith('namespace "default" { policy = "read" } → namespace "*"')
    assert len(mark.snapshots) == 2


def test_a_timeline_without_events_says_so() -> None:
    browser = TimelineBrowser(SOME.head(0))
    assert "0 of 0 events" in browser.to_html()
    assert told(browser)["symbols"] == []
