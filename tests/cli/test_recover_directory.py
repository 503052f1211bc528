"""`snapkit recover DIR` writes from one backup of the live cluster, and says what the others have."""

import json
import re
import shutil
from pathlib import Path

import pytest

import snapkit
from tests.cli import failed, output_of, run
from tests.restore.accidents import ACCIDENTS, RELEASES, STAGING, live, night


def found(text):
    """Return each file that a note names, with the verb and the objects."""
    notes = re.findall(r"(\d+)\.snap (also has|has another version of) (.*)\.$", text, re.MULTILINE)
    return [(int(number), verb.split()[0], names.split(", ")) for number, verb, names in notes]


def preview(*arguments):
    ran = run("recover", *arguments, "--dry-run", "--json")
    assert ran.status == 0, ran
    return json.loads(ran.out), ran.err


def to_files(folder, *objects):
    ran = run("recover", folder, *objects, "--to", folder / "out", "--overwrite")
    assert ran.status == 0, ran
    return ran.err


@pytest.fixture
def mixed(tmp_path):
    folder = shutil.copytree(ACCIDENTS, tmp_path / "mixed")
    shutil.copy(STAGING, folder / "staging.snap")
    return folder


def test_the_cluster_id_rules_out_the_newer_backup_of_another_cluster(mixed):
    with live(ACCIDENTS / "3.snap"):
        result, err = preview(mixed, "jobs/pay/bank", "variables/pay/nomad/jobs/bank")
    assert Path(result["Source"]).name == "3.snap"
    assert [step["Action"] for step in result["Steps"]] == ["same", "same"]
    assert ("Ignored 1 snapshot" in err, "warning" in err, "staging.snap" in err) == (True, False, False)


@pytest.mark.runs("always")
def test_the_servers_decide_even_if_the_accident_has_deleted_everything(tmp_path, monkeypatch):
    night(tmp_path, 1, {"web": 50})
    night(tmp_path, 2, {})
    night(tmp_path, 3, {"web": 60}, "b", "2")
    night(tmp_path, 4, {"web": 70}, "c", "1")
    monkeypatch.setattr("snapkit.restore.newest_backup_of_cluster.live_server_ids", lambda client: frozenset("a"))
    with live(RELEASES / "3.snap"):
        ran = run("recover", tmp_path, "jobs/shop/web", "--dry-run", "--json")
    assert (Path(json.loads(ran.out)["Source"]).name, "warning" in ran.err) == ("1.snap", False)


@pytest.mark.runs("always")
def test_a_directory_of_several_unknown_clusters_is_refused_until_a_file_is_named(mixed, tmp_path):
    with snapkit.open(STAGING) as staging, snapkit.open(ACCIDENTS / "3.snap") as production:
        ids = [staging.meta.cluster_id[:8], production.meta.cluster_id[:8]]
    with live(RELEASES / "3.snap") as client:
        for how in (["--dry-run"], ["--confirm", client.address], ["--to", tmp_path / "out"]):
            ran = run("recover", mixed, "*/pay/*", *how)
            assert (ran.status, [cluster_id in ran.err for cluster_id in ids]) == (2, [True, True])
        assert (client.find("/v1/namespace/pay"), (tmp_path / "out").exists()) == (None, False)
        assert run("recover", mixed / "3.snap", "namespaces/pay", "--confirm", client.address).status == 0


def test_a_token_that_may_not_identify_the_cluster_has_to_name_a_file(mixed, monkeypatch):
    with live(ACCIDENTS / "3.snap") as client:
        client.put("/v1/acl/policy/pay", {"Name": "pay", "Rules": 'namespace "pay" { policy = "write" }'})
        token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["pay"]}).value
        monkeypatch.setenv("NOMAD_TOKEN", token["SecretID"])
        ran = run("recover", mixed, "jobs/pay/bank", "--overwrite", "--confirm", client.address)
    assert (ran.status, "several clusters" in ran.err, ran.out) == (2, True, "")


@pytest.mark.parametrize("source", [ACCIDENTS, STAGING])
def test_the_backups_of_one_cluster_still_work_for_another(source):
    with live(RELEASES / "3.snap"):
        result, err = preview(source, "namespaces/pay")
    assert (result["Steps"][0]["Action"], result["Notes"], "warning" in err) == ("create", [], False)


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        (["*/shop/*"], [(1, "also", ["jobs/shop/api"]), (1, "has", ["variables/shop/shared/db"])]),
        (["*/blog/*"], [(2, "also", ["jobs/blog/site", "variables/blog/nomad/jobs/site"])]),
        (["*/shop/api", "variables/shop/shared/db"], [(2, "has", ["variables/shop/shared/db"])]),
        (["variables/pay/nomad/jobs/till"], [(1, "has", ["variables/pay/nomad/jobs/till"])]),
        (["variables/pay/nomad/jobs/mail"], [(1, "has", ["variables/pay/nomad/jobs/mail"])]),
        (["acl_policies/pay-read", "acl_roles/devs"], [(1, "has", ["acl_policies/pay-read", "acl_roles/devs"])]),
        (["jobs/pay/bank", "variables/pay/nomad/jobs/bank"], []),
    ],
)
def test_the_backups_with_more_or_another_version_are_named(objects, expected, tmp_path):
    assert found(run("recover", ACCIDENTS, *objects, "--to", tmp_path).err) == expected


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("selection", [["jobs/store/*"], ["--changed", "jobs"]])
def test_jobs_that_were_purged_before_the_newest_backup_are_named_and_not_written(selection):
    with live(RELEASES / "3.snap") as client:
        ran = run("recover", RELEASES, *selection, "--confirm", client.address)
        assert client.find("/v1/job/basket", namespace="store") is None
    purged = ["jobs/store/basket", "jobs/store/catalog", "jobs/store/payout"]
    assert (ran.status, found(ran.err)[0]) == (0, (2, "also", purged))


