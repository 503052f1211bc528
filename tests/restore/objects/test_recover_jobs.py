"""A recovered job is the job that ran, and its job file comes with the right variables and with notes."""

import json
import re
import shlex
from pathlib import Path

import pytest

import snapkit
from snapkit.restore.objects.api_objects import api_objects
from snapkit.restore.objects.hcl_text import files_read
from snapkit.restore.objects.job_variables import job_variables
from snapkit.restore.objects.object_files import write_files
from tests.cli import output_of
from tests.reported_jobs import BAKERY
from tests.support import samples


@pytest.fixture(scope="module")
def bakery():
    with snapkit.open(BAKERY) as snapshot:
        yield snapshot


def test_a_stopped_job_gets_a_note_that_names_the_option(tmp_path):
    *_, command, note, _ = output_of("recover", BAKERY, "jobs/default/scaled", "--to", tmp_path).splitlines()
    assert command == f"nomad job run -json {tmp_path}/default_scaled.job.json"
    assert re.fullmatch("# .* stopped.* --running[.]", note)


def test_running_enables_the_scaling_policy_that_the_stop_disabled(bakery, tmp_path):
    file, source = write_files(bakery, ["jobs/default/scaled"], tmp_path, stopped=False)
    job = json.loads(file.path.read_text())["Job"]
    assert (job["Stop"], job["TaskGroups"][0]["Scaling"]["Enabled"]) == (False, True)
    assert source.notes == ()


def version(number, *, stop=False, enabled=False, created=5):
    task = {"Name": "t", "ScalingPolicies": [{"Type": "vertical_cpu", "Enabled": enabled}]}
    group = {"Name": "g", "Scaling": {"Max": 3, "Enabled": enabled}, "Tasks": [task]}
    return {"Namespace": "n", "ID": "j", "Version": number, "Stop": stop, "CreateIndex": created, "TaskGroups": [group]}


@pytest.mark.parametrize(
    ("earlier", "enabled", "is_known"),
    [
        ([version(1, enabled=True), version(2, stop=True)], True, True),
        ([version(1, enabled=True), version(2)], False, True),
        ([version(0, enabled=True), version(2, stop=True)], False, False),
        ([version(2, enabled=True, created=1)], False, False),
        ([], False, False),
    ],
    ids=["stopped twice", "disabled before", "gap", "purged namesake", "no versions"],
)
def test_scaling_returns_to_its_state_before_the_stop(earlier, enabled, is_known):
    with snapkit.open(samples.archive({"jobs": [version(3, stop=True)], "job_versions": earlier})) as snapshot:
        (obj,) = api_objects(snapshot, ["jobs/n/j"], stopped=False)
    (group,) = obj.body["TaskGroups"]
    assert group["Scaling"]["Enabled"] is group["Tasks"][0]["ScalingPolicies"][0]["Enabled"] is enabled
    assert any("Autoscaling stays off for group g" in note for note in obj.notes) is not is_known


def test_lost_tags_are_named_in_a_note_that_stays_a_comment(tmp_path):
    tagged = version(0) | {"VersionTag": {"Name": "good\nreboot"}}
    (file,) = write_files(samples.archive({"jobs": [version(1)], "job_versions": [tagged]}), ["jobs/n/j"], tmp_path)
    assert re.fullmatch("# .* tags are lost: good.reboot[.]", file.lines[-1])


@pytest.mark.parametrize(
    ("job", "contents"),
    [
        ("layered", ['tag = "1"\nsize = "m"', 'tag = "2"']),
        ("envvar", ['tag = "7"', 'tag = "1"\nsize = "m"']),
        ("listvar", ['tag = "1"\nsize = "m"\n\nzones = ["x","y"]', 'tag = "3"']),
        ("jsonvars", ['{"tag": "5", "size": "l"}']),
    ],
)
def test_variable_files_are_in_the_order_of_precedence(job, contents, bakery, tmp_path):
    files = write_files(bakery, [f"jobs/default/{job}"], tmp_path)
    assert [file.path.name for file in files if "job run" in file.command] == [f"default_{job}.job.json"]
    words = shlex.split(files[-1].command.partition("nomad job plan")[2])
    paths = [Path(word.removeprefix("-var-file=")) for word in words if word.startswith("-var-file=")]
    assert [path.read_text().strip() for path in paths] == contents
    assert files[-1].notes == ()


@pytest.mark.parametrize(
    ("job", "expected"), [("edited", "is outdated.*LEVEL"), ("paused", "is outdated.*1 → 0"), ("filer", r"page\.txt")]
)
def test_a_job_file_that_would_give_another_job_gets_a_note(job, expected, bakery, tmp_path):
    _, source = write_files(bakery, [f"jobs/default/{job}"], tmp_path)
    (note,) = source.notes
    assert re.search(expected, note)
    assert "debug" not in note, "the environment stays masked"


