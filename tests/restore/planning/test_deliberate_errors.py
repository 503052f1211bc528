"""A confirmation accepts no error, except at a prompt that has shown it. Each refusal has a way on that works."""

import json
import re
import shlex
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
import typer

import snapkit
from snapkit.archive.copy_marks import LACKS_RECORDS, MARK
from snapkit.findings import COPY
from snapkit.restore.dialog import Dialog, NotebookDialog
from snapkit.restore.messages import DELIBERATE, OTHER_CLUSTER
from snapkit.restore.planning.lock_out_warning import WOULD_UNDO
from snapkit.restore.restore import ConfirmationError, PreflightError, RestoreError
from snapkit.restore.upload.before import raised_index
from tests.cli import failed, run
from tests.restore.restoring import CONFIRM, failing
from tests.restore.small_restores import BACKUP, small_state
from tests.support import forge

STAGING = "0123abcd"
#: What the prompt says about each error.
SHOWN = {OTHER_CLUSTER: "ANOTHER CLUSTER", WOULD_UNDO: "UNDOES A LOCK-OUT", COPY: "NOT A BACKUP"}
SALVAGED = {MARK: "salvaged", LACKS_RECORDS: True}
REDACTED = {MARK: "redacted"}
TASK = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
restore = partial(run, "restore", "--timeout", 0)


