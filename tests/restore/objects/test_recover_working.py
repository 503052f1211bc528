"""A recovery says if a job will not work as it did, or if Nomad will reject it."""

import json
import re
import shlex

import pytest

import snapkit
from snapkit.restore.objects.api_objects import api_objects
from snapkit.restore.objects.live_objects import find_live
from snapkit.restore.objects.object_files import write_files
from tests.cli import output_of, run
from tests.restore.accidents import ACCIDENTS, RELEASES, live
from tests.support import samples

WEB = ["namespaces/shop", "variables/shop/shared/db", "jobs/shop/web"]


def note_of(client, file, objects, **options):
    return snapkit.recover(client, file, objects, **options).steps["Note"].iloc[-1]


@pytest.mark.parametrize(
    ("folder", "job", "words"),
    [
        (RELEASES, "store/basket", ["version 1 of the job failed its deployment", "Version 0 is the last"]),
        (RELEASES, "store/catalog", ["version 1 of the job was never promoted", "Version 0 is the last"]),
        (RELEASES, "store/payout", ["a second time"]),
        (ACCIDENTS, "ops/zero", ["has the count 0", 'version 0, group "g" had the count 2']),
    ],
)
def test_the_preview_the_write_and_the_files_have_the_note(folder, job, words, tmp_path):
    file, objects = folder / "2.snap", [f"jobs/{job}"]
    with live(folder / "3.snap") as client:
        notes = [note_of(client, file, objects, dry_run=dry_run) for dry_run in (True, False)]
        namespace, name = job.split("/")
        assert client.find(f"/v1/job/{name}", namespace=namespace)
    notes.append(" ".join(write_files(file, objects, tmp_path)[0].notes))
    assert all(each in note for each in words for note in notes)


def test_the_command_in_the_note_prints_the_version_that_worked(tmp_path):
    notes = " ".join(write_files(RELEASES / "2.snap", ["jobs/store/basket"], tmp_path)[0].notes)
    job = json.loads(output_of(*shlex.split(re.search(r"`snapkit (.*?) \|", notes)[1])))
    assert job["TaskGroups"][0]["Tasks"][0]["Env"] == {"RELEASE": "1"}
    renamed = write_files(RELEASES / "2.snap", ["jobs/store/basket"], tmp_path, name="copy")
    assert "nomad job run" not in " ".join(renamed[0].notes), "it would register the old name"


def test_in_another_region_the_note_has_no_command_because_that_would_keep_the_old_region():
    with snapkit.serve(RELEASES / "3.snap", region="east") as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        (step,) = snapkit.recover(client, RELEASES / "2.snap", "jobs/store/basket", dry_run=True).step_list
    for text in (step.note, " ".join(step.obj.todo)):
        assert ("Version 0" in text, "nomad job run" in text) == (True, False)


@pytest.mark.parametrize(
    ("change", "overwrite", "is_advised"),
    [
        ({}, False, True),
        ({"Stable": True}, False, False),
        ({"Priority": 70}, False, False),
        ({"Priority": 70}, True, True),
    ],
)
def test_no_earlier_version_is_advised_for_a_live_job_that_may_work(monkeypatch, change, overwrite, is_advised):
    monkeypatch.setattr("snapkit.restore.recover.find_live", lambda *given: find_live(*given) | change)
    with live(RELEASES / "3.snap") as client:
        recovery = snapkit.recover(client, RELEASES / "2.snap", "jobs/store/ban*", dry_run=True, overwrite=overwrite)
    (step,) = recovery.step_list
    assert ("nomad job run" in step.note, bool(step.obj.todo)) == (is_advised, is_advised)


@pytest.mark.runs("always")
def test_without_overwrite_a_job_of_another_type_stops_all_writes():
    with live(RELEASES / "3.snap") as client:
        ran = run(
            "recover", RELEASES / "2.snap", "jobs/store/exporter", "jobs/store/payout", "--confirm", client.address
        )
        assert (ran.status, client.find("/v1/job/payout", namespace="store")) == (2, None)
        assert "must be purged first" in note_of(client, RELEASES / "2.snap", "jobs/store/exporter", dry_run=True)


def test_a_pattern_writes_a_batch_job_and_notes_it_only_then():
    with live(RELEASES / "3.snap") as client:
        for action in ("create", "same"):
            (step,) = snapkit.recover(client, RELEASES / "2.snap", "jobs/store/pay*").steps.itertuples()
            assert (step.Action, "second time" in step.Note) == (action, action == "create")


def version(stable=False, counts=(1,), parallel=1, **fields):
    groups = [
        {"Name": f"g{number}", "Count": count, "Update": {"MaxParallel": parallel}, "Tasks": [{"Name": "t"}]}
        for number, count in enumerate(counts)
    ]
    return {"Namespace": "shop", "ID": "web", "Type": "service", "Stable": stable, "TaskGroups": groups} | fields


def deployment(status, number=1, **group):
    return {"ID": "d", "Namespace": "shop", "JobID": "web", "JobVersion": number, "Status": status} | {
        "TaskGroups": {"g0": group}
    }


GOOD = version(stable=True)
NEW = version()


