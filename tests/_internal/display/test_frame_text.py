"""The display of a frame or a Series loses no digit, cuts no image, and says how to see a masked value."""

import pandas as pd
import pytest

import snapkit
from snapkit._internal.display.dataframe import DataFrame
from tests._internal.display.masked_samples import VALUES, snapshot


def displays(frame):
    return [repr(frame), frame._repr_html_(), repr(frame.iloc[:, -1])]


@pytest.mark.parametrize("dtype", ["float64", "Float64"])
@pytest.mark.parametrize("text", ["123456789012.5", "0.000000123"])
def test_a_number_keeps_its_digits(text, dtype):
    frame = DataFrame({"Mean": [float(text), 1 / 3, None]}, dtype=dtype)
    assert [each for each in displays(frame) if text not in each or "0.333333" not in each] == []
    with pd.option_context("display.float_format", "{:.1f}!".format):
        assert all("0.3!" in each for each in displays(frame))


def test_a_selection_has_whole_images_and_all_its_columns(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    image = f"registry.example.invalid/shop/web@sha256:{'0' * 64}"
    frame = DataFrame({"JobID": ["web"], "Driver": ["docker"], "Task": ["t"], "Image": [image]})
    assert all(image in each for each in displays(frame))
    assert {*frame.columns} <= {*repr(frame).split()}
    with pd.option_context("display.max_colwidth", 20):
        assert image not in repr(frame)


def test_masks_come_with_the_switches_in_one_line():
    racks = snapshot().table("jobs", ["Meta.rack"])
    counts = racks["Meta.rack"].value_counts()
    for text in (*displays(racks), *displays(snapkit.plain(racks)), repr(counts), repr(snapshot().tasks.Env)):
        [line] = [line for line in text.splitlines() if "reveal=True" in line]
        assert "metadata=True" in line


def test_a_comparison_names_only_the_switch_that_it_has():
    fields = snapkit.compare(snapshot(("old",) * len(VALUES)), snapshot()).fields[["After"]]
    assert all("reveal=True" in each and "metadata=True" not in each for each in displays(fields))


def test_a_display_without_masks_names_no_switch():
    for frame in (snapshot().table("jobs", ["Meta.rack"], metadata=True), snapshot().jobs):
        assert not any("reveal" in each for each in displays(frame))
