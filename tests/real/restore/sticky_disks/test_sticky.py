"""Ways to lose a sticky disk, on real Nomad. Each ends with the data in place, a refusal, or the path of a copy."""

import json
import os
import re
from contextlib import contextmanager
from pathlib import Path

import pytest

from snapkit.restore.messages import save_disk_command
from tests.cli import run
from tests.restore.sticky_site import RESUME, WRITER, needs_clients, rows_in, script, sticky_site
from tests.restore.terminal import at_terminal
from tests.support.agents import installed, until
from tests.support.machines import assert_survives_restart, rotate_signing_key
from tests.support.ports import free_port
from tests.support.reports import wait_for_last_reports
from tests.support.shells import paste, pause

pytestmark = needs_clients

UNDO = ("restore", "--rollback", "restore.jsonl")


@pytest.fixture
def site(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "one") as site:
        yield site


def finish(outcome):
    """Put the data back as an outcome says, and restart the jobs."""
    output = script("put-back", outcome.out)
    ran = run(*RESUME, "--restart-lost")
    assert (ran.status, "check.job-data" in ran.out) == (0, False), ran
    return output


@contextmanager
def across_a_rotation(site, release):
    """Have the upload in the block delete the key of the node's identity, and restart the server afterwards."""
    if release == "1.4.9":  # Its nodes have no identities.
        yield
        return
    rotate_signing_key(site.client)
    yield
    assert_survives_restart(site.server, "db")


def test_a_reschedule_after_the_save_stops_the_upload_and_a_cancel_undoes_the_save(site):
    site.live_a_day(db="one", other="one")

    def save_and_reschedule():
        script("save", "bash restore.disks.txt save")
        site.client.put(f"/v1/allocation/{site.current('db')['ID']}/stop", {})
        site.wait_for_rows(db="122")
        return f"{site.confirmation}\n"

    status, screen = at_terminal(["restore", "night.snap", "--journal", "restore.jsonl"], [save_and_reschedule], {})
    assert (status, re.findall(r"nothing was sent: .* job default/(\w+)", screen)) == (2, ["db"]), screen
    script("cancel", screen)
    assert list(site.nodes["one"].data.glob("alloc/*.keep")) == []
    assert (site.rows("db"), site.rows("other")) == ("122", "12")


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("release", ["1.11.3", "1.4.9"])  # The latter has no `operator client-state`.
def test_an_undo_takes_the_disk_that_runs_and_not_the_dead_one_beside_it(tmp_path, monkeypatch, release):
    monkeypatch.setenv("NOMAD_BIN", installed(release))
    with sticky_site(tmp_path, monkeypatch, "one") as site:
        site.release(1, db="one")
        site.client.save("night.snap")
        site.release(2, db="one")
        with across_a_rotation(site, release):
            site.plan_and_save()
            finish(site.apply())
            site.wait_for_rows(db="121")

        refused = run(*UNDO, "--confirm", site.confirmation)
        assert (refused.status, site.rows("db")) == (2, "121"), refused
        with across_a_rotation(site, release):
            script("save", refused.err)
            finish(run(*UNDO, "--confirm", site.confirmation))
            site.wait_for_rows(db="1212")


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("release", ["1.11.3", "1.4.9"])
def test_the_disks_in_an_alloc_dir_are_missed_aloud_and_saved_through_a_link(tmp_path, monkeypatch, release):
    monkeypatch.setenv("NOMAD_BIN", installed(release))
    alloc_dir = tmp_path / "big-disk"
    with sticky_site(tmp_path, monkeypatch, "one", alloc_dir=str(alloc_dir)) as site:
        usual = site.nodes["one"].data / "alloc"
        usual.symlink_to(alloc_dir)
        site.live_a_day(db="one")
        usual.unlink()
        usual.mkdir()
        plan = run("restore", "night.snap", "--plan", "-o", "plan.json").out
        assert str(alloc_dir / site.current("db")["ID"]) in script("save", plan, status=1)

        usual.rmdir()
        usual.symlink_to(alloc_dir)
        script("save", plan)
        outcome = site.apply()
        script("save", plan)  # The servers now list an allocation as running that the client has collected.
        finish(outcome)
        site.wait_for_rows(db="121")