@pytest.mark.parametrize(
    ("versions", "deployments", "words", "is_task"),
    [
        ([GOOD, NEW], [], "had not passed a deployment. Version 0", True),
        ([NEW], [deployment("failed", 0)], "failed its deployment. The snapshot has no stable version", True),
        ([GOOD, NEW, version(Stop=True)], [deployment("failed")], "version 1 of the job failed", True),
        ([GOOD, NEW, version(Stop=True)], [deployment("cancelled")], "had not finished its deployment", True),
        ([GOOD, version(True, [0]), NEW], [deployment("failed", 2)], "Version 0 is the last", True),
        ([GOOD, NEW], [deployment("paused")], "had not finished", True),
        ([GOOD, NEW], [deployment("running")], "still being deployed", False),
        ([GOOD, NEW], [deployment("running", DesiredCanaries=1, AutoPromote=True)], "still being deployed", False),
        ([GOOD, NEW], [deployment("running", DesiredCanaries=1, Promoted=True)], "still being deployed", False),
        ([NEW], [deployment("running", 0)], "", False),
        ([GOOD, NEW, GOOD], [deployment("failed")], "", False),
        ([GOOD, version(parallel=0)], [], "", False),
        ([version(Type="system")], [], "", False),
        ([version(True, [1, 2]), version(True, [1, 0])], [], 'Group "g1" has the count 0', True),
        ([version(True, [1, 0])], [], "", False),
        ([version(counts=[0])], [], "nothing will run", True),
    ],
)
def test_only_a_version_that_did_not_work_is_a_task(versions, deployments, words, is_task):
    versions = [each | {"Version": number} for number, each in enumerate(versions)]
    with snapkit.open(
        samples.archive({"jobs": versions[-1:], "job_versions": versions, "deployments": deployments})
    ) as snapshot:
        (obj,) = api_objects(snapshot, ["jobs/shop/web"], stopped=False)
    notes = " ".join(note for note in obj.notes if "is stopped" not in note)
    assert (words in notes, bool(notes), bool(obj.todo)) == (True, bool(words), is_task)


def test_a_missing_workload_policy_is_named_until_it_is_recovered():
    file = ACCIDENTS / "2.snap"
    with live(ACCIDENTS / "3.snap") as client:
        assert "acl_policies/shop-web, which the cluster lacks" in note_of(client, file, WEB, dry_run=True)
        assert "acl_policies/" not in note_of(client, file, [*WEB, "acl_policies/shop-web"], dry_run=True)
        assert "not attached" in note_of(client, file, "jobs/shop/web", dry_run=True, namespace="pay")
        client.put("/v1/acl/policy/shop-web", {"Name": "shop-web", "Rules": 'node { policy = "read" }'})
        assert "not attached" in note_of(client, file, WEB, dry_run=True)
        snapkit.recover(client, file, "acl_policies/shop-web", overwrite=True)
        assert "acl_policies/" not in note_of(client, file, WEB, dry_run=True)


def test_a_token_that_may_not_read_the_policy_is_told_to_check_it():
    with live(ACCIDENTS / "3.snap") as client:
        snapkit.recover(client, ACCIDENTS / "2.snap", "namespaces/shop")
        client.put("/v1/acl/policy/shop", {"Name": "shop", "Rules": 'namespace "shop" { policy = "write" }'})
        token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["shop"]}).value
        note = note_of(client.with_token(token["SecretID"]), ACCIDENTS / "2.snap", "jobs/shop/web", dry_run=True)
    assert "acl_policies/shop-web. Check" in note


@pytest.mark.parametrize(
    ("attached", "applies"),
    [
        ({"Namespace": "shop"}, True),
        ({"Namespace": "shop", "JobID": "web", "Group": "g0", "Task": "t"}, True),
        ({"Namespace": "shop", "JobID": "web", "Group": "gone"}, False),
        ({"Namespace": "shop", "JobID": "api"}, False),
        ({"Namespace": "blog", "JobID": "web"}, False),
        (None, False),
    ],
)
def test_the_files_name_the_policies_that_applied_to_a_task(attached, applies, tmp_path):
    backup = samples.archive({"jobs": [GOOD], "acl_policies": [{"Name": "read", "JobACL": attached}]})
    (file,) = write_files(backup, ["jobs/shop/web"], tmp_path)
    assert ("acl_policies/read" in " ".join(file.notes)) is applies


def test_a_job_of_another_type_is_blocked_and_why_prints_no_command():
    with live(RELEASES / "3.snap"):
        ran = run("recover", RELEASES / "2.snap", "jobs/store/exporter", "--overwrite", "--dry-run")
        skipped = run("recover", RELEASES / "2.snap", "jobs/store/exp*", "--dry-run")
    assert (ran.status, "must be purged first" in ran.out) == (1, True)
    assert (skipped.status, "must be purged first" in skipped.out) == (0, True)
    answer = run("why", "exporter", RELEASES)
    assert all(words in " ".join(answer.out.split()) for words in ("purged first", "stops it", "sticky disks"))
    assert not json.loads(run("why", "exporter", RELEASES, "--json").out)["command"]
