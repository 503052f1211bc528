"""Ordinary questions about a real cluster. Its client app-1 runs Nomad 2.0.5, and app-2 runs 1.11.3.

Between the first two backups, the job `encode` was dispatched three times, and one run failed.
"""

import base64
import json
from pathlib import Path

import pytest

import snapkit

from . import output_of, run

BACKUPS = Path(__file__).with_name("mixed-releases")
SECOND = BACKUPS / "2.snap"
FAILED_RUN = "encode/dispatch-1798548270-2fdfabd0"
PAYLOAD = '{"source": "bucket/clip-2.mov", "profile": "hd"}'


def nodes_where(condition):
    """Return the names of the matching nodes, and the notes."""
    ran = run("show", SECOND, "nodes", "--columns", "Name,Attributes.nomad.version", "--where", condition, "--json")
    assert ran.status == 0, ran
    return sorted(row["Name"] for row in json.loads(ran.out)), ran.err


@pytest.mark.parametrize(
    ("condition", "names"),
    [
        ("Attributes.nomad.version != '2.0.5'", ["app-2"]),
        ("Attributes.kernel.name == 'linux'", ["app-1", "app-2"]),
        ("Attributes.cpu.numcores >= 2", ["app-1", "app-2"]),
        ("Attributes.cpu.numcores >= '10'", []),
        ("Attributes.unique.network.ip-address = '127.0.0.1'", ["app-1", "app-2"]),
        ("'nomad.version' in Attributes", ["app-1", "app-2"]),
        ("Attributes.nomad.version < '1.9.0'", []),
        ("Attributes.nomad.version < '2.0.0'", ["app-2"]),
        ("Drivers.Healthy = true", ["app-1", "app-2"]),
    ],
)
def test_the_attributes_of_nodes_can_be_compared(condition, names):
    assert nodes_where(condition) == (names, "")


@pytest.mark.parametrize(
    ("condition", "count", "path"),
    [
        ("Attributes.nomad.versio = '2.0.5'", 0, "Attributes.nomad.versio"),
        ("Attributes.nomad.versio != '2.0.5'", 2, "Attributes.nomad.versio"),
    ],
)
def test_a_comparison_that_can_not_work_has_a_note(condition, count, path):
    names, notes = nodes_where(condition)
    assert len(names) == count
    [note] = notes.splitlines()
    assert path in note


def test_a_column_that_is_empty_in_every_row_has_a_note():
    assert "Attributes.kernel.nam" in run("show", SECOND, "nodes", "--columns", "Attributes.kernel.nam").err


def test_the_history_of_a_node_has_its_attributes(tmp_path):
    arguments = ("fleet", "when", BACKUPS, "nodes", "app-1")
    [period] = json.loads(output_of(*arguments, "Attributes.nomad.version == '2.0.5'", "--store", tmp_path, "--json"))
    assert period["Snapshots"] == 3
    misspelt = run(*arguments, "Attributes.nomad.versio == '2.0.5'", "--store", tmp_path, "--json")
    assert (misspelt.status, json.loads(misspelt.out)) == (0, [])
    assert "Attributes.nomad.versio" in misspelt.err
    with pytest.raises(snapkit.SnapshotError, match=r"Attributes\.kernel\.name"):
        snapkit.Catalog(BACKUPS, store=tmp_path).when("nodes", "app-1", "Attributes.kernel.name > 3")


def test_people_get_the_text_of_a_payload_and_programs_its_base64():
    arguments = ("show", SECOND, "jobs", "default", FAILED_RUN)
    for_people = json.loads(output_of(*arguments, "--reveal"))
    for_programs = json.loads(output_of(*arguments, "--reveal", "--json"))
    assert for_people == for_programs | {"PayloadText": PAYLOAD}
    assert base64.b64decode(for_programs["Payload"]) == PAYLOAD.encode()
    assert PAYLOAD in output_of("show", SECOND, "jobs", "--columns", "Payload", "--reveal")
    assert PAYLOAD in output_of("show", SECOND, "allocs", "--columns", "Job.Payload", "--reveal")
    assert "clip-2" not in output_of(*arguments) + output_of("show", SECOND, "jobs", "--columns", "Payload")


def test_a_condition_on_a_payload_points_to_the_search():
    ran = run("show", SECOND, "jobs", "--reveal", "--where", "Payload ~ 'clip-2'")
    assert (ran.status, "snapkit search" in ran.err) == (0, True)
    assert "Payload" in output_of("search", SECOND, "clip-2")
    assert run("show", SECOND, "jobs", "--where", "Payload != null").err == ""


@pytest.mark.parametrize(
    ("table", "condition"),
    [
        ("nodes", "Name = 'app-1' or Attributes.kernel.name > 3"),
        ("nodes", "Attributes = 'linux'"),
        ("nodes", "Attributes.memory.totalbytes > '4GB'"),
        ("nodes", "Drivers.UpdateTime > '23.11.2026'"),
        ("allocs", "TaskStates.StartedAt > '2026-23-11'"),
    ],
)
def test_a_value_of_another_kind_is_refused(table, condition):
    ran = run("show", SECOND, table, "--where", condition)
    assert (ran.status, ran.out, "can't be compared" in ran.err) == (2, "", True)


def test_the_status_of_a_parameterized_job_names_its_failed_run():
    assert FAILED_RUN in output_of("why", "encode", SECOND)


def test_the_scheduler_configuration_has_its_preemption():
    [row] = json.loads(output_of("show", BACKUPS / "1.snap", "scheduler_config", "--json"))
    enabled = [name for name, is_enabled in row["PreemptionConfig"].items() if is_enabled]
    assert enabled == ["ServiceSchedulerEnabled", "SystemSchedulerEnabled"]
    assert list(row) == sorted(row)  # The server that wrote this backup stores its fields in that order.
    assert json.loads(output_of("show", BACKUPS / "1.snap", "scheduler_config")) == row
