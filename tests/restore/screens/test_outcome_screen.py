"""What a terminal shows and asks after an upload."""

import io
import re
from dataclasses import replace

import pytest

from snapkit._internal.remedies import advice_for
from snapkit.cli.commands.restore_dialog import TerminalDialog
from snapkit.restore.dialog import RestartOffer
from snapkit.restore.messages import CHECKS
from snapkit.restore.screens.lines import Line, laid_out
from snapkit.restore.screens.outcome_screen import finding_lines
from snapkit.restore.sticky_disks.arrival import Arrival
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk
from tests.restore.recovery import FOLLOWS, IGNORES, REPAIR, offered, shown


def test_each_job_has_one_row_and_data_comes_before_the_restart(recovery):
    recovery.has_tar_commands = True
    recovery.release("web")
    recovery.release("ingress", kind="system", port=443)
    recovery.release("db", sticky=True)
    recovery.release("queue", sticky=True)
    offered(recovery)
    lines, commands = shown(recovery, recovery.steps)
    assert list(filter(None, lines)) == [
        "Restored, NOT FINISHED: 1 of 4 jobs running.",
        "2 jobs are lost: Nomad lists allocations as running whose tasks have ended.",
        "JOB NOW NEXT",
        "db, queue down waiting for data. If you restart it now, it gets an old or empty disk",
        "ingress down waiting for an agent restart on n0, after step 2",
        "Next:",
        '1. Unpack 2 saved disks on n0. Paste the commands that are marked "Step 1".',
        "2. Restart the lost jobs.",
        REPAIR,
        "The commands are in FILE",
    ]
    assert all(step.command in commands.splitlines() for step in recovery.steps[:2])


@pytest.mark.parametrize(("sticky", "first"), [(True, 1), (False, 3)])
def test_on_new_servers_the_steps_keep_the_numbers_of_the_plan(recovery, sticky, first):
    recovery.lose("db", sticky=sticky)
    recovery.upload()
    lines, _ = shown(recovery, recovery.check(IGNORES))
    assert numbers(lines) == [f"{number}." for number in range(first, 5)]
    assert done(lines) == (["2."] if sticky else []), "snapkit does not know whether the data was saved"
    assert recovery.journal.path.with_name("j.disks.txt").exists() is sticky
    assert "0 not running, 0 unknown, 1 may still run in a newer version" in recovery.checked.workloads.summary
    assert "not running" not in recovery.checked.verdict


@pytest.mark.parametrize("is_in_backup", [False, True])
def test_a_run_that_was_launched_after_the_upload_is_no_job_of_the_restore(recovery, is_in_backup):
    recovery.lose("web")
    recovery.upload()
    run = "report/periodic-60"
    (waiting,) = recovery.cluster.add_job(run, ["n0"], kind="batch")
    recovery.cluster.job_specs[run]["ParentID"] = "report"
    recovery.cluster.allocs[waiting]["ClientStatus"] = "pending"
    recovery.goals.children = {("default", run)} if is_in_backup else set()
    lines, _ = shown(recovery, recovery.check(IGNORES))
    assert (len(recovery.checked.workloads.jobs), run in " ".join(lines)) == (1 + is_in_backup, is_in_backup)


def test_no_outcome_names_a_saved_copy_without_a_list(recovery):
    recovery.lose("db", sticky=True)
    recovery.upload()
    shown(recovery, recovery.check(IGNORES))
    recovery.check(FOLLOWS)
    (warning,) = recovery.findings("check.job-data").values()
    assert ("keep" in warning.message.lower(), "knows of no saved disk" in warning.message) == (False, True)


@pytest.mark.runs("always")
def test_a_script_gets_the_command_for_a_sticky_job_with_a_static_port_in_the_file(recovery):
    recovery.has_new_servers = False
    recovery.lose("db", sticky=True, port=5432)
    recovery.upload()
    steps = recovery.check(FOLLOWS)
    lines, commands = shown(recovery, steps)
    assert f": 'Step 1'\n{steps[0].command}" in commands
    assert (steps[0].command in lines, recovery.restarted) == (False, set())


def numbers(lines):
    return [line.split()[0] for line in lines if re.match(r"[\d.]+\. ", line)]


def done(lines):
    return numbers(line for line in lines if ". Done" in line)


