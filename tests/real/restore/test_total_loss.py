"""A person restores onto a new server, from the screens alone. Each sticky job was updated after the backup."""

import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

import snapkit
from tests.restore.sticky_site import RESUME, needs_clients, script, sticky_site
from tests.restore.terminal import at_terminal
from tests.support.agents import installed, until
from tests.support.recipes import recipe
from tests.support.shells import pause

pytestmark = needs_clients

RESTORE = ("restore", "night.snap", "--journal", "restore.jsonl")
MAX_OUTCOMES = 4


@pytest.fixture
def site(monkeypatch):
    monkeypatch.setenv("NOMAD_BIN", installed("1.9.7"))  # Later clients register with an empty server late, or never.
    with (
        TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as folder,  # A task's socket needs a short path.
        sticky_site(Path(folder), monkeypatch, "one", "two") as site,
    ):
        site.release(1, db="one", queue="two")
        site.client.save("night.snap")
        site.release(2, db="one", queue="two")
        site.lose_server()
        yield site


def confirmed(site, *options):
    """Type the cluster's ID. Return the exit status, and the screen after the prompt on one line."""
    cluster_id = snapkit.plan_restore(site.client, "night.snap").confirmation
    status, screen = at_terminal([*RESTORE, *options], [f"{cluster_id}\n"], {})
    return status, " ".join(screen.rpartition(" to restore: ")[2].split())


def refusal(site):
    status, screen = confirmed(site)
    assert (status, "nothing was sent" in screen, site.client.jobs()) == (2, True, []), screen
    return screen


def follow(site, screen):
    """Take the steps of each outcome, and return all outcomes."""
    screens = []
    while "NOT FINISHED" in screen:
        screens.append(screen)
        assert len(screens) < MAX_OUTCOMES, screens
        for step in re.finditer(r"Restart the Nomad agent of ([\w, ]+)\.|bash \S+ put-back", screen):
            if step[1] is None:
                script("put-back", screen)
                continue
            for node in step[1].split(", "):
                pause()
                site.restart_agent(node)
        pause()
        _, screen = at_terminal([*RESUME, "--restart-lost"], [], {})
        screen = " ".join(screen.split())
    return " ".join([*screens, screen])


def test_the_upload_waits_for_a_save_that_has_reached_each_node(site):
    screen = refusal(site)

    ssh = Path("bin/ssh")
    working = ssh.read_text()
    ssh.write_text(working.replace(" two) ", " gone) "))
    assert "NOT READ: two" in script("save", screen, status=1)
    screen = refusal(site)

    ssh.write_text(working)
    script("save", screen)
    outcomes = follow(site, confirmed(site)[1])
    assert "Saved sticky disks that are in use again: 2 of 2." in outcomes, outcomes
    site.wait_for_rows(db="121", queue="121")


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("has_variable", [True, False])
def test_the_script_of_the_manual_keeps_the_data(site, has_variable):
    # This `systemctl` waits until the test has restarted the agent in whose directory it runs.
    Path("bin/systemctl").write_text("#!/bin/sh\ntouch restart; while [ -e restart ]; do sleep 0.1; done\n")
    Path("bin/systemctl").chmod(0o755)
    Path("total-loss.sh").write_text(recipe("reference/restore", "outcome.json").replace("sleep 30", "sleep 5"))

    def run_script(*options):
        command = ["sh", "total-loss.sh", snapkit.plan_restore(site.client, "night.snap").confirmation, *options]
        with Path("output").open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
            until(lambda: restart_on_request(site) or process.poll() is not None, 600)
        return process.returncode, Path("output").read_text()

    accept = []
    if has_variable:
        site.client.put("/v1/var/test", {"Items": {"a": "b"}})
        status, screen = run_script()
        assert (status, site.client.jobs()) == (2, []), screen
        accept = re.search(r"add `(--accept \S+)`", screen)[1].split()
    status, screen = run_script(*accept)
    assert status == 0, screen
    site.wait_for_rows(db="121", queue="121")


def restart_on_request(site):
    for name, node in site.nodes.items():
        if (request := node.data / "restart").exists():
            site.restart_agent(name)
            request.unlink()


@pytest.mark.runs("release")
def test_the_owner_of_a_cache_gets_through_without_the_script(site):
    way_out = re.search(r"add `(--accept \S+)`", refusal(site))[1]
    outcomes = follow(site, confirmed(site, *way_out.split())[1])
    assert "2 of 2 jobs running." in outcomes
    assert re.findall(r"\.disks\.txt|\.keep", outcomes) == []
