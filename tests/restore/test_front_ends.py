"""A job waits for its sticky data. The command, the runbook and the wizard all say so before they restart it."""

import os
import re
from pathlib import Path

import pytest

import snapkit
from snapkit.restore.screens.outcome_table import WAITS_FOR_DATA
from snapkit.restore.sticky.saved_data import restart_warning
from tests.restore.terminal import at_terminal
from tests.support.agents import agent, until
from tests.support.shells import paste

pytestmark = [pytest.mark.nomad, pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")]

UNPACK = "4. Unpack 1 saved disk on box"
WARNING = restart_warning([("default", "db")])


def release(client, version):
    script = f"echo v{version} >> $NOMAD_ALLOC_DIR/data/rows; exec sleep 900"
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
    group = {"Name": "g", "Tasks": [task], "EphemeralDisk": {"Sticky": True}, "Update": {"MaxParallel": 0}}
    client.put("/v1/jobs", {"Job": {"ID": "db", "TaskGroups": [group]}})
    until(lambda: any((each["JobVersion"], each["ClientStatus"]) == (version, "running") for each in allocs(client)))


def allocs(client):
    return client.get("/v1/job/db/allocations").value


def disks(box):
    return [file.read_text().split() for file in box.data.glob("alloc/*/alloc/data/rows")]


@pytest.fixture
def box(tmp_path, monkeypatch):
    """A server that is also a client. Nomad has collected the allocation that `db` has in the backup."""
    roles = {"server": {"enabled": True, "bootstrap_expect": 1}, "client": {"enabled": True}}
    with agent(tmp_path, "box", enable_debug=True, acl={"enabled": False}, **roles) as box:
        monkeypatch.chdir(tmp_path)
        for name, value in {"NOMAD_ADDR": box.address, "DATA_DIR": box.data, "SAVE_DIR": tmp_path}.items():
            monkeypatch.setenv(name, str(value))
        client = snapkit.Client(box.address)
        until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
        release(client, 0)
        until(lambda: disks(box) == [["v0"]])
        client.save("night.snap")
        release(client, 1)

        def is_collected():
            client.put("/v1/system/gc", {})
            return len(allocs(client)) == len(list(box.data.glob("alloc/*"))) == 1

        until(lambda: disks(box) == [["v0", "v1"]])
        until(is_collected)
        yield box


def test_no_front_end_restarts_it_without_a_warning(box, tmp_path, monkeypatch):
    client = snapkit.Client(box.address)
    at_terminal(["restore", "night.snap", "--plan", "-o", "plan.json"], [], {})
    paste(Path("plan.disks.txt").read_text(), check=True)
    confirmation = snapkit.plan_restore(client, "night.snap").confirmation
    status, screen = at_terminal(["restore", "night.snap", "--journal", "restore.jsonl"], [f"{confirmation}\n"], {})
    assert status == 1, screen
    assert screen.index(WAITS_FOR_DATA) < screen.index(UNPACK) < screen.index("Undo:")

    prompts = []
    monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda prompt: prompts.append(" ".join(prompt.split())) or "")
    run = snapkit.RestoreCluster(address=box.address, backup="night.snap", work=tmp_path)
    run.connect(), run.choose_backup(), run.plan(), run.restore()
    verdict = repr(run.wait_for_clients())
    assert verdict.index(WAITS_FOR_DATA) < verdict.index(UNPACK)
    with pytest.raises(snapkit.SnapshotError):
        run.restart_jobs()
    assert WARNING in prompts[-1]

    wizard = snapkit.RestoreWizard(client, "night.snap", "restore.jsonl")
    for page in wizard.outcome_view.value, wizard.outcome._repr_html_():
        assert page.index(WAITS_FOR_DATA) < page.index(UNPACK) < page.index("<details")
    assert (WARNING in wizard.message.value, wizard.restart_button.disabled) == (True, True)
    wizard.restart_button.click()
    assert [each["DesiredStatus"] for each in allocs(client)] == ["run"]

    file = re.search(r"The commands are in ([^<]*)", wizard.outcome_view.value)[1]
    paste(Path(file).read_text(), check=True)
    wizard.data_is_back.value = True
    wizard.restart_button.click()
    until(lambda: disks(box) == [["v0", "v1", "v0"]])