def test_the_list_after_the_last_step_of_the_plan_begins_at_1(recovery):
    recovery.lose("db", sticky=True, port=5432)
    recovery.lose("queue", sticky=True, port=5672)
    recovery.upload()
    recovery.session.dialog.was_prompted = True
    lines, _ = shown(recovery, recovery.check(IGNORES))
    script = recovery.session.sticky_script
    assert lines.index(script.command("save")) < lines.index(script.command("put-back")) < lines.index(REPAIR)
    assert numbers(shown(recovery, recovery.check(FOLLOWS))[0]) == ["1.", "2."]
    assert numbers(shown(recovery, recovery.check())[0]) == ["1."]


def test_an_unplanned_step_does_not_move_the_numbers_of_the_plan(recovery):
    recovery.upload()
    lines, _ = shown(recovery, recovery.check(silent={"n1"}))
    assert numbers(lines) == ["3.1.", "3.2.", "4."]


@pytest.mark.parametrize(
    ("progress", "unsaved", "expected"),
    [
        ("ready", False, ["1.", "2.", "3."]),
        ("unknown", False, ["1.", "2.", "3."]),
        ("ready", True, ["2.", "3."]),
    ],
)
def test_a_step_is_done_only_if_that_was_read(recovery, progress, unsaved, expected):
    recovery.lose("db", sticky=True)
    (target,) = recovery.cluster.allocs
    recovery.lose("queue", sticky=unsaved)
    recovery.upload()
    disk = SavedDisk("default", "db.g[0]", "n0", "newer", "n0", target)
    recovery.journal.write("probe", "done", obeying=["n0", "n1"], ignoring=[])
    repair = recovery.check()[-1]
    recovery.session.record_disks(DiskRecord((disk,)))
    recovery.checked = replace(recovery.checked, arrivals=[Arrival(disk, ("default", "db"), progress, "n0")])
    lines, _ = shown(recovery, [repair])
    assert (numbers(lines), done(lines)) == (["1.", "2.", "3.", "4."], expected)
    assert ("Done: the replicas have 1 of 1 saved disk." in lines) is (progress == "ready")


@pytest.mark.parametrize("front_end", ["command", "runbook"])
def test_the_saved_data_and_the_repair_are_one_step_and_in_a_shell_one_command(recovery, front_end):
    recovery.lose("db", sticky=True)
    recovery.upload()
    *steps, put_back, repair = recovery.check(IGNORES)
    with advice_for(front_end):
        lines, _ = shown(recovery, [*steps, put_back._replace(command="bash s put-back"), repair])
    assert numbers(lines)[-2:] == ["3.", "4."]
    commands = [line for line in lines if "put-back" in line or REPAIR in line]
    assert commands == ([f"bash s put-back && {REPAIR}"] if front_end == "command" else ["bash s put-back", REPAIR])


def test_only_a_probe_shows_that_an_agent_needs_no_second_restart(recovery):
    recovery.upload()
    first = recovery.check()
    shown(recovery, first)
    warned = [
        any("if you already have" in step.text for step in steps if step.restart_nodes)
        for steps in (first, recovery.check(), recovery.check(IGNORES))
    ]
    assert warned == [False, True, False]


@pytest.mark.parametrize(
    ("probes", "promise"), [(None, "DOWN ON ALL NODES after step 3"), (IGNORES, "starts at step 3")]
)
def test_a_system_job_is_promised_for_the_restart_only_if_it_was_repaired(recovery, probes, promise):
    recovery.lose("ingress", kind="system", port=443)
    recovery.lose("db", sticky=True)
    recovery.upload()
    lines, _ = shown(recovery, recovery.check(probes))
    assert promise in next(line for line in lines if line.startswith("ingress"))


def test_a_job_that_was_down_in_the_backup_is_not_promised_for_the_restart(recovery):
    recovery.lose("big")
    recovery.upload()
    steps = recovery.check(IGNORES)
    unplaced = {("default", "big"): "starting"}
    workloads = replace(recovery.checked.workloads, allocations=(), jobs=unplaced, down_before=frozenset(unplaced))
    recovery.checked = replace(recovery.checked, workloads=workloads)
    lines, _ = shown(recovery, steps)
    assert "already down in the backup" in next(line for line in lines if line.startswith("big"))


