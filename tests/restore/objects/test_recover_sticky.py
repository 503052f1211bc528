"""`recover` warns before it replaces an allocation with a sticky disk."""

import json

import pytest

import snapkit
from snapkit import Client
from snapkit._internal.model.json_values import from_api
from snapkit._internal.model.responses import JobPlan
from snapkit.cli.output import echo
from snapkit.client.cluster_errors import PermissionDeniedError
from snapkit.restore import recover as library
from snapkit.restore.objects import sticky_jobs
from snapkit.restore.objects.api_objects import ApiObject
from snapkit.runbooks.verdict import StepFailedError
from tests.cli import output_of, run
from tests.conftest import path_of

WEB = "jobs/shop/web"
LIMIT = "best-effort"


def release(client, name, namespace="default", **group):
    job = client.get(f"/v1/job/{name}", namespace=namespace).value
    job["TaskGroups"][0] |= group
    client.put("/v1/jobs", {"Job": job}, namespace=namespace)


@pytest.fixture
def client(tmp_path, monkeypatch):
    """A cluster in which the running job shop/web has a disk with `migrate`, and a release since night.snap."""
    monkeypatch.chdir(tmp_path)
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        client = Client.from_env()
        release(client, "web", "shop", EphemeralDisk={"Migrate": True, "SizeMB": 300})
        client.save("night.snap")
        release(client, "web", "shop", Meta={"release": "2"})
        yield client


def test_the_command_warns_before_it_writes(client, monkeypatch):
    arguments = ("recover", "night.snap", "jobs/*/*", "--overwrite")
    ran = run(*arguments, "--dry-run", "--json")
    assert (ran.status, "shop/web" in ran.err) == (0, True)
    assert [step["Key"] for step in json.loads(ran.out)["Steps"] if LIMIT in step["Note"]] == [["shop", "web"]]

    write = library.write

    def announced(*arguments):
        echo("WRITING", err=True)
        return write(*arguments)

    monkeypatch.setattr(library, "write", announced)
    ran = run(*arguments, "--confirm", client.address)
    assert ran.status == 0
    assert ran.err.index(LIMIT) < ran.err.index("WRITING")
    assert run(*arguments, "--dry-run").err == ""


def test_the_result_the_runbook_and_the_files_warn(client):
    planned = snapkit.recover(client, "night.snap", ["jobs/web"], dry_run=True, overwrite=True)
    assert all(LIMIT in shown for shown in (planned.warning, repr(planned), planned._repr_html_()))

    runbook = snapkit.RecoverObjects(address=client.address, backup="night.snap", work="work")
    runbook.connect(), runbook.choose_backup(), runbook.list_missing()
    assert runbook.plan([WEB], overwrite=True).status == "warning"
    with pytest.raises(StepFailedError, match=f"{LIMIT}.*not confirmed"):
        runbook.recover()

    script = output_of("recover", "night.snap", WEB, "--to", "sticky")
    assert script.index(LIMIT) < script.index("\nnomad job run")
    assert LIMIT not in output_of("recover", path_of("v2.0.5/friday"), WEB, "--to", "plain")


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("allocations", "updates", "warns"),
    [
        ({"g": 2}, {"InPlaceUpdate": 2}, False),
        ({"other": 2}, {"Place": 2}, False),
        ({"g": 2}, {"InPlaceUpdate": 1, "Stop": 1}, True),
        ({"g": 2}, {"InPlaceUpdate": 2, "Canary": 1}, True),
        ({"g": 2}, {"Ignore": 2}, True),
        ({"g": 2}, None, True),
    ],
)
def test_only_an_update_in_place_is_safe(allocations, updates, warns, monkeypatch):
    def plan(*_):
        if updates is None:
            raise PermissionDeniedError("Permission denied", status=403)
        return from_api({"Annotations": {"DesiredTGUpdates": {"g": updates}}}, JobPlan)

    monkeypatch.setattr(sticky_jobs, "plan_job", plan)
    monkeypatch.setattr(sticky_jobs, "_count_allocations", lambda *_: allocations)
    live = {"TaskGroups": [{"Name": "g", "EphemeralDisk": {"Sticky": True}}]}
    step = library.Step(ApiObject("jobs", ("shop", "db"), ("shop", "db"), {}), "update", live)
    sticky_jobs.note_sticky_disks(None, [step])
    assert (LIMIT in step.note) is warns
