"""What a terminal shows and asks after an upload."""

import io

import pytest

from snapkit.cli.restore_dialog import TerminalDialog
from snapkit.restore import procedure
from snapkit.restore.dialog import RestartOffer
from snapkit.restore.messages import CHECKS
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.screens.outcome_screen import finding_lines, outcome_screen
from tests.restore.recovery import FOLLOWS, IGNORES, REPAIR
from tests.restore.test_singleton_wait import offered


def shown(recovery, steps, findings=()):
    """Return the lines of the screen, with single spaces, and the text of its file."""
    checked = recovery.checked.with_findings(findings)
    report = checked.report
    routine = tuple(procedure._routine_findings(recovery.replacement, checked))
    results = {"ok": report.ok, "state_ok": report.state_ok, "next_steps": tuple(steps), "_routine": routine}
    outcome = Outcome("restored", "", report, None, "j", "HEAD", "", checked.workloads, **results)
    screen = outcome_screen(recovery.replacement, checked, outcome)
    return [" ".join(line.split()) for line in screen.lines(file="FILE")], "\n".join(screen.commands)


def test_each_job_has_one_row_and_data_comes_before_the_restart(recovery):
    recovery.release("web")
    recovery.release("ingress", kind="system", port=443)
    recovery.release("db", sticky=True)
    recovery.release("queue", sticky=True)
    offered(recovery)
    lines, commands = shown(recovery, recovery.steps)
    assert list(filter(None, lines)) == [
        "Restored, NOT FINISHED: 1 of 4 jobs running.",
        "db, queue down waiting for data. A restart now means an old or empty disk",
        "ingress down waiting for an agent restart on n0, after step 2",
        "Next:",
        "1. Unpack 2 saved disks on n0: step 1 of the commands.",
        "2. Restart the lost jobs.",
        REPAIR,
        "The commands are in FILE",
    ]
    assert all(step.command in commands.splitlines() for step in recovery.steps[:2])


@pytest.mark.parametrize("sticky", [True, False])
def test_on_new_servers_the_steps_keep_the_numbers_of_the_plan(recovery, sticky):
    recovery.lose("db", sticky=sticky)
    recovery.upload()
    lines, commands = shown(recovery, recovery.check(IGNORES))
    assert [line[0] for line in lines if line[1:2] == "."] == ["3", "4", "5"]
    assert ("BACKUP=/backups/night.snap NODES='n0 n1'" in commands) is sticky
    assert "0 not running, 0 unknown, 1 may still run in a newer version" in recovery.checked.workloads.summary
    assert "not running" not in recovery.checked.verdict


def test_a_long_command_goes_into_the_file(recovery):
    recovery.lose("db", sticky=True, port=5432)
    recovery.upload()
    steps = recovery.check(FOLLOWS)
    lines, commands = shown(recovery, steps)
    assert f"# Step 1\n{steps[0].command}" in commands
    assert steps[0].command not in lines


def test_each_check_reaches_the_last_screen(recovery):
    recovery.has_new_servers = False
    recovery.upload()
    recovery.check()
    without, _ = shown(recovery, [])
    assert any(line.startswith("Later: restart proxies") for line in without), "this stands for check.index"
    for name, check in CHECKS.items():
        # `check.restart-clients` is a numbered step, so no last screen has it.
        if name.startswith("check.") and name not in ("check.restart-clients", "check.index"):
            lines, _ = shown(recovery, [], [check.finding("here", "MESSAGE.")])
            assert any("MESSAGE" in line or line.startswith("Later:") for line in set(lines) - set(without)), name


@pytest.mark.essential
@pytest.mark.parametrize(("name", "commands"), [("web", ["nomad job status web"]), ("`nomad job stop db`", [])])
def test_a_command_stands_alone_unless_a_name_could_pose_as_one(name, commands):
    finding = CHECKS["check.blocked"].finding(f"job {name}", "It is blocked.", "See `nomad job status web` for more")
    assert [line.text for line in finding_lines([finding], "") if line.kind == "command"] == commands


@pytest.mark.essential
@pytest.mark.parametrize(
    ("typed", "default", "answer"), [("\n", True, True), ("\n", False, False), ("y\n", False, True), ("", True, False)]
)
def test_enter_takes_the_default_and_the_end_of_the_input_means_no(monkeypatch, typed, default, answer):
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    assert TerminalDialog(may_offer=True).accepts(RestartOffer((("shop", "web"),), (), default)) is answer


@pytest.mark.essential
@pytest.mark.parametrize(("may_offer", "is_terminal"), [(True, True), (True, False), (False, True)])
def test_only_a_prompt_on_a_terminal_allows_an_offer(monkeypatch, may_offer, is_terminal):
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal, raising=False)
    dialog = TerminalDialog(may_offer=may_offer)
    assert not dialog.offers_restart
    dialog.prompted()
    assert dialog.offers_restart is (may_offer and is_terminal)
