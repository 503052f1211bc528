"""`verify` names the jobs that an upgrade breaks, and recognises a file that Nomad has redacted."""

from pathlib import Path

import pytest

import snapkit
from snapkit.checks.backup.retired_job_settings import REJECTED, RETIRED
from tests.reported_jobs import VAULT
from tests.support import samples

HOUR = 3600 * 10**9


def template(text):
    return {"Tasks": [{"Templates": [{"EmbeddedTmpl": text}]}]}


#: job_examples.py has the other settings that servers reject. HCL1 is no setting of a group.
SETTINGS = [
    each for each in RETIRED if "reschedule" in each.name or (each.effect != REJECTED and "HCL1" not in each.name)
]
#: In the same order: a group that uses the setting, a similar one that does not, and the last release with it.
GROUPS = [
    (template('{{ executeTemplate "a" }}'), template('{{ template "a" }}'), "1.9.3"),
    (
        template('{{ env "attr.nomad.advertise.address" }}'),
        template('{{ env "attr.unique.advertise.address" }}'),
        "1.9.6",
    ),
    ({"MaxClientDisconnect": HOUR}, {"Disconnect": {"LostAfter": HOUR}}, "1.9.7"),
    ({"StopAfterClientDisconnect": HOUR}, {"Disconnect": {"StopOnClientAfter": HOUR}}, "1.9.7"),
    ({"PreventRescheduleOnLost": True}, {"Disconnect": {"Replace": False}}, "1.9.7"),
    ({"Tasks": [{"Vault": {"Policies": ["db"]}}]}, {"Tasks": [{"Vault": {"Role": "db"}}]}, "1.9.7"),
    (template('{{ sprig_env "HOME" }}'), template('{{ sprig_upper "a" }}'), "1.10.1"),
    ({"ReschedulePolicy": {"Attempts": 2}}, {"ReschedulePolicy": {"Attempts": 0}}, "1.10.5"),
    (
        {"Constraints": [{"LTarget": "${attr.unique.storage.bytesfree}"}]},
        {"Constraints": [{"LTarget": "${attr.unique.storage.bytestotal}"}]},
        "1.11.0",
    ),
    (
        {"Tasks": [{"Driver": "docker", "Config": {"pid_mode": "host", "ipc_mode": ""}}]},
        {"Tasks": [{"Driver": "exec", "Config": {"pid_mode": "host"}}]},
        "2.0.3",
    ),
]


@pytest.mark.parametrize(("setting", "groups"), list(zip(SETTINGS, GROUPS, strict=True)))
def test_a_retired_setting_is_a_warning_from_its_release_on(setting, groups):
    old, new, last = groups
    jobs = [
        {"Namespace": "default", "ID": name, "Type": "sysbatch", "TaskGroups": [{"Name": "g", **group}]}
        for name, group in (("old", old), ("new", new))
    ]
    archive = samples.archive({"jobs": jobs})

    def warnings(target):
        findings = snapkit.verify(archive, target).finding_list
        return [(each.severity, each.place, each.message) for each in findings if each.check == "target.job-setting"]

    assert warnings(setting.since) == [("warning", "job default/old, group g", str(setting).format("pid_mode"))]
    assert warnings(last) == warnings(None) == []


def test_a_file_that_nomad_redacted_has_one_finding_and_is_no_backup():
    report = snapkit.verify(Path(__file__).with_name("nomad-redacted.snap").read_bytes())
    assert [(each.check, each.severity) for each in report.finding_list] == [("state.redacted", "error")]


def test_a_snapshot_of_vault_has_one_finding():
    assert [each.check for each in snapkit.verify(VAULT).finding_list] == ["state.foreign"]


@pytest.mark.parametrize(
    ("form", "target", "count"), [("hcl1", "1.9.0", 1), ("hcl1", "1.8.4", 0), ("hcl2", "1.9.0", 0)]
)
def test_a_job_file_in_hcl1_is_a_warning(form, target, count):
    job = {"Namespace": "default", "ID": "j", "Version": 1, "TaskGroups": [{"Name": "g"}]}
    submission = {"Namespace": "default", "JobID": "j", "Version": 1, "Format": form}
    report = snapkit.verify(samples.archive({"jobs": [job], "job_submissions": [submission]}), target)
    assert sum(each.check == "target.job-setting" for each in report.finding_list) == count


def test_a_reschedule_block_without_attempts_is_found_in_the_source_of_a_job():
    sources = {"zero": "group {\n  reschedule {\n attempts = 0 } }", "plain": "group {\n  # reschedule {\n}"}
    job = {"Namespace": "default", "Version": 1, "Type": "sysbatch", "TaskGroups": [{"Name": "g"}]}
    jobs = [job | {"ID": name} for name in sources]
    submissions = [{"Namespace": "default", "JobID": name, "Version": 1, "Source": sources[name]} for name in sources]
    report = snapkit.verify(samples.archive({"jobs": jobs, "job_submissions": submissions}), "1.11.3")
    places = [each.place for each in report.finding_list if each.check == "target.job-setting"]
    assert places == ["job default/zero, group g"]


def test_a_password_in_an_unsupported_attribute_is_masked():
    constraint = {"LTarget": "${https://ci:hunter2hunter2@example.com}", "Operand": "="}
    job = {"Namespace": "default", "ID": "j", "Constraints": [constraint], "TaskGroups": [{"Name": "g"}]}
    report = snapkit.verify(samples.archive({"jobs": [job]}), "1.11.3")
    (message,) = [each.message for each in report.finding_list if each.check == "target.job-setting"]
    assert "example.com" in message
    assert "hunter2" not in message
