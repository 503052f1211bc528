"""No parameter guesses what a time means."""

from datetime import UTC, datetime

import pytest

import snapkit
from snapkit._internal.typed_timestamps import timestamp_of
from snapkit.analysis import log, timeline
from snapkit.analysis.sizes.garbage import collectable
from snapkit.errors import SnapshotError
from tests.conftest import DATA, path_of

FRIDAY = path_of("v2.0.5/friday")


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "value",
    [
        *("05/01/2027", "05-01-2027", "05.01.2027", "5/1/2027 09:35", "05 01 2027", "05. 01. 2027", "5 / 1 / 2027"),
        *("09:35 05/01/2027", "05/01/27", "13/01/27", "27-01-13", "13 01 27", "13-Jan-27", "Jan 13 27", "130127"),
        *("05012027", "2027/13/01", "2027", "2027-01", "1/2027", "Jan 2027", "13 Jan", "13/01", "Friday", "9am"),
        *(20270113, 1_799_832_900.0),
    ],
)
def test_a_time_with_several_readings_is_refused(value):
    with pytest.raises(SnapshotError, match="Invalid time"):
        timestamp_of(value)


@pytest.mark.parametrize(
    "text",
    [
        *("2027-01-13 09:35", "2027/1/13 09:35", "2027.01.13 9:35 AM", "13.01.2027 09:35", "1/13/2027 09:35"),
        *("13-01-2027 10:35 +0100", "13 Jan 2027 09:35", "January 13, 2027 09:35 UTC", "2027-Jan-13 04:35-05:00"),
        "01/13/27 09:35",
    ],
)
def test_a_time_with_one_reading_is_accepted(text):
    assert timestamp_of(text) == datetime(2027, 1, 13, 9, 35, tzinfo=UTC)


def select_writes(_, time):
    with snapkit.open_log(DATA / "who-did-it/server") as opened:
        return log.select(opened.writes, until=time)


CALLS = {
    "verify": lambda _, time: snapkit.verify(FRIDAY, now=time),
    "handout": lambda _, time: snapkit.handout(FRIDAY, now=time),
    "check_backups": lambda _, time: snapkit.check_backups(FRIDAY, now=time),
    "keyring": lambda snapshot, time: snapshot.keyring(now=time),
    "cluster_overview": lambda snapshot, time: snapkit.cluster_overview(snapshot, now=time),
    "permissions": lambda snapshot, time: snapkit.permissions(snapshot, now=time),
    "rights": lambda snapshot, time: snapkit.rights(snapshot, now=time),
    "who_could": lambda snapshot, time: snapkit.who_could(snapshot, "submit-job", now=time),
    "rotation_list": lambda snapshot, time: snapkit.rotation_list(snapshot, now=time),
    "secrets_to_rotate": lambda snapshot, time: snapkit.secrets_to_rotate(snapshot, now=time),
    "collectable": collectable,
    "timeline since": lambda snapshot, time: timeline.select(snapkit.timeline(snapshot), since=time),
    "timeline until": lambda snapshot, time: timeline.select(snapkit.timeline(snapshot), until=time),
    "log until": select_writes,
}


@pytest.mark.parametrize("name", CALLS)
def test_no_function_guesses_the_month(name):
    with snapkit.open(FRIDAY) as snapshot, pytest.raises(SnapshotError, match="Invalid time '05/01/2027'"):
        CALLS[name](snapshot, "05/01/2027")


@pytest.mark.runs("always")
def test_now_can_be_text_but_no_number():
    assert snapkit.verify(FRIDAY, now="2030-01-13") == snapkit.verify(FRIDAY, now=datetime(2030, 1, 13, tzinfo=UTC))
    with pytest.raises(SnapshotError, match="Invalid time 20300113"):
        snapkit.verify(FRIDAY, now=20300113)
