"""The time axis of charts."""

from datetime import UTC, datetime, timedelta

import pytest

from snapkit.charts.chart import date_axis


@pytest.mark.parametrize("unit", [1, 60, 3600, 86400, 30.5 * 86400, 365 * 86400])
def test_each_span_gets_a_few_ticks_without_a_warning(unit):
    axes = pytest.importorskip("matplotlib.figure").Figure().add_subplot()
    date_axis(axes)
    start = datetime(2026, 11, 23, 22, 8, 19, tzinfo=UTC)
    for count in (1, 2, 2.4, 2.6, 2.9, 3, 5, 20):
        axes.set_xlim(start, start + timedelta(seconds=count * unit))
        assert 2 <= len(axes.get_xticks()) <= 9, count
