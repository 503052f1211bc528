"""What the prompts take as an answer, and what a command finds of an interrupted one."""

import os
import select
from unittest import mock

import pytest
import typer

from snapkit.cli.commands.restore_dialog import TerminalDialog, ask, ask_for_id
from snapkit.restore import procedure
from snapkit.restore.dialog import RestartOffer
from snapkit.restore.options import Options
from snapkit.restore.upload.before.interrupted_restores import find_interrupted, was_prompted

pytestmark = pytest.mark.runs("always")


def interrupt(runs, **options):
    with (
        mock.patch("snapkit.restore.procedure.check_state", side_effect=KeyboardInterrupt),
        pytest.raises(KeyboardInterrupt),
    ):
        runs.apply(**options)


@pytest.mark.runs("ci")
def test_only_the_latest_restore_of_these_servers_counts_as_interrupted(runs):
    new = runs.journal.with_name("new.jsonl")
    new.with_name("events.jsonl").write_text("[1]\n")
    interrupt(runs)
    assert find_interrupted(runs.client, new).journal == runs.journal
    with mock.patch(
        "snapkit.restore.upload.before.interrupted_restores.live_server_ids", return_value=frozenset(["other"])
    ):
        assert find_interrupted(runs.client, new) is None
    runs.apply(journal=new, allow_changes=True)
    assert find_interrupted(runs.client, new) is None


@pytest.mark.runs("ci")
@pytest.mark.parametrize("is_person", [True, False])
def test_the_journal_tells_a_person_from_a_script_with_a_terminal(runs, is_person):
    dialog = TerminalDialog(may_offer=True)
    if is_person:
        dialog.prompted()
    interrupt(runs, dialog=dialog)
    assert was_prompted(runs.journal) is is_person


def test_keys_that_were_typed_early_answer_nothing(monkeypatch):
    ours, theirs = os.openpty()
    confirm = typer.confirm

    def decline(*arguments, **options):
        os.write(ours, b"n\n")
        return confirm(*arguments, **options)

    monkeypatch.setattr(typer, "confirm", decline)
    with os.fdopen(ours), os.fdopen(theirs) as terminal:
        monkeypatch.setattr("sys.stdin", terminal)
        os.write(ours, b"\ny\n")
        assert ask("Restart it?", default=True) is False


@pytest.mark.parametrize(("early", "answer"), [(b"\ny\nxx", "0123abcd"), (b"\nf806eeae\n", "f806eeae")])
def test_only_an_id_can_be_typed_before_its_prompt(monkeypatch, early, answer):
    ours, theirs = os.openpty()

    def type_id(*_, **__):
        os.write(ours, b"0123abcd\n")
        return input()

    monkeypatch.setattr(typer, "prompt", type_id)
    monkeypatch.setattr("sys.stderr.isatty", lambda: True, raising=False)
    with os.fdopen(ours), os.fdopen(theirs) as terminal:
        monkeypatch.setattr("sys.stdin", terminal)
        os.write(ours, early)
        assert ask_for_id("Type the ID") == answer


def test_an_id_that_was_typed_early_accepts_no_error(monkeypatch):
    ours, theirs = os.openpty()
    monkeypatch.setattr(typer, "prompt", lambda *_, **__: os.write(ours, b"no\n") and input())
    monkeypatch.setattr("sys.stderr.isatty", lambda: True, raising=False)
    with os.fdopen(ours), os.fdopen(theirs) as terminal:
        monkeypatch.setattr("sys.stdin", terminal)
        os.write(ours, b"f806eeae\n")
        select.select([terminal], [], [])
        assert ask_for_id("Type the ID", accepts_errors=True) == "no"


def test_ctrl_c_declines_the_later_questions_too(monkeypatch):
    monkeypatch.setattr(typer, "confirm", mock.Mock(side_effect=[typer.Abort, True]))
    dialog = TerminalDialog(may_offer=True)
    offer = RestartOffer((("shop", "web"),), (), default=True)
    assert [dialog.accepts(offer), dialog.accepts(offer)] == [False, False]


@pytest.mark.parametrize(("is_person", "raise_index"), [(True, False), (False, False), (True, True)])
def test_on_new_servers_a_prompt_implies_the_repair_that_spares_sticky_jobs(is_person, raise_index):
    session = mock.MagicMock(has_new_servers=True, dialog=TerminalDialog(may_offer=False))
    session.run.options = Options(raise_index=raise_index)
    session.done_since_upload.return_value = []
    session.identify_state.return_value = "sent", None
    session.dialog.was_prompted = is_person
    steps = ("replace_state", "check_state", "wake_clients", "repair_jobs", "check_goal", "finish")
    mocks = {step: mock.MagicMock() for step in steps}
    with mock.patch.multiple(procedure, has_unknown_clients=lambda _: True, **mocks):
        procedure.carry_out(session)
    repairs = [call.kwargs["awaits_data"] for call in mocks["repair_jobs"].call_args_list]
    assert repairs == ([True] if is_person and not raise_index else [])
