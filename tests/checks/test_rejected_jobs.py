"""The known rules name the jobs that a release rejects."""

import pytest

import snapkit
from tests.checks.job_examples import (
    INVALID,
    VALID,
)
from tests.cli import output_of
from tests.reported_jobs import MILL
from tests.support import samples


def warned(jobs, target):
    archive = samples.archive({"jobs": [body | {"ID": name} for name, body in jobs.items()]})
    return [each.place for each in snapkit.verify(archive, target).finding_list if each.check == "target.job-setting"]


@pytest.mark.parametrize("name", INVALID)
def test_a_job_is_a_warning_only_for_a_release_that_rejects_it(name):
    body, rejecting, accepting = INVALID[name]
    assert warned({name: body}, rejecting) == [f"job default/{name}, group g"]
    assert warned({name: body}, accepting) == []


@pytest.mark.parametrize("target", ["1.7.7", "2.0.5", "2.1.1"])
def test_similar_jobs_are_no_warning(target):
    assert warned(VALID, target) == []


def test_the_command_names_each_job_and_what_it_does_not_check():
    lines = output_of("verify", "--target", "2.0.5", MILL).splitlines()
    warnings = [line.partition("job default/")[2] for line in lines if "target.job-setting" in line]
    assert {warning.partition(",")[0] for warning in warnings} == {"avoid", "disc", "named", "native"}
    assert "a constraint on ${node.name}" in warnings[0]
    assert lines[-1].startswith("not checked: ")
    assert "Consul" in lines[-1]
    assert "not checked" not in output_of("verify", MILL)