@pytest.mark.runs("release")
def test_an_undo_does_not_take_an_empty_canary_for_a_replica_without_its_data(site):
    site.live_a_day(db="one")
    site.start_canary("db", 3)
    site.plan_and_save()
    script("put-back", site.apply().out)
    run(*RESUME, "--restart-lost")
    site.wait_for_rows(db="121")

    script("save", run(*UNDO, "--confirm", site.confirmation).err)
    assert script("put-back", run(*UNDO, "--confirm", site.confirmation).out).count("copied") == 1
    run(*RESUME, "--restart-lost")
    until(lambda: site.all_rows("db") == ["1212", "3"])
    checked = run(*RESUME)
    assert checked.status == 0, checked


def test_a_job_that_an_agent_restart_has_started_empty_is_an_error_and_keeps_its_files(site):
    site.live_a_day(db="one")
    site.plan_and_save()
    outcome = site.apply()
    site.restart_agent("one")
    site.wait_for_rows(db="1")
    assert "already runs" in script("put-back", outcome.out, status=1)
    assert site.rows("db") == "1"

    error = r"error: check.job-data: .* WITHOUT .*\$DATA_DIR/(\S+) on one"
    copy = until(lambda: re.search(error, run(*RESUME).out))[1]
    assert rows_in(site.nodes["one"].data / copy) == "12"
    assert run(*RESUME).status == 1
    accepted = run(*RESUME, "--restart-job", "db")
    assert (accepted.status, "warning: check.job-data" in accepted.out) == (0, True), accepted


@pytest.mark.runs("release")
def test_a_held_job_blocks_another_restore_and_gets_its_own_disk_back_in_an_undo(site):
    site.live_a_day(db="one")
    site.plan_and_save()
    held = site.apply("--restart-lost")
    assert (held.status, site.rows("db")) == (1, ""), held
    assert "NOT CANCELLED" in script("cancel", "bash plan.disks.txt cancel", status=1)
    again = run("restore", "night.snap", "--confirm", site.confirmation, "--accept", "preflight.data-lost")
    assert (again.status, "db.g[0]" in again.err) == (2, True), again

    undone = run(*UNDO, "--confirm", site.confirmation, "--restart-lost")
    assert (undone.status, "check.data-lost" in undone.out) == (1, False), undone
    finish(undone)
    site.wait_for_rows(db="122")


def change_task(site, job, **fields):
    """Run release 2 of a job, whose task has other fields."""
    record = site.client.get(f"/v1/job/{job}").value
    record["TaskGroups"][0]["Tasks"][0] |= {"Env": {"RELEASE": "2"}, **fields}
    site.client.put("/v1/jobs", {"Job": record})
    until(lambda: (stub := site.current(job)) and stub["JobVersion"] == record["Version"] + 1)
    pause()


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("release", ["1.11.3", "1.4.9"])
def test_a_renamed_task_keeps_its_files_through_a_restore_and_its_undo(tmp_path, monkeypatch, release):
    def rows_of(task):
        file = site.nodes["one"].data / "alloc" / site.current("db")["ID"] / task / "local/rows"
        return file.read_text().split() if file.exists() else []

    monkeypatch.setenv("NOMAD_BIN", installed(release))
    with sticky_site(tmp_path, monkeypatch, "one") as site:
        site.release(1, db="one")
        site.client.save("night.snap")
        change_task(site, "db", Name="renamed")  # Nomad itself gives it an empty directory.
        site.plan_and_save()
        finish(site.apply())
        until(lambda: rows_of("t") == ["2", "1"])

        script("save", run(*UNDO, "--confirm", site.confirmation).err)
        finish(run(*UNDO, "--confirm", site.confirmation))
        until(lambda: rows_of("renamed") == ["2", "1", "2"])


def test_a_second_restore_waits_for_a_disk_that_the_first_has_left_over_and_hands_it_on(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "one") as site:
        site.release(1, other="one")
        site.client.save("night.snap")
        site.release(1, db="one")
        slow_writer = {"command": "/bin/sh", "args": ["-c", f"trap '' INT TERM; {WRITER}"]}
        change_task(site, "db", Config=slow_writer, KillTimeout=25 * 10**9)
        site.client.save("noon.snap")
        site.plan_and_save()
        site.apply()
        assert site.processes("db") == 1

        # The restore sees the end of the task at once, while the client still holds its last report.
        monkeypatch.setattr("snapkit.restore.clients.wait_for_removed_tasks.POLL_INTERVAL", 0.02)
        second = run("restore", "noon.snap", "--confirm", site.confirmation, "--journal", "second.jsonl")
        assert site.processes("db") == 0
        script("put-back", second.out)
        assert run("restore", "--resume", "second.jsonl", "--restart-lost").status == 0
        site.wait_for_rows(db="122")


