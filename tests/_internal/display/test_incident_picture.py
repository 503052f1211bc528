"""The layout of the picture of snapshots."""

from datetime import UTC, datetime, timedelta

import pytest

from snapkit._internal.display.incident_picture import Axis, Column, Mark, State, key_of, short_job_name

START = datetime(2026, 12, 21, 3, 0, tzinfo=UTC)
HEALTHY, DOWN, ABSENT = State("healthy", "healthy"), State("down", "down"), State("absent", "absent")


def axis(count=4, step=timedelta(minutes=1), name="b/day{}.snap"):
    return Axis([Column(name.format(number), START + number * step, 10 * (number + 1)) for number in range(count)])


def test_a_write_belongs_to_the_first_snapshot_that_has_it():
    assert [axis().position(index) for index in (1, 10, 11, 40, 99)] == [0, 0, 1, 3, 3]


@pytest.mark.parametrize(
    ("earliest", "latest", "text"),
    [
        (START, START, "03:00:00"),
        (START, START + timedelta(seconds=2), "between 03:00:00 and 03:00:02"),
        (START - timedelta(days=1), START, "between 20 Dec 03:00 and 21 Dec 03:00"),
        (START - timedelta(days=1), None, "after 20 Dec 03:00"),
        (None, START - timedelta(days=1, seconds=30), "before 20 Dec 03:00"),
        (START - timedelta(days=365), None, "after 2025-12-21 03:00"),
        (None, START, "before 03:00:00"),
        (None, None, "time unknown"),
    ],
)
def test_a_time_has_its_date_unless_all_snapshots_share_it(earliest, latest, text):
    assert axis().when(earliest, latest) == text
    assert axis(step=timedelta(days=1)).when(START, START) == "21 Dec 03:00"


def test_headings_are_names_that_fit_and_differ():
    assert [heading.name for heading in axis(2).headings()] == ["day0", "day1"]
    assert [heading.name for heading in axis(2, name="{}/nomad.snap").headings()] == ["#1", "#2"]
    nightly = axis(14, timedelta(days=1), "nomad-production-global-{}.snap").headings()
    assert [heading.name for heading in nightly if heading.is_shown][-2:] == ["1 Jan", "3 Jan"]


def test_a_word_stands_where_the_state_changes():
    lane = axis(5).job_lane([ABSENT, HEALTHY, HEALTHY, DOWN, ABSENT])
    assert [cell.word if cell.shows_word else "" for cell in lane] == ["", "healthy", "", "down", "removed"]


@pytest.mark.parametrize("count", [11, 13, 20])
def test_narrow_cells_have_signs(count):
    """In Chromium with DejaVu Sans, `down` needs 37 pixels. With 11 snapshots, a cell has 34."""
    lane = axis(count).job_lane([HEALTHY] * (count - 2) + [DOWN] * 2)
    assert not any(cell.shows_word for cell in lane)
    assert [bool(cell.sign) for cell in lane[-3:]] == [False, True, True]


def test_a_line_ends_at_the_next_change_and_an_arrow_needs_a_lasting_one():
    start, end = Mark(1, "created"), Mark(3, "deleted", is_open=True)
    assert [cell.line for cell in axis().change_lane(start, end)] == ["", "through", "through", ""]
    assert [cell.line for cell in axis().change_lane(start, lasts=True)] == ["", "through", "through", "arrow"]
    assert [cell.line for cell in axis().change_lane(start)] == [""] * 4
    assert axis().change_lane(start, end._replace(position=1))[1].label == "created, deleted"


def test_the_key_has_only_the_shapes_of_the_lanes():
    assert key_of([axis(2).job_lane([HEALTHY, DOWN], [Mark(1, "cause")])]) == ["healthy", "down", "change"]


def test_a_short_name_is_unambiguous():
    names = ["default/web", "shop/web", "default/shop/web"]
    assert list(map(short_job_name, names)) == ["web", "shop/web", "default/shop/web"]
