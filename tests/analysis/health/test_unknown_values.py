"""A job type or a status of a newer Nomad makes a job's health unknown."""

import pytest

import snapkit
from tests.support.rewritten import rewritten, setting
from tests.support.series_2_1 import of_2_1


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("job", "table", "where", "field"),
    [
        ("default/shop", "jobs", {"ID": "shop"}, "Type"),
        ("default/shop", "allocs", {"JobID": "shop"}, "ClientStatus"),
        ("default/shop", "allocs", {"JobID": "shop"}, "DesiredStatus"),
        ("default/shop", "nodes", {"Name": "alder"}, "Status"),
        ("default/shop", "deployments", {"JobID": "shop"}, "Status"),
        ("research/needs-arm", "evals", {"JobID": "needs-arm"}, "Status"),
    ],
)
def test_an_unknown_value_is_named_and_nobody_is_blamed(tmp_path, job, table, where, field):
    path = rewritten(of_2_1(5), tmp_path / "a.snap", **{table: setting(where, **{field: "dormant"})})
    health = snapkit.health(path).loc[tuple(job.split("/"))]
    assert (health.State, health.Down) == ("unknown", False)
    assert "dormant" in health.Why
    answer = snapkit.why(job, of_2_1(4), path)
    assert (answer.works, answer.needs_attention, list(answer.changes)) == (None, True, [])
    assert answer.command.startswith("nomad job status")


def test_a_job_that_runs_does_not_depend_on_its_evaluations(tmp_path):
    path = rewritten(of_2_1(5), tmp_path / "a.snap", evals=setting({}, Status="dormant"))
    assert snapkit.health(path).State["default", "shop"] == "healthy"