@pytest.fixture(autouse=True)
def _environment(small, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("NOMAD_ADDR", small.cluster.address)
    monkeypatch.setenv("NOMAD_TOKEN", small.cluster.token)
    monkeypatch.setattr("snapkit.cli.commands.restore_outcome.show_outcome", mock.Mock())
    monkeypatch.setattr("snapkit.restore.planning.deliberate_errors.is_served_snapshot", lambda _: False)


@pytest.fixture
def prompt(monkeypatch):
    prompt = mock.Mock(return_value=CONFIRM)
    monkeypatch.setattr("snapkit.cli.commands.restore_plan.ask_for_id", prompt)
    return prompt


def copy_of_backup(marks):
    (_, meta), (_, state), *_ = forge.untar(BACKUP)
    return forge.archive(state, json.dumps(json.loads(meta) | marks).encode())


def put_in_use(small):
    small.client.put("/v1/jobs", {"Job": {"ID": "web", "TaskGroups": [{"Name": "g", "Tasks": [TASK]}]}})


def lock_out():
    """Leave the record of a lock-out, which changes nothing in the plan of a restore."""
    Path("lock-out.json").write_text(json.dumps({"cluster_id": CONFIRM, "index": 10**6}))


def cause(small, check):
    if check == WOULD_UNDO:
        lock_out()
    elif check == COPY:
        small.backup.write_bytes(copy_of_backup(SALVAGED))
    else:
        put_in_use(small)
        small.backup.write_bytes(small_state("backup", 10, STAGING))
    small.plan = snapkit.plan_restore(small.client, small.backup)


def way_on(ran):
    assert ran.status == 2, ran
    return re.search(r"add `(--accept \S+)`", ran.err)[1].split()


@pytest.mark.parametrize("check", DELIBERATE)
def test_a_script_has_to_accept_the_error_and_can_roll_back(small, check):
    cause(small, check)
    command = small.backup, "--confirm", CONFIRM, "--journal", small.journal, "--json"
    refused = restore(*command)
    assert (way_on(refused), refused.out, small.policies) == (["--accept", check], "", {"live"})

    accepted = restore(*command, *way_on(refused))
    assert (SHOWN[check] in accepted.err, "--accept" in accepted.err, small.policies) == (True, False, {"backup"})
    Path("lock-out.json").unlink(missing_ok=True)  # Its index is also above that of the safety snapshot.
    small.roll_back()
    assert small.policies == {"live"}


def test_a_refused_restore_does_not_ask_for_its_confirmation(small):
    cause(small, OTHER_CLUSTER)
    refused = restore(small.backup, "--confirm", CONFIRM)
    screen = refused.out + refused.err
    assert (refused.status, SHOWN[OTHER_CLUSTER] in screen, "To confirm" in screen) == (2, True, False)


@pytest.mark.parametrize("check", DELIBERATE)
def test_python_has_to_accept_the_error(small, check):
    cause(small, check)
    others = [other for other in DELIBERATE if other != check]
    with pytest.raises(PreflightError, match=re.escape(f'pass accept=["{check}"]')):
        small.apply(accept=others, dialog=NotebookDialog())
    assert small.policies == {"live"}
    assert small.apply(accept=check).can_roll_back
    assert small.policies == {"backup"}


@pytest.mark.parametrize("check", DELIBERATE)
@pytest.mark.parametrize("options", [(), ("--apply", "plan.json")], ids=["at once", "saved plan"])
def test_a_prompt_ends_with_the_error_and_accepts_it(small, prompt, check, options):
    cause(small, check)
    small.plan.save("plan.json")
    screen = restore(small.backup, *options, is_terminal=True).err
    assert re.fullmatch(f"! .*{SHOWN[check]}.*", screen.splitlines()[-1]), screen
    assert ("--accept" in screen, small.policies) == (False, {"backup"})
    assert prompt.call_args.kwargs["accepts_errors"]


def test_a_prompt_does_not_accept_an_error_that_appears_while_it_waits(small, prompt):
    prompt.side_effect = lambda *_, **__: lock_out() or CONFIRM
    refused = restore(small.backup, is_terminal=True)
    assert (way_on(refused), small.policies) == (["--accept", WOULD_UNDO], {"live"})


@pytest.mark.parametrize("check", DELIBERATE)
def test_a_stored_plan_with_a_mere_warning_accepts_nothing(small, prompt, check):
    cause(small, check)
    warnings = tuple(replace(finding, severity="warning") for finding in small.plan.errors())
    replace(small.plan, report=replace(small.plan.report, finding_list=warnings)).save("plan.json")
    refused = restore(small.backup, "--apply", "plan.json", is_terminal=True)
    assert (way_on(refused), small.policies) == (["--accept", check], {"live"})


def test_a_plan_with_an_accepted_error_ends_with_a_command_that_works(small):
    cause(small, OTHER_CLUSTER)
    assert run("restore", small.backup, "--plan").status == 1
    planned = restore(small.backup, "--plan", "-o", "plan.json", "--accept", OTHER_CLUSTER)
    assert planned.status == 0
    run(*shlex.split(planned.out.splitlines()[-1].partition(": snapkit ")[2]))
    assert small.policies == {"backup"}


@pytest.mark.runs("always", cases=3)
@pytest.mark.parametrize(
    ("backup", "is_in_use", "errors"),
    [
        (small_state("backup", 10, STAGING), False, []),
        (copy_of_backup(REDACTED), False, []),
        (copy_of_backup(REDACTED), True, [COPY]),
        (copy_of_backup(SALVAGED | {LACKS_RECORDS: False}), True, []),
    ],
    ids=["new servers", "redacted on new servers", "redacted", "salvaged without loss"],
)
def test_only_a_restore_that_destroys_something_has_an_error(small, backup, is_in_use, errors):
    if is_in_use:
        put_in_use(small)
    assert [error.check for error in snapkit.plan_restore(small.client, backup).errors()] == errors


@pytest.mark.parametrize("check", DELIBERATE)
def test_an_accepted_error_does_not_stop_the_resume(small, check):
    cause(small, check)
    small.interrupt(is_applied=False, accept=[check])
    small.resume()
    assert small.policies == {"backup"}


@pytest.mark.parametrize("check", DELIBERATE)
@pytest.mark.parametrize("is_person", [False, True])
def test_a_repeated_upload_needs_consent_to_an_error_that_its_journal_lacks(small, prompt, check, is_person):
    cause(small, check)
    with mock.patch("snapkit.restore.planning.preflight.deliberate_errors", return_value=[]):
        small.interrupt(is_applied=False)
    refused = restore("--resume", small.journal)
    assert (way_on(refused), small.policies) == (["--accept", check], {"live"})
    resumed = restore("--resume", small.journal, *(() if is_person else way_on(refused)), is_terminal=is_person)
    assert (SHOWN[check] in resumed.err, prompt.called, small.policies) == (is_person, is_person, {"backup"})


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("is_person", [False, True])
def test_a_rollback_needs_consent_to_undo_a_lock_out(small, prompt, is_person):
    small.apply()
    lock_out()
    command = "--rollback", small.journal
    refused = restore(*command, "--confirm", CONFIRM)
    assert (way_on(refused), small.policies) == (["--accept", WOULD_UNDO], {"backup"})
    again = restore(*command, *(() if is_person else ("--confirm", CONFIRM, *way_on(refused))), is_terminal=is_person)
    assert (SHOWN[WOULD_UNDO] in again.err, small.policies) == (is_person, {"live"})


@pytest.mark.parametrize(("dialog", "is_late"), [(NotebookDialog, True), (Dialog, False)], ids=["late", "unattended"])
def test_a_rollback_accepts_only_the_lock_out_that_a_person_has_seen(small, dialog, is_late):
    small.apply()
    dialog = dialog()
    if not is_late:
        lock_out()
    with pytest.raises(ConfirmationError):
        small.roll_back(confirm=None, dialog=dialog)
    lock_out()
    with pytest.raises(PreflightError, match=WOULD_UNDO):
        small.roll_back(dialog=dialog)
    assert small.policies == {"backup"}


def test_an_interrupted_rollback_keeps_the_consent_of_its_prompt(small):
    small.apply()
    lock_out()
    dialog = NotebookDialog()
    with pytest.raises(ConfirmationError):
        small.roll_back(confirm=None, dialog=dialog)
    with pytest.raises(KeyboardInterrupt):
        small.roll_back(client=failing(small, KeyboardInterrupt(), swaps=False), dialog=dialog)
    small.resume()
    assert small.policies == {"live"}


@pytest.mark.runs("always")
def test_a_raise_of_the_index_does_not_undo_a_lock_out(small):
    small.apply()
    lock_out()
    with mock.patch("snapkit.restore.restore.carry_out", lambda session, _: raised_index.raise_index(session)):
        with pytest.raises(RestoreError, match=WOULD_UNDO):
            small.resume(allow_changes=True)
        small.resume(allow_changes=True, accept=[WOULD_UNDO])
    assert small.steps.count("raise-index done") == 1


def test_a_misspelled_check_is_refused(small):
    for mode in (["--plan"], ["--confirm", CONFIRM]):
        assert WOULD_UNDO in failed(restore(small.backup, *mode, "--accept", "preflight.lockout"))
    with pytest.raises(snapkit.SnapshotError, match="no check 'all'"):
        small.apply(accept=["all"])
    assert small.policies == {"live"}
    small.apply()
    with pytest.raises(snapkit.SnapshotError, match="no check 'all'"):
        small.roll_back(accept=["all"])
    assert small.policies == {"backup"}


@pytest.mark.runs("always")
@pytest.mark.parametrize("error", [typer.Abort, ZeroDivisionError], ids=["end of the input", "crash"])
def test_a_command_that_ends_before_its_upload_never_exits_with_1(small, prompt, error):
    prompt.side_effect = error
    assert (restore(small.backup, is_terminal=True).status, small.policies) == (2, {"live"})
