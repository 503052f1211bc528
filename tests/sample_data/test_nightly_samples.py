"""The samples in data/nightly look like a real week, and give the same answers as their recordings."""

import re

import pytest

import snapkit
from snapkit._internal.schema.codec import go_time, walk
from tests.conftest import DATA
from tests.tools.nightly_samples import DAYS, WEEKS, records_of, write_week


@pytest.fixture(params=WEEKS)
def name(request):
    return request.param


def nightly(name):
    return [DATA / "nightly" / name / f"{day}.snap" for day in DAYS]


def recorded(name):
    return [DATA / WEEKS[name].recording / f"{day}.snap" for day in DAYS]


def test_the_tool_reproduces_the_committed_files(name, tmp_path):
    write_week(WEEKS[name], tmp_path)
    for path in nightly(name):
        with snapkit.open(path) as committed, snapkit.open(tmp_path / path.name) as new:
            assert new.archive.meta == committed.archive.meta
            assert list(records_of(new)) == list(records_of(committed))


def test_they_verify_like_the_recordings(name):
    def findings(path):
        report = snapkit.verify(path.read_bytes())
        assert report.ok
        return sorted(report.findings.Check)

    assert list(map(findings, nightly(name))) == list(map(findings, recorded(name)))


def test_backups_are_nightly_and_changes_are_in_working_hours(name):
    for path in nightly(name):
        with snapkit.open(path) as snapshot:
            assert (DAYS[snapshot.meta.created.weekday()], snapshot.meta.created.hour) == (path.stem, 23)
    times = snapkit.actions(*nightly(name)).sort_values("Index").Time.dropna()
    assert times.is_monotonic_increasing
    assert times.dt.hour.between(8, 17).all()
    assert set(times.dt.day_of_week) == set(range(5))


def test_no_number_or_text_keeps_a_time_of_the_recording(name):
    with snapkit.open(recorded(name)[0]) as first:
        taken = first.meta.created
    leading_digits = int(taken.timestamp()) // 10_000
    old_time = re.compile(rf"{leading_digits}\d{{4}}|{taken:%Y-%m-%d}")

    def fields_with_old_times(path):
        with snapkit.open(path) as snapshot:
            for kind, record in records_of(snapshot):
                for leaf in walk(record, kind.type):
                    value = go_time(leaf.value) if leaf.type.kind == "time" else leaf.value
                    if old_time.search(str(value)):
                        yield leaf.field

    assert {"Job.SubmitTime", "TaskState.StartedAt"} <= set(fields_with_old_times(recorded(name)[0]))
    for path in nightly(name):
        assert set(fields_with_old_times(path)) == set()


def test_child_job_ids_and_expiry_times_fit_the_new_times():
    with snapkit.open(nightly("intrusion")[2]) as snapshot:
        [launch] = snapshot.periodic_launches.Launch
        assert launch.second == 0
        assert ("batch", f"nightly-report/periodic-{launch.timestamp():.0f}") in snapshot.jobs.index
    with snapkit.open(nightly("intrusion")[-1]) as snapshot:
        [token] = snapshot.acl_tokens.dropna(subset="ExpirationTime").itertuples()
        assert token.ExpirationTime == token.CreateTime + token.ExpirationTTL
        assert token.ExpirationTime > snapshot.meta.created


def test_the_actions_and_their_ranking_are_those_of_the_recording(name):
    def answers(files):
        actions = snapkit.actions(*files)[["Index", "Action", "Table", "Key", "Token"]]
        ranking = snapkit.triage(*files).findings[["Check", "Severity", "Place"]]
        assert not ranking.empty
        return actions.to_csv(), ranking.to_csv()

    assert answers(nightly(name)) == answers(recorded(name))


@pytest.mark.parametrize(
    ("week", "job"),
    [("outage", "checkout"), ("outage", "search"), ("outage", "storefront"), ("intrusion", "payments/payments")],
)
def test_the_causes_are_those_of_the_recording(week, job):
    def answers(files):
        result = snapkit.why(job, *files)
        assert result.cause
        changes = [(change.role, change.verb) for change in result.changes]
        return result.cause.object, changes, [moment.state for moment in result.moments]

    assert answers(nightly(week)) == answers(recorded(week))
