"""In a notebook, a comparison starts with what users changed."""

import pytest

import snapkit
from tests.conftest import DATA
from tests.support import samples

MONDAY, THURSDAY = (DATA / f"nightly/outage/{day}.snap" for day in ("monday", "thursday"))


def above_the_fold(changes):
    visible, _ = changes._repr_html_().split("<details><summary>All records")
    return visible


def test_the_records_and_fields_that_nomad_wrote_are_folded():
    changes = snapkit.compare(MONDAY, THURSDAY)
    visible = above_the_fold(changes)
    for text in ("worker-1", "ineligible", "shared/reporting/*", "default/analytics", "Env.RELEASE"):
        assert text in visible
    for text in ("evals", "allocs", "SubmitTime", "ComputedClass", "default/search"):
        assert text not in visible
        assert text in changes._repr_html_()


def test_many_jobs_hide_neither_a_variable_nor_a_node_that_went_down():
    def cluster(job_count, data, status):
        jobs = [{"Namespace": "shop", "ID": f"web-{number}"} for number in range(job_count)]
        variable = {"Namespace": "shop", "Path": "database", "Data": data}
        return samples.archive({"jobs": jobs, "variables": [variable], "nodes": [{"ID": "n", "Status": status}]})

    visible = above_the_fold(snapkit.compare(cluster(0, b"old", "ready"), cluster(130, b"new", "down")))
    for text in ("shop/database", "encrypted items", ">down<"):
        assert visible.index(text) < visible.index("shop/web-")
    assert "30 more objects in jobs" in visible


def test_the_records_are_open_if_they_were_asked_for():
    for options in ({"tables": ["allocs"]}, {"noise": True}):
        assert "<details open>" in snapkit.compare(MONDAY, THURSDAY, **options)._repr_html_()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("fields", "tag", "is_managed"),
    [({"Status": "running"}, None, True), ({"Stop": True}, {"Name": "golden"}, True), ({"Stop": True}, None, False)],
    ids=["running", "tagged", "stopped"],
)
def test_only_a_dead_job_without_a_tag_counts_as_collected(fields, tag, is_managed):
    job = {"Namespace": "shop", "ID": "web", "Type": "service", "Version": 0, **fields}
    before = samples.archive({"jobs": [job], "job_versions": [job | {"VersionTag": tag}]})
    changes = snapkit.compare(before, samples.archive({}), tables=["jobs"])
    assert len(changes.managed) == is_managed
