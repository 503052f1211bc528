"""What a client has interpolated into registrations and task events is in no default output, and in no copy."""

import json
from pathlib import Path

import pyarrow as pa
import pytest

import snapkit
from snapkit._internal.schema.codec import pack
from snapkit.analysis.log.written_objects import request_json
from snapkit.investigate.fleet.old_masks import Remasker
from snapkit.snapshot.secrets import masker
from tests.cli import run
from tests.support import samples

from .interpolated import PLAIN_TAG, SECRET, backup


@pytest.fixture(autouse=True)
def _backups(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for day in (0, 1):
        Path(f"{day}.snap").write_bytes(backup(day))


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "command",
    [
        "show 0.snap services --columns Address,Tags --json",
        "show 0.snap services/host0 --json",
        "show 0.snap allocs/a0 --json",
        "show 0.snap task_events --json",
        "diff 0.snap 1.snap --all --json",
        "search 0.snap Gate --json",
        "search 0.snap example.com --json",
        "search 0.snap password= --json",
    ],
)
def test_only_reveal_shows_the_secrets(command):
    assert SECRET in run(*command.split(), "--reveal").out
    masked = run(*command.split())
    assert "masked:" in masked.out
    assert SECRET not in masked.out + masked.err


def test_an_export_has_no_secrets():
    run("export", "0.snap", "out", "--format", "csv")
    text = "".join(path.read_text() for path in Path("out").glob("*.csv"))
    assert "10.0.0.7" in text
    assert SECRET not in text


def test_causes_and_literal_names_of_checks_stay_readable():
    messages = list(snapkit.open("0.snap").task_events["Message"])
    assert sum(message.endswith(" no such file or directory") for message in messages) == 3
    assert 'healthcheck: check "alive" unhealthy' in messages


def test_conditions_and_search_find_a_tag():
    assert "by-ip" in run("show", "0.snap", "services", "--where", f"'{PLAIN_TAG}' in Tags", "--json").out
    assert "services" in set(snapkit.open("0.snap").search(PLAIN_TAG)["Table"])


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("profile", ["share", "training", "strict"])
def test_a_redacted_copy_has_no_secrets_and_passes_the_check(profile):
    run("redact", "0.snap", "copy.snap", "--profile", profile)
    with snapkit.open("copy.snap") as copy:
        state = b"".join(copy.chunks())
    assert SECRET.encode() not in state
    assert (b"10.0.0.7" in state) == (profile == "share")
    assert run("redact", "--check", "--original", "0.snap", "copy.snap").status == 0


@pytest.mark.parametrize(
    "message",
    [
        "validate: service (n-wombat7-${X}) failed validation: Service name must be valid",
        "template: failed to read template: open /t/local/wombat7x: no such file or directory",
        'healthcheck: check "c-wombat" unhealthy',
    ],
)
def test_an_update_in_the_raft_log_is_masked_without_its_job(message):
    update = {"ID": "a", "TaskStates": {"t": {"Events": [{"Type": "Task hook failed", "DisplayMessage": message}]}}}
    shown = str(request_json({"Alloc": pack([update])}, masker()))
    assert message[:9] in shown
    assert SECRET not in shown


#: What Nomad 1.11.3 has recorded for a variable from a template.
DRIVER_ERRORS = (
    ({"command": "/opt/${S}/run"}, "failed to launch command: file /opt/Zq7-wombat-91x/run not found under path /t"),
    ({"cap_add": ["${S}"]}, "failed driver config validation: capabilities not supported by system: zq7-wombat-91x"),
    ({"pid_mode": "${S}"}, 'failed driver config validation: pid_mode must be "host", got "Zq7-wombat-91x"'),
)


def failed_task(config, message, *, has_template=True):
    task = {"Name": "app", "Config": config, "Templates": [{"DestPath": "secrets/env", "Envvars": has_template}]}
    job = {"Namespace": "default", "ID": "web", "TaskGroups": [{"Name": "front", "Tasks": [task]}]}
    states = {"app": {"Events": [{"Type": "Driver Failure", "DisplayMessage": message}]}}
    alloc = {"ID": "a", "Namespace": "default", "JobID": "web", "TaskGroup": "front", "Job": job, "TaskStates": states}
    return samples.archive({"allocs": [alloc]})


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("config", "message"), DRIVER_ERRORS)
def test_a_value_from_a_template_is_not_in_the_error_of_a_driver(config, message):
    original = failed_task(config, message)
    [shown] = snapkit.open(original).task_events["Message"]
    assert shown.startswith("failed ")
    assert SECRET not in shown
    snapkit.redact_snapshot(original, "copy.snap")
    assert snapkit.open("copy.snap").search(SECRET, reveal=True).empty
    assert snapkit.leaks("copy.snap", against=original).empty
    assert "secret of the original" in set(snapkit.leaks(original, against=original)["Detector"])


@pytest.mark.parametrize(("config", "message"), DRIVER_ERRORS)
def test_the_migration_of_a_store_masks_such_a_value(config, message):
    snap = snapkit.open(failed_task(config, message))
    [alloc] = snap.objects("allocs")
    alloc["TaskStates"]["app"]["Events"][0]["DisplayMessage"] = message  # as earlier releases have stored it
    row = {"Job": json.dumps(alloc["Job"]), "TaskGroup": "front", "TaskStates": json.dumps(alloc["TaskStates"])}
    remasker = Remasker(snap.mask, 3)
    allocs, _ = remasker.rows("allocs", pa.Table.from_pylist([row]))
    events, _ = remasker.rows("task_events", pa.table({"Message": [message]}))
    assert SECRET not in str(allocs.to_pylist())
    assert events["Message"].to_pylist() == list(snap.task_events["Message"])


def test_an_error_stays_readable_if_no_value_comes_from_outside_the_job():
    message = "failed to launch command: file /opt/app-1.2/run not found"
    snap = snapkit.open(failed_task({"command": "/opt/${S}/run"}, message, has_template=False))
    assert list(snap.task_events["Message"]) == [message]
