"""The time axis of charts."""

import pytest

from snapkit._internal.display.time_ticks import chart_ticks
from snapkit._internal.time_units import SECOND

START = 1_795_471_699 * SECOND + 123


@pytest.mark.parametrize("unit", [4, 60, 3600, 86400, 30.5 * 86400, 365 * 86400])
def test_each_span_gets_a_few_ticks(unit):
    for count in (1, 2, 2.4, 2.6, 2.9, 3, 5, 20):
        end = START + int(count * unit * SECOND)
        labels = chart_ticks(START, end)
        assert 2 <= len(labels) <= 7, count
        assert START <= min(labels) < max(labels) <= end


def test_the_first_tick_of_each_day_has_the_date():
    labels = chart_ticks(START, START + 5 * 3600 * SECOND)
    assert list(labels.values())[:3] == ["23:00\n2026-11-23 UTC", "00:00\n2026-11-24", "01:00"]