def test_on_a_client_above_its_limit_the_allocation_starts_in_place_even_after_a_kill(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "full") as site:
        site.live_a_day(db="full")
        rows = site.rows("db")  # Here, the release itself can lose the disk.
        site.plan_and_save()
        script("put-back", site.apply().out)
        restored = site.current("db")["ID"]
        steps = json.loads(run(*RESUME, "--restart-lost", "--json").out)["NextSteps"]
        assert [step["RestartNodes"] for step in steps if step["RestartNodes"]] == [["full"]]
        pause()
        site.restart_agent("full", graceful=False)
        site.wait_for_rows(db=f"{rows}1")
        assert (run(*RESUME, "--restart-lost").status, site.current("db")["ID"]) == (0, restored)


@pytest.mark.runs("release")
def test_the_disk_that_a_move_without_migrate_has_left_behind_is_named_and_kept(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "one", "two") as site:
        site.release(1, db="one")
        site.client.save("night.snap")
        site.release(2, db="two")
        assert "db.g[0] (on one)" in site.plan_and_save()
        aside = re.search(r"WARNING: .* on one, in (\S+)", finish(site.apply()))[1]
        assert rows_in(aside) == "1"
        site.wait_for_rows(db="21")


@pytest.mark.parametrize("release", ["1.9.7", "1.11.3"])  # Only the former reports an allocation as it collects it.
def test_a_sticky_system_job_keeps_its_data_between_slow_steps(tmp_path, monkeypatch, release):
    monkeypatch.setenv("NOMAD_BIN", installed(release))
    one_address = [{"ipv4": {"cidr": "127.0.0.1/32"}}]  # Otherwise, the replacement gets its port at ::1.
    with sticky_site(tmp_path, monkeypatch, "one", host_network=one_address) as site:
        site.release(1, agent="one", system_port={"Label": "p", "Value": free_port(), "HostNetwork": "ipv4"})
        site.client.save("night.snap")
        site.client.delete("/v1/job/agent")
        until(lambda: {stub["ClientStatus"] for stub in site.client.get("/v1/allocations").value} == {"complete"})
        wait_for_last_reports(site.client, tmp_path)
        run("restore", "night.snap", "--plan", "-o", "plan.json")
        outcome = site.apply("--restart-lost", "--json").out
        steps = json.loads(outcome)["NextSteps"]
        assert any("/gc?" in step["Command"] for step in steps), f"{outcome}{site.client.get('/v1/allocations').value}"

        on_node = os.environ | {"DATA_DIR": str(site.nodes["one"].data), "SAVE_DIR": str(tmp_path)}
        for step in steps[:-1]:
            if step["RestartNodes"]:
                site.restart_agent("one")
            elif step["Command"]:
                paste(step["Command"], env=on_node, check=True)
            pause()
        assert run(*RESUME, "--restart-lost").status == 0
        site.wait_for_rows(agent="11")


def test_a_restore_that_version_0_9_0_has_planned_is_finished_with_its_tar_file(site, tmp_path, monkeypatch):
    site.live_a_day(db="one")
    run("restore", "night.snap", "--plan", "-o", "plan.json")
    plan = json.loads(Path("plan.json").read_text())
    del plan["live"]["clients"], plan["archive"]["script"]
    Path("plan.json").write_text(json.dumps(plan))
    monkeypatch.setenv("DATA_DIR", str(site.nodes["one"].data))
    monkeypatch.setenv("SAVE_DIR", str(tmp_path))
    paste(save_disk_command(site.current("db")["ID"]), check=True)
    site.client.delete("/v1/job/db")
    # The client sends its reports in batches. One that arrives after the restore would end the backup's allocation.
    until(lambda: {stub["ClientStatus"] for stub in site.client.get("/v1/job/db/allocations").value} == {"complete"})

    command = ["restore", "night.snap", "--apply", "plan.json", "--allow-changes"]  # The job was stopped since.
    status, screen = at_terminal(command, [f"{site.confirmation}\n"], {})
    assert (status, "nothing was sent" in screen, "tar commands" in screen) == (2, True, True), screen
    outcome = site.apply("--accept", "preflight.data-lost", "--allow-changes", "--json")
    unpack, _ = json.loads(outcome.out)["NextSteps"]
    pause()
    paste(unpack["Command"], check=True)
    pause()
    assert run(*RESUME, "--restart-lost").status == 0
    site.wait_for_rows(db="121")