@pytest.mark.parametrize(("is_rollback", "state"), [(False, "backup"), (True, "safety snapshot")])
def test_the_repair_names_the_stopped_jobs_that_it_would_start(recovery, is_rollback, state):
    recovery.is_rollback = is_rollback
    recovery.release("web")
    recovery.lose("purged")
    offered(recovery, answer=False)
    (repair,) = (step for step in recovery.steps if step.kind == "repair")
    assert f"also starts jobs that were stopped since the {state}: default/purged." in repair.text


def test_a_quoted_command_is_never_broken():
    lines = laid_out([Line("Stop the job with `nomad job stop -detach db` now.")], 24)
    assert "  `nomad job stop -detach db`" in lines


def test_the_restart_that_frees_stopped_allocations_is_due_before_a_drain(recovery):
    recovery.has_new_servers = False
    recovery.lose("web")
    recovery.upload()
    lines, _ = shown(recovery, recovery.check(FOLLOWS))
    (finding,) = recovery.findings("check.job-leftovers").values()
    assert "before the node's next drain" in finding.advice
    assert "before the node's next drain" in " ".join(lines)


def test_only_a_job_that_was_down_in_the_backup_is_described_so(recovery):
    recovery.has_new_servers = False
    cluster = recovery.cluster
    for name in ("was-down", "was-up"):
        cluster.add_job(name, ["n0"])
    recovery.upload()
    cluster.add_job("newer", ["n0"])
    cluster.allocs.clear()
    goals = recovery.goals.jobs
    goals["default", "was-down"] = replace(goals["default", "was-down"], ran=0)
    lines, _ = shown(recovery, recovery.check())
    findings = recovery.checked.report.finding_list
    assert {each.job[1]: "already down" in each.message for each in findings} == {
        "was-down": True,
        "was-up": False,
        "newer": False,
    }
    assert "Already down in the backup: was-down." in lines


def test_a_job_that_is_pending_on_a_replaced_node_waits_for_the_purge(recovery):
    cluster = recovery.cluster
    (pending,) = cluster.add_job("report", ["n0"], kind="batch")
    cluster.allocs[pending]["ClientStatus"] = "pending"
    new_node = cluster.node_stubs.pop("n1")
    recovery.upload()
    cluster.node_stubs["n1"] = new_node
    cluster.silent = {"n0"}
    lines, _ = shown(recovery, recovery.check(("not probed", "accepts")))
    assert "report down waiting for its old node, until step 3 purges it" in lines
    assert not any("is starting" in line for line in lines)


def test_each_check_reaches_the_last_screen(recovery):
    recovery.has_new_servers = False
    recovery.upload()
    recovery.check()
    without, _ = shown(recovery, [])
    assert any(line.startswith("Restart programs that watch") for line in without), "this stands for check.index"
    for name, check in CHECKS.items():
        # `check.restart-clients` is a numbered step, so no last screen has it. Only the first one has counts.
        # The servers that were not compared are left to the journal.
        elsewhere = ("check.restart-clients", "check.index", "check.counts", "check.server-not-compared")
        if name.startswith("check.") and name not in elsewhere:
            lines, _ = shown(recovery, [], [check.finding("here", "MESSAGE.")])
            assert any("MESSAGE" in line or "still reserves" in line for line in set(lines) - set(without)), name


def test_only_the_command_of_a_finding_stands_alone():
    finding = CHECKS["check.blocked"].finding("job `nomad job stop db`", "Blocked.", "See `nomad job status` for more")
    lines = finding_lines([replace(finding, command="nomad job status")])
    assert [line.text for line in lines if line.kind == "command"] == ["nomad job status"]


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("typed", "default", "answer"), [("\n", True, True), ("\n", False, False), ("y\n", False, True), ("", True, False)]
)
def test_enter_takes_the_default_and_the_end_of_the_input_means_no(monkeypatch, typed, default, answer):
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    assert TerminalDialog(may_offer=True).accepts(RestartOffer((("shop", "web"),), (), default)) is answer


@pytest.mark.runs("always")
@pytest.mark.parametrize(("may_offer", "is_terminal"), [(True, True), (True, False), (False, True)])
def test_only_a_prompt_on_a_terminal_allows_an_offer(monkeypatch, may_offer, is_terminal):
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal, raising=False)
    dialog = TerminalDialog(may_offer=may_offer)
    assert not dialog.offers_restart
    dialog.prompted()
    assert dialog.offers_restart is (may_offer and is_terminal)
