"""The overview and the tables of health mask a credential in any name that is no key."""

import json

import pytest

import snapkit
from tests.cli import run
from tests.support import samples

SECRET = "wombat"
URL = f"https://{'user' * 10}:{SECRET}{'7' * 20}@host.example"  # Truncated first, it would be no URL with a password.


@pytest.fixture
def path(tmp_path):
    job = {"Namespace": "default", "ID": "web", "Type": "service", "TaskGroups": [{"Name": URL, "Count": 1}]}
    alloc = {"ID": "a", "Namespace": "default", "JobID": "web", "Job": job, "TaskGroup": URL, "NodeID": "n"}
    tables = {
        "jobs": [job, job | {"ID": "forged", "Type": URL}],
        "nodes": [{"ID": "n", "Name": URL, "Status": "down"}],
        "allocs": [alloc | {"ClientStatus": "failed"}],
        "acl_tokens": [{"AccessorID": "t", "SecretID": "s", "Name": URL, "Type": "management"}],
    }
    (tmp_path / "0.snap").write_bytes(samples.archive(tables))
    return tmp_path / "0.snap"


@pytest.mark.runs("always")
def test_each_form_of_the_overview_is_masked(path):
    overview = snapkit.cluster_overview(path)
    forms = [overview.to_text(), overview.to_html(links=True), json.dumps(overview.to_json()), str(overview.alerts)]
    for text in (*forms, run("overview", path).out, run("overview", path, "--json").out):
        assert "masked:" in text
        assert SECRET not in text


def test_the_tables_of_health_are_masked(path):
    for column in (snapkit.health(path)["Type"], snapkit.failures(path)["NodeName"]):
        assert "masked:" in column.to_csv()
        assert SECRET not in column.to_csv()
