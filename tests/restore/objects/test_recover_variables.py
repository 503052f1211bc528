"""`recover()` warns about the variables that the tasks of a recovered job would lack."""

import re

import pytest

import snapkit
from snapkit.client.cluster_errors import PermissionDeniedError
from snapkit.restore.objects.api_objects import ApiObject
from snapkit.restore.objects.job_notes import note_variables
from snapkit.restore.recover import Step
from tests.conftest import path_of
from tests.support import samples
from tests.support.failed_requests import BUSY, fail_requests

READ = '{{ with nomadVar "%s" }}{{ .url }}{{ end }}'


@pytest.fixture(scope="module")
def client():
    """A cluster with the variable `psp/credentials` in the namespace `payments`."""
    with snapkit.serve(path_of("v2.0.5/thursday")) as cluster:
        yield snapkit.Client(cluster.address, token=cluster.token)


def note_of(client, template, *others, target=("payments", "web"), saved=None):
    task = {"Name": "t", "Templates": [{"EmbeddedTmpl": template}]}
    body = {"Namespace": target[0], "ID": target[1], "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    step = Step(ApiObject("jobs", ("payments", "web"), target, body), "create")
    with snapkit.open(samples.archive(saved or {})) as snapshot:
        note_variables(client, snapshot, [*others, step])
    return step.note


@pytest.mark.parametrize(
    ("template", "namespace", "missing"),
    [
        (READ % "gone", "payments", "variables/payments/gone"),
        (READ % "psp/credentials", "payments", None),
        (READ % "/psp/credentials/", "payments", None),
        (READ % "psp/credentials", "shop", "variables/shop/psp/credentials"),
        (READ % "psp/credentials@payments", "shop", None),
        ('{{ if nomadVarExists "gone" }}' + READ % "gone" + "{{ end }}", "payments", None),
        ('{{ range nomadVarList "gone" }}{{ end }}', "payments", None),
        ("{{ with nomadVar $path }}{{ end }}", "payments", None),
    ],
)
def test_only_a_required_variable_that_the_target_lacks_is_named(client, template, namespace, missing):
    note = note_of(client, template, target=(namespace, "web"))
    assert missing in note if missing else note == ""


OWN, CERTS, LIVE = "nomad/jobs/web", "certs/www", "psp/credentials"
SAVED = {"variables": [{"Namespace": "payments", "Path": path} for path in (OWN, CERTS, LIVE)]}
WITH_ACLS = SAVED | {"acl_tokens": [{"AccessorID": "a"}]}
GRANT = {
    "Name": "certs",
    "JobACL": {"Namespace": "payments", "JobID": "web"},
    "Rules": 'namespace "payments" { variables { path "certs/*" { capabilities = ["read", "list"] } } }',
}


@pytest.mark.parametrize(
    ("call", "saved", "namespace", "missing"),
    [
        ('range nomadVarList "certs"', SAVED, "payments", [CERTS]),
        ('range nomadVarListSafe "/certs"', SAVED, "payments", [CERTS]),
        ('range nomadVarList "psp"', SAVED, "payments", []),
        ('range nomadVarList "psp"', SAVED, "shop", [LIVE]),
        ('if nomadVarExists "certs/www"', SAVED, "payments", [CERTS]),
        ('if nomadVarExists "certs"', SAVED, "payments", []),
        ("range nomadVarList", SAVED, "payments", [CERTS, OWN]),
        ("range nomadVarList", WITH_ACLS, "payments", [OWN]),
        ("range $each := (nomadVarListSafe)", WITH_ACLS | {"acl_policies": [GRANT]}, "payments", [CERTS, OWN]),
    ],
)
def test_a_lost_variable_that_a_template_lists_or_tests_for_is_named(client, call, saved, namespace, missing):
    note = note_of(client, f"{{{{ {call} }}}}{{{{ end }}}}", target=(namespace, "web"), saved=saved)
    assert re.findall(rf"variables/{namespace}/([\w/]+)", note) == missing


@pytest.mark.parametrize(("action", "is_named"), [("create", False), ("blocked", True)])
def test_a_variable_that_is_recovered_with_the_job_is_not_missing(client, action, is_named):
    variable = Step(ApiObject("variables", ("payments", "gone"), ("payments", "gone"), {}), action)
    assert bool(note_of(client, READ % "gone", variable)) == is_named


def test_a_variable_that_the_token_may_not_read_is_not_called_missing(client):
    stranger = client.with_token("00000000-0000-0000-0000-000000000000")
    with pytest.raises(PermissionDeniedError):
        stranger.get("/v1/var/gone", namespace="payments")
    assert note_of(stranger, READ % "gone") == ""


@pytest.mark.parametrize(
    ("path", "name", "needs_policy"),
    [("nomad/jobs/web/g", "copy", True), ("nomad/jobs/web/g", "web", False), ("nomad/jobs/webshop", "copy", False)],
)
def test_a_renamed_job_loses_the_access_to_its_own_variables(client, path, name, needs_policy):
    assert ("policy" in note_of(client, READ % path, target=("payments", name))) == needs_policy


def test_the_dry_run_and_the_write_both_warn():
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        for dry_run in (True, False):
            recovery = snapkit.recover(
                client, path_of("outage/friday"), "jobs/default/checkout", namespace="shop", dry_run=dry_run
            )
            assert "will wait for variables/shop/shared/db" in recovery.steps["Note"].iloc[0]


def test_a_variable_whose_request_fails_is_named_as_unchecked(client, monkeypatch):
    fail_requests(monkeypatch, "GET /v1/var/gone", BUSY)
    assert "could not be checked whether the cluster has variables/payments/gone" in note_of(client, READ % "gone")
