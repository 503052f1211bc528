"""An older release drops the settings that the warning names."""

import requests

import snapkit
from tests.cli import run
from tests.support.agents import agent, installed, wait_for_leader

CHECK = "target.dropped-setting"


def dropped(report):
    return {each.place: each.message for each in report.finding_list if each.check == CHECK}


def test_the_warning_names_what_a_real_downgrade_drops(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = {"server": {"enabled": True, "bootstrap_expect": 1}, "acl": {"enabled": False}}
    template = {"EmbeddedTmpl": "x", "DestPath": "local/x"}
    with agent(tmp_path, "new", nomad=installed("1.11.3"), **settings) as server:
        wait_for_leader(server.address)
        for name, once in (("once", True), ("plain", False)):
            task = {"Name": "t", "Driver": "exec", "Templates": [template | {"Once": once}]}
            body = {"Job": {"ID": name, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}
            requests.put(f"{server.address}/v1/jobs", json=body, timeout=60).raise_for_status()
        snapkit.Client(server.address).save("backup.snap")
    (raft,) = tmp_path.rglob("raft")
    for source in ("backup.snap", raft):
        assert list(dropped(snapkit.verify(source, "1.9.7"))) == ["job default/once"]

    with agent(tmp_path, "old", nomad=installed("1.9.7"), **settings) as server:
        wait_for_leader(server.address)
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        planned = run("restore", "backup.snap", "--plan")
        assert (planned.status, "Templates[local/x].Once" in planned.out) == (0, True)
        client = snapkit.Client(server.address)
        client.restore("backup.snap")
        (restored,) = client.get("/v1/job/once").value["TaskGroups"][0]["Tasks"][0]["Templates"]
    assert "Once" not in restored
