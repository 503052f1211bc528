"""A `Backups` holds one series, which its members, its slices and its methods all use."""

from __future__ import annotations

import gc
import shutil
import warnings
import weakref
from contextlib import ExitStack

import pytest

import snapkit
from snapkit.analysis.actions import Series, enter_series
from snapkit.errors import SnapshotError, SourceError
from snapkit.investigate import backups_reading
from snapkit.snapshot.series_arguments import SeriesWarning
from tests._internal.raftlog.disks import unpacked
from tests.conftest import DATA
from tests.investigate.restored_series import first_screen

pytestmark = pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")
WEEK = DATA / "nightly" / "intrusion"
LOG = DATA / "who-did-it" / "server"


@pytest.fixture(scope="module")
def nights(tmp_path_factory):
    """Seven nights. A restore has discarded night 4, and nights 1 and 6 are damaged."""
    folder = unpacked("restore-in-the-middle", tmp_path_factory.mktemp("weeks")) / "new" / "backups"
    for number in (1, 6):
        file = folder / f"night-{number}.snap"
        file.write_bytes(file.read_bytes()[:-100])
    return folder


@pytest.fixture(scope="module")
def backups(nights):
    with pytest.warns(SeriesWarning):
        opened = snapkit.Backups(nights)
    with opened:
        yield opened


def skipped(*arguments):
    """Return the numbers of the left-out nights, and those of the damaged ones."""
    with ExitStack() as stack:
        series = enter_series(stack, arguments)
    return [int(each.meta.source[-6]) for each in series.left_out], [int(name[-6]) for name in series.damaged]


def test_the_members_give_the_same_answer_as_the_backups(backups):
    whole = snapkit.triage(backups)
    assert any(finding.is_left_out for finding in whole.finding_list)
    assert "night-6.snap" in whole.unread[0]
    for arguments in (backups, [list(backups)], [backups.snapshots], backups[::-1]):
        found = snapkit.triage(*arguments)
        assert (found.to_text(), found.exit_status) == (whole.to_text(), whole.exit_status)


def test_the_other_functions_know_the_left_out_backup_too(backups):
    assert "temp-admin" in set(snapkit.rotation_list(*backups)["Label"])
    with pytest.raises(snapkit.errors.IncompleteError) as raised:  # Two other backups are damaged.
        snapkit.why("api", *backups)
    assert "night-4.snap is left out" in raised.value.partial.notes[0]


@pytest.mark.parametrize(
    ("part", "expected"),
    [
        (slice(None), ([4], [1, 6])),
        (slice(1, None), ([4], [6])),
        (slice(1, 3), ([4], [])),
        (slice(2, None), ([], [6])),
        (slice(0, 2), ([], [])),
        (slice(3, None), ([], [])),
    ],
)
def test_a_slice_has_what_was_skipped_within_it(backups, part, expected):
    assert skipped(backups[part]) == expected


def test_the_members_outlive_their_backups_and_are_then_freed(nights):
    members = list(snapkit.Backups(nights))
    gc.collect()
    assert skipped(*members) == ([4], [1, 6])
    with ExitStack() as stack:
        series = enter_series(stack, members)
    references = list(map(weakref.ref, (*series, *series.left_out)))
    for snapshot in (*series, *series.left_out):
        snapshot.close()
    del members, series, snapshot
    for _ in range(2):  # A left-out backup goes after the last member.
        gc.collect()
    assert [each() for each in references] == [None] * 5


def test_an_open_series_is_used_as_it_is_and_repeats_no_note(backups):
    with warnings.catch_warnings(), ExitStack() as stack:
        warnings.simplefilter("error")
        series = enter_series(stack, [backups])
        assert enter_series(stack, [series]) is series is enter_series(stack, [backups])
        assert len(snapkit.baseline_differences(backups))


def test_a_series_is_ordered_and_of_one_cluster():
    with snapkit.open(WEEK / "monday.snap") as monday, snapkit.open(WEEK / "friday.snap") as friday:
        assert list(Series([friday, monday])) == [monday, friday]
        with (
            snapkit.open(DATA / "who-did-it" / "monday.snap") as other,
            pytest.raises(SnapshotError, match="different clusters"),
        ):
            Series([monday, other])


def test_the_findings_of_a_log_can_be_followed():
    with snapkit.Backups(DATA / "who-did-it" / "monday.snap") as backups:
        found = backups.triage(log=LOG)
        assert found.to_text() == snapkit.triage(backups, log=LOG).to_text()
        focus = backups.focus(found)
        assert focus.action.latest_index > backups[-1].meta.index
        with snapkit.open_log(LOG) as log:
            assert list(backups.suspects(focus.action)["Name"]) == [log.tokens[focus.action.accessor]]
        [job, *_] = (key for key in focus.jobs if key not in backups[-1].records("jobs"))
        assert backups.focus(found, job="/".join(job)).jobs == [job]
        assert backups.handout().conclusion == snapkit.handout(backups, log=LOG).conclusion
        backups.triage()
        assert backups.handout().conclusion == snapkit.handout(backups).conclusion


def test_newest_says_what_was_not_examined():
    with snapkit.Backups(WEEK, newest=2) as backups:
        assert "3 older" in repr(backups)
        assert "`newest` excludes 3 older backups" in snapkit.triage(backups).to_text()
        assert "`newest` excludes 3 older backups" in snapkit.triage(*backups).to_text()
        assert "monday.snap" in first_screen(backups.handout().to_html())
    with snapkit.Backups(WEEK) as backups:
        assert (len(backups), "older" in backups.triage().to_text()) == (5, False)


@pytest.fixture
def week_without_access_to(tmp_path, monkeypatch):
    def deny(day):
        check = backups_reading.check_source

        def check_or_fail(stack, source):
            if day in source:
                raise SourceError("Permission denied.", source)
            return check(stack, source)

        monkeypatch.setattr(backups_reading, "check_source", check_or_fail)
        return shutil.copytree(DATA / "nightly" / "outage", tmp_path / "week")

    return deny


def test_an_unreadable_older_backup_is_named_and_makes_the_answers_incomplete(week_without_access_to):
    with pytest.warns(SeriesWarning, match="Not read: .*tuesday.snap"):
        backups = snapkit.Backups(week_without_access_to("tuesday"))
    with backups:
        assert list(backups.files["Verdict"]) == ["ok", "unreadable", "ok", "ok", "ok"]
        assert "1 unreadable" in repr(backups)
        assert backups.triage().exit_status == 2
        page = backups.handout()
        assert (page.ok, "Permission denied" in page.omissions[0]) == (False, True)


@pytest.mark.runs("always")
def test_an_unreadable_newest_backup_is_refused(week_without_access_to):
    with pytest.raises(SourceError, match="Permission denied"):
        snapkit.Backups(week_without_access_to("friday"))
