"""Charts: identical bytes for identical values, no network access, and labels that don't rely on colour."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from xml.etree import ElementTree as ET

import pandas as pd
import pytest

from snapkit.charts.chart import DARK, INK
from snapkit.errors import SnapshotError, TargetExistsError
from snapkit.jupyter import Chart, bar_chart, growth_chart, timeline_chart

TIMES = pd.DatetimeIndex(["2026-11-23T22:00:00Z", "2026-11-23T22:05:00Z", pd.NaT])
EVENTS = pd.DataFrame(
    {
        "Kind": ["job.submitted", "eval.created", "acl_policy.changed"],
        "Time": TIMES,
        "TimeEarliest": TIMES.fillna(TIMES[0]),
        "TimeLatest": TIMES.fillna(TIMES[1]),
    }
)
CHARTS = {
    "bars": bar_chart(pd.Series([3.0, 12_345.0], index=["allocs", "jobs"]), "Bytes by table"),
    "timeline": timeline_chart(EVENTS),
    "growth": growth_chart(pd.DataFrame({"allocs": [1, 2], "jobs": [3, 3]}, index=TIMES[:2]), "Bytes by table"),
    "nothing": timeline_chart(EVENTS.head(0)),
}


@cache
def svg(chart: Chart) -> str:
    return chart._repr_svg_()


@cache
def png(chart: Chart) -> bytes:
    return chart._repr_png_()


@pytest.fixture(params=CHARTS)
def chart(request: pytest.FixtureRequest) -> Chart:
    return CHARTS[request.param]


def test_a_chart_is_svg_that_loads_nothing(chart: Chart) -> None:
    text = svg(chart)
    root = ET.fromstring(text)
    assert root.tag.endswith("svg")
    addresses = set(re.findall(r"https?://[^\s\"<]+", text))
    # These are names, not links.
    assert {a.split("/")[2] for a in addresses} <= {"www.w3.org", "purl.org", "creativecommons.org"}


def test_a_chart_has_identical_bytes_each_time(chart: Chart) -> None:
    assert svg(chart) == chart._repr_svg_()
    assert png(chart) == chart._repr_png_()


def test_a_chart_has_its_own_background_with_enough_contrast(chart: Chart) -> None:
    text = svg(chart)
    assert re.search(r'<g id="patch_1">\s*<path d="[^"]+" style="fill: #ffffff"/>', text)  # It covers the whole chart.
    assert INK in text
    assert int(INK[1:3], 16) <= 0x76  # As a grey value, this has a contrast of 4.5 to 1 on white.


def test_a_chart_has_dark_colours_in_a_notebook_and_in_a_page_but_not_in_a_file(tmp_path: Path) -> None:
    chart = bar_chart(pd.Series([1], index=[f"fill: {INK}"]), "Bytes")
    chart.save(tmp_path / "a.svg")
    assert DARK[INK] in svg(chart)
    assert DARK[INK] in chart.to_html()
    assert f">fill: {INK}<" in chart.to_html()
    assert DARK[INK] not in (tmp_path / "a.svg").read_text()


def test_a_chart_returns_its_data() -> None:
    assert CHARTS["bars"].to_frame()["Value"].to_dict() == {"allocs": 3, "jobs": 12_345}
    assert CHARTS["growth"].to_frame()["allocs"].tolist() == [1, 2]
    pd.testing.assert_frame_equal(CHARTS["timeline"].to_frame(), EVENTS)


def test_the_values_of_a_chart_are_also_text() -> None:
    def words(name: str) -> str:
        return " ".join(re.findall(r">([^<]*)</text>", svg(CHARTS[name])))

    assert "12,345" in words("bars")
    assert "Bytes by table" in words("bars")
    assert all(kind in words("timeline") for kind in EVENTS["Kind"])
    assert "allocs" in words("growth")
    assert "jobs" in words("growth")


def test_labels_with_several_parts_are_joined() -> None:
    index = pd.MultiIndex.from_tuples([("shop", "web"), (None, None), ("batch", float("nan"))])
    words = re.findall(r">([^<]*)</text>", bar_chart(pd.Series([3, 2, 1], index=index), "Bytes")._repr_svg_())
    assert {"shop/web", "no job", "batch"} <= set(words)


@pytest.mark.parametrize(("name", "begins"), [("a.svg", b"<?xml"), ("a.PNG", b"\x89PNG")])
def test_the_suffix_selects_the_file_format(tmp_path: Path, name: str, begins: bytes) -> None:
    path = tmp_path / name
    CHARTS["bars"].save(path)
    assert path.read_bytes().startswith(begins)
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(TargetExistsError):
        CHARTS["bars"].save(path)
    CHARTS["growth"].save(path, overwrite=True)


def test_an_unknown_suffix_is_refused(tmp_path: Path) -> None:
    with pytest.raises(SnapshotError, match=r"Use the extension \.svg or \.png"):
        CHARTS["bars"].save(tmp_path / "a.gif")
    assert not list(tmp_path.iterdir())


def test_charts_in_a_notebook_are_small(chart: Chart) -> None:
    assert png(chart).startswith(b"\x89PNG")
    assert len(png(chart)) < 30_000


def test_each_label_of_a_time_axis_is_unambiguous() -> None:
    def ticks(step: str) -> list[str]:
        times = pd.date_range("2026-11-23T22:08:36Z", periods=5, freq=step)
        chart = growth_chart(pd.DataFrame({"allocs": [1_000, 2_000, 3_000, 4_000, 5_000]}, index=times), "Bytes")
        return re.findall(r">([^<]*)</text>", chart._repr_svg_())

    assert {"22:08:40", "22:09:00", "2026-11-23 UTC", "1,000"} <= set(ticks("9s"))
    assert {"22:10", "22:30", "2026-11-23 UTC"} <= set(ticks("7min"))
    assert {"11-25", "12-01", "2026"} <= set(ticks("4D"))