def test_json_has_the_notes_and_a_named_file_has_none():
    with live(ACCIDENTS / "3.snap"):
        assert found("\n".join(preview(ACCIDENTS, "*/blog/*")[0]["Notes"]))
        assert preview(ACCIDENTS / "3.snap", "*/blog/*")[0]["Notes"] == []


def test_each_version_is_named_once(tmp_path):
    for number, priority in enumerate([10, 10, 30, 20, 20, 30], 1):
        night(tmp_path, number, {"web": priority})
    assert [number for number, _, _ in found(to_files(tmp_path, "jobs/shop/web"))] == [5, 2]


def test_the_search_has_a_limit_and_a_few_lines(tmp_path):
    for number in range(1, 35):
        night(tmp_path, number, {"web": number, f"job{number}": 50})
    err = to_files(tmp_path, "jobs/shop/*")
    assert ("left out 3 backups" in err, "and 25 more" in err, len(err.splitlines())) == (True, True, 7)


def test_the_search_reaches_the_backups_before_an_old_one(tmp_path):
    night(tmp_path, 1, {"web": 10, "api": 10})
    night(tmp_path, 2, {"web": 20, "api": 10})
    for number in range(3, 40):
        night(tmp_path, number, {"api": 30})
    expected = [(39, "has", ["jobs/shop/api"]), (1, "has", ["jobs/shop/web"])]
    assert found(to_files(tmp_path, "jobs/shop/web", "jobs/shop/api")) == expected


def test_a_damaged_older_backup_is_named(tmp_path):
    folder = shutil.copytree(ACCIDENTS, tmp_path / "cut")
    (folder / "2.snap").write_bytes((ACCIDENTS / "2.snap").read_bytes()[:7000])
    err = to_files(folder, "*/blog/*")
    assert ("2.snap could not be searched" in err, found(err)[0][:2]) == (True, (1, "also"))


@pytest.mark.runs("always")
def test_a_damaged_newest_backup_gets_the_advice_to_name_an_older_one(tmp_path):
    folder = shutil.copytree(ACCIDENTS, tmp_path / "cut")
    (folder / "3.snap").write_bytes((ACCIDENTS / "3.snap").read_bytes()[:7000])
    assert "another backup, name that file" in failed(
        run("recover", folder, "jobs/blog/site", "--to", tmp_path / "out")
    )


def test_the_advice_for_the_tokens_of_a_role_names_a_file_that_works():
    with live(ACCIDENTS / "3.snap") as client:
        text = output_of("recover", ACCIDENTS / "2.snap", "acl_roles/audit", "--confirm", client.address)
        file, token = re.search(r"from (.+) with --overwrite: (\S+)\.", text).groups()
        assert [step["Action"] for step in preview(file, token, "--overwrite")[0]["Steps"]] == ["update"]


def test_json_stays_json_if_nothing_has_changed(tmp_path):
    arguments = [RELEASES / "3.snap", "--changed", "jobs"]
    with live(RELEASES / "3.snap") as client:
        result, _ = preview(*arguments)
        written = run("recover", *arguments, "--json", "--confirm", client.address)
        assert json.loads(run("recover", *arguments, "--json", "--to", tmp_path).out) == []
    assert [result[key] for key in ("DryRun", "Steps", "Fields", "Tokens", "Notes")] == [True, [], [], [], []]
    assert (written.status, json.loads(written.out)) == (0, result | {"DryRun": False})


def test_a_backtick_in_a_file_name_does_not_end_the_advised_command(tmp_path):
    backup = shutil.copy(RELEASES / "2.snap", tmp_path / "a`b`.snap")
    with live(RELEASES / "3.snap"):
        result, _ = preview(backup, "jobs/store/basket")
    (command,) = re.findall("`(snapkit show .*?)`", result["Steps"][0]["Note"])
    assert (r"a\x60b\x60.snap'" in command, command.endswith("-json -")) == (True, True)


@pytest.mark.parametrize(
    ("arguments", "action"),
    [
        (["variables/pay/*till"], "skip"),
        (["variables/pay/nomad/jobs/till"], "keep"),
        (["variables/pay/*till", "--overwrite"], "update"),
    ],
)
def test_a_skipped_object_is_not_said_to_overwrite_a_later_change(arguments, action):
    with live(ACCIDENTS / "3.snap"):
        (step,) = json.loads(run("recover", ACCIDENTS / "1.snap", *arguments, "--dry-run", "--json").out)["Steps"]
    assert (step["Action"], "overwrites" in step["Note"]) == (action, action != "skip")
