"""A recovery ends in one clear error if a response has the wrong type, and accepts unknown fields and null."""

import pytest

import snapkit
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.restore.objects.api_shapes import checked_object
from snapkit.restore.objects.job_validation import validate_jobs
from snapkit.restore.objects.recovery_result import RecoverError
from tests.conftest import path_of
from tests.runbooks.responses import alter, responding

pytestmark = pytest.mark.runs("always")
MONDAY = path_of("v2.0.5/monday")
WEB = "jobs/shop/web"
DELETED_TOKEN = "acl_tokens/7b39c614-00c1-13d7-1142-f534b5184e2d"


@pytest.fixture
def client():
    with snapkit.serve(path_of("v2.0.5/friday")) as server:
        yield snapkit.Client(server.address, token=server.token)


@pytest.mark.parametrize(
    ("table", "value", "problem"),
    [
        ("jobs", None, "Expected an object"),
        ("jobs", [1], "Expected an object"),
        ("jobs", {"JobModifyIndex": "7"}, r"\$.JobModifyIndex"),
        ("jobs", {"TaskGroups": [{"Tasks": "x"}]}, r"\$.TaskGroups\[0\].Tasks"),
        ("jobs", {"Meta": {"secret name": []}}, r"\$.Meta\[...\]"),
        ("variables", {"Items": {"a": 1}}, r"\$.Items"),
        ("acl_tokens", {"Name": "ci"}, "lacks the AccessorID"),
        ("acl_roles", {"ID": None}, "lacks the ID"),
    ],
)
def test_an_object_of_the_wrong_type_is_a_cluster_error(table, value, problem):
    with pytest.raises(ClusterError, match=problem):
        checked_object(responding({}), "/v1/path", table, value)


def test_unknown_fields_and_null_are_kept():
    job = {"ID": "web", "New": [{"ID": 1}], "TaskGroups": [None, {"Count": None, "Tasks": None}]}
    assert checked_object(responding({}), "/v1/path", "jobs", job) == job


@pytest.mark.parametrize("path", ["/v1/job/web", "/v1/job/web/plan"])
def test_a_response_of_the_wrong_type_ends_a_dry_run(client, path, monkeypatch):
    alter(monkeypatch, path, lambda _: [1])
    with pytest.raises(ClusterError, match="not Nomad's"):
        snapkit.recover(client, MONDAY, [WEB], dry_run=True, overwrite=True)


def test_a_new_token_without_an_id_is_reported_as_written_and_unchecked(client, monkeypatch):
    alter(monkeypatch, "/v1/acl/token", lambda token: token | {"AccessorID": None})
    recovery = snapkit.recover(client, MONDAY, [DELETED_TOKEN])
    [step] = recovery.steps.itertuples()
    assert step.Result == "written"
    assert "could not be read back" in step.Note
    assert recovery.tokens()["NewAccessorID"].tolist() == [""]


def test_a_page_of_a_proxy_after_a_write_leaves_the_result_unclear(client, monkeypatch):
    def replace_with_page(_):
        raise ServerError("The response is not JSON.", status=200)

    alter(monkeypatch, "/v1/acl/token", replace_with_page)
    with pytest.raises(RecoverError, match="may have been written") as raised:
        snapkit.recover(client, MONDAY, [DELETED_TOKEN])
    assert raised.value.recovery.steps["Result"].tolist() == ["unclear"]


@pytest.mark.parametrize("response", [None, [1], {"ValidationErrors": [1]}])
def test_a_job_is_unchecked_if_its_validation_is_unreadable(response):
    with snapkit.open(MONDAY) as snapshot:
        findings, validated = validate_jobs(responding({"/v1/validate/job": response}), snapshot, "2.0.5")
    assert ({finding.check for finding in findings}, validated) == ({"rehearse.job-unchecked"}, 0)
