"""Characters that DejaVu Sans lacks. Any warning that a test does not expect fails it."""

from pathlib import Path

import matplotlib as mpl
import pandas as pd
import pytest

import snapkit
from snapkit.investigate.charts.fonts import _find_fallback_fonts


@pytest.fixture(autouse=True)
def installed(monkeypatch, tmp_path):
    damaged = tmp_path / "damaged.ttf"
    damaged.write_text("no font")
    fonts = [str(damaged), str(Path(mpl.get_data_path(), "fonts", "ttf", "STIXGeneral.ttf"))]
    monkeypatch.setattr("matplotlib.font_manager.findSystemFonts", lambda: fonts)
    _find_fallback_fonts.cache_clear()
    yield
    _find_fallback_fonts.cache_clear()


def test_an_installed_font_draws_the_character(tmp_path):
    name = "\N{HIRAGANA LETTER NO}"
    chart = snapkit.bar_chart(pd.Series({name: 1}), "Jobs")
    chart.figure.savefig(tmp_path / "chart.png")
    (label,) = (text for text in chart.figure.texts if text.get_text() == name)
    assert label.get_fontfamily() == ["DejaVu Sans", "STIXGeneral"]


def test_without_a_font_a_chart_warns_once_and_not_for_svg(tmp_path):
    chart = snapkit.bar_chart(pd.Series({"支付": 1, "节点": 2}), "作业")
    chart.save(tmp_path / "chart.svg")
    assert "Last Resort" not in (tmp_path / "chart.svg").read_text(encoding="utf-8")
    with pytest.warns(UserWarning, match="No installed font has 6 characters") as caught:
        chart.save(tmp_path / "chart.png")
    assert len(caught) == 1
    chart.save(tmp_path / "again.png")
