"""What a client has interpolated into registrations and task events is in no default output, and in no copy."""

from pathlib import Path

import pytest

import snapkit
from snapkit._internal.schema.codec import pack
from snapkit.analysis.log.written_objects import request_json
from snapkit.snapshot.secrets import masker
from tests.cli import run

from .interpolated import PLAIN_TAG, SECRET, backup


@pytest.fixture(autouse=True)
def _backups(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for day in (0, 1):
        Path(f"{day}.snap").write_bytes(backup(day))


@pytest.mark.essential(cases=1)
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


@pytest.mark.essential(cases=1)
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