@pytest.mark.parametrize(
    ("source", "options", "verb"),
    [("", {}, "run"), ('a = file("b")', {}, "plan"), ("", {"name": "k"}, "plan"), ("", {"stopped": True}, "plan")],
)
def test_a_job_file_without_its_job_is_run_only_if_nothing_speaks_against_it(source, options, verb, tmp_path):
    submission = {"Namespace": "n", "JobID": "j", "Version": 0, "Format": "hcl2", "Source": source}
    (file,) = write_files(samples.archive({"job_submissions": [submission]}), ["jobs/n/j"], tmp_path, **options)
    assert file.command.startswith(f"nomad job {verb} ")


@pytest.mark.parametrize(
    "files",
    [
        ["a = 1\nb = {\n  a = 2\n}\nc = <<-EOT\na = 3\n{\n  EOT\n/*\na = 4\n*/\n# a = 5"],
        ['a = "{ # \\""', "a = 2", "a = 3"],
        ["a = <<E\r\nx\r\nE\r\n", "\ufeffa = 2\r\n"],
        ["a = 1", '{\n"b": "}"\n}', '{"c": "${"}', "d = 1"],
    ],
)
def test_joined_variable_files_are_split_where_they_began(files):
    variables = job_variables({"Source": "", "Variables": "".join(f"{file}\n" for file in files)}, {})
    assert [file.content.strip() for file in variables.files] == [file.strip("\ufeff\r\n") for file in files]


@pytest.mark.parametrize(
    ("use", "job", "winner", "undecided"),
    [
        ('image = "app:v${var.x}"', {"image": "app:v1", "Count": 7}, "1", []),
        ('image = "app:v${var.x}"', {"image": "app:v7", "Count": 1}, '"7"', []),
        ("memory = var.x", {"MemoryMB": 1, "Count": 7}, "1", []),
        ("locals { y = var.x }", {"image": "app:1", "CPU": 70}, "1", []),
        ("locals { y = var.x }", {"image": "app:1", "Count": 7}, '"7"', ["x"]),
        ("count = var.x * 2", {"Count": 2}, '"7"', ["x"]),
    ],
)
def test_the_job_shows_whether_a_value_came_from_the_environment(use, job, winner, undecided):
    variables = job_variables({"Source": use, "Variables": "x = 1\n", "VariableFlags": {"x": "7"}}, job)
    assert (variables.merged(), variables.undecided) == (f"x = {winner}\n", undecided)


@pytest.mark.parametrize("zone", ["a", "b"])
def test_a_list_behind_the_files_can_come_from_the_environment_too(zone):
    submission = {"Source": "datacenters = var.x", "Variables": 'x = ["a"]\n\nx = ["b"]'}
    assert job_variables(submission, {"Datacenters": [zone]}).merged() == f'x = ["{zone}"]\n'


@pytest.mark.parametrize(("numbers", "verdict"), [((3, 4, 5), "is outdated"), ((4, 5), "may be outdated")])
def test_a_job_file_is_outdated_for_certain_only_if_its_own_version_is_left(numbers, verdict, tmp_path):
    versions = [version(number) | {"Priority": number} for number in numbers]
    sources = [{"Namespace": "n", "JobID": "j", "Version": number, "Format": "hcl2", "Source": ""} for number in (4, 5)]
    snapshot = samples.archive({"jobs": versions[-1:], "job_versions": versions, "job_submissions": sources})
    _, source = write_files(snapshot, ["jobs/n/j"], tmp_path)
    assert verdict in source.notes[0]


def test_only_real_calls_count_as_files_that_are_read():
    source = """
    # a = file("comment")
    b = "http://host/${file("in-string")}"
    c = filebase64(abspath("./nested"))
    d = file(var.path)
    e = <<EOT
    file("script") $${file("escaped")}
    # ${file("in-heredoc")}
    EOT
    f = fileset("conf", "*.yml")
    """
    assert files_read(source) == ["in-string", "./nested", "var.path", "in-heredoc", "conf/*.yml"]


def test_a_line_break_in_a_namespace_does_not_end_a_comment(tmp_path):
    namespace = "a\necho b\n"
    submission = {"Namespace": namespace, "JobID": "j", "Version": 0, "Format": "hcl2", "Source": 'job "j" {}'}
    archive = samples.archive({"jobs": [version(0) | {"Namespace": namespace}], "job_submissions": [submission]})
    _, source = write_files(archive, [("jobs", namespace, "j")], tmp_path)
    assert shlex.split(source.command, comments=True) == []
