"""Compares the computed fields with the responses of real Nomad."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import requests

import snapkit
from snapkit.snapshot.computed_fields import FROM_PLUGIN
from snapkit.snapshot.field_paths import locate
from tests.conftest import ROOT
from tests.support import agents

TOPOLOGY = "NodeResources.Processors.Topology"
RULES = 'namespace "default" { capabilities = ["read-job"] }\nnode { policy = "read" }'


class Api:
    def __init__(self, address: str, token: str = "") -> None:
        self._address, self._headers = address, {"X-Nomad-Token": token}

    def send(self, method: str, path: str, **body: Any) -> requests.Response:
        answer = requests.request(method, f"{self._address}/v1/{path}", headers=self._headers, timeout=60, **body)
        assert answer.ok, answer.text
        return answer

    def get(self, path: str) -> Any:
        return self.send("GET", path).json()

    def put(self, path: str, body: Any) -> Any:
        answer = self.send("PUT", path, json=body)
        return answer.json() if answer.content else None

    def snapshot(self) -> snapkit.Snapshot:
        return snapkit.open(self.send("GET", "operator/snapshot").content)


def job(name: str, group: dict[str, Any] | None = None, resources: Any = None, **more: Any) -> dict[str, Any]:
    config = {"command": "sleep", "args": ["120"]}
    task = {"Name": "main", "Driver": "raw_exec", "Config": config, "Resources": resources or {"CPU": 20}}
    return {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task], **(group or {})}], **more}


def assert_same(ours: Any, nomads: Any, *paths: str) -> None:
    for path in paths:
        assert locate(ours, path) == locate(nomads, path), path


def test_computed_fields_are_those_of_the_api(each_release: str, tmp_path: Path) -> None:
    release = agents.release()
    with (
        agents.servers(tmp_path, 1) as (server,),
        agents.real_client(tmp_path, f"127.0.0.1:{server.ports['rpc']}"),
    ):
        api = Api(server.address, agents.bootstrap(server.address))
        [node] = agents.until(lambda: [each["ID"] for each in api.get("nodes") if each["Status"] == "ready"])
        api.put("acl/policy/read", {"Name": "read", "Rules": RULES})
        kept, deleted = (api.put("acl/role", {"Name": name, "Policies": [{"Name": "read"}]}) for name in "ab")
        token = api.put("acl/token", {"Type": "client", "Roles": [{"Name": "a"}, {"Name": "b"}]})["AccessorID"]
        api.put(f"acl/role/{kept['ID']}", kept | {"Name": "renamed"})
        api.send("DELETE", f"acl/role/{deleted['ID']}")

        submission = {"Source": "{}", "Format": "json", "VariableFlags": {"image": "shop/web:1 +2"}}
        api.put("jobs", {"Job": job("run", Type="batch", ParameterizedJob={}), "Submission": submission})
        payloads = [{"Payload": base64.b64encode(b"\xff made-up " * 9).decode()}, {}]
        runs = [api.put("job/run/dispatch", body)["DispatchedJobID"] for body in payloads]
        blocked = api.put("jobs", {"Job": job("large", resources={"MemoryMB": 10**8})})["EvalID"]
        group = {}
        if release >= (1, 10):
            capabilities = [{"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}]
            volume = {"Name": "data", "PluginID": "mkdir", "RequestedCapabilities": capabilities}
            volume_id = api.put("volume/host/create", {"Volume": volume})["Volume"]["ID"]
            group = {"Volumes": {"data": {"Type": "host", "Source": "data"}}}
        api.put("jobs", {"Job": job("web", group, {"CPU": 20, "Networks": [{"DynamicPorts": [{"Label": "http"}]}]})})
        agents.until(lambda: [each["ClientStatus"] for each in api.get("allocations")] == ["running"] * 3)
        agents.until(lambda: api.get(f"evaluation/{blocked}").get("BlockedEval"))
        api.put(f"node/{node}/drain", {"DrainSpec": {"Deadline": 600 * 10**9}, "NodeID": node})

        with api.snapshot() as snap:

            def compare(table: str, key: Any, endpoint: str, *paths: str) -> None:
                assert_same(snap._as_in_api(table, (key,), reveal=True), api.get(endpoint), *paths)

            compare("acl_tokens", token, f"acl/token/{token}", "Roles")
            compare("acl_policies", "read", "acl/policy/read", "RulesJSON.Namespaces", "RulesJSON.Node")
            compare("evals", blocked, f"evaluation/{blocked}?related=true", "RelatedEvals.ID", "RelatedEvals.JobID")
            compare("nodes", node, f"node/{node}", "Drain")
            for run in runs:
                compare("jobs", ("default", run), f"job/{run}", "Payload")
            ports = [f"AllocatedResources.Shared.Ports.{name}" for name in ("Label", "Value", "HostIP")]
            for alloc in snap.allocs.index:
                compare("allocs", alloc, f"allocation/{alloc}", "Job.Payload", *ports)
            if release >= (1, 7):
                compare("job_submissions", ("default", "run", 0), "job/run/submission?version=0", "VariableFlags")
            if release >= (1, 9):
                compare("nodes", node, f"node/{node}", f"{TOPOLOGY}.Nodes", f"{TOPOLOGY}.Distances")
            if release >= (1, 10):
                stubs = [f"Allocations.{name}" for name in ("ID", "Name", "JobType", "JobVersion", "NodeName")]
                compare("host_volumes", ("default", volume_id), f"volume/host/{volume_id}", *stubs)
        for name in ("web", *runs):
            api.send("DELETE", f"job/{name}")
        agents.until(lambda: all(each["ClientStatus"] != "running" for each in api.get("allocations")))


def test_csi_volumes_and_plugins_are_those_of_the_api(tmp_path: Path) -> None:
    backup = ROOT / "tests/restore/snapshots/csi/backup.snap"
    with agents.servers(tmp_path, 1, acls=False) as (server,), snapkit.open(backup) as snap:
        api = Api(server.address)
        api.send("PUT", "operator/snapshot", data=backup.read_bytes())
        [plugin] = snap.csi_plugins.index
        stubs = [f"Allocations.{name}" for name in ("ID", "JobType", "JobVersion", "TaskStates", "ModifyTime")]
        assert_same(snap._as_in_api("csi_plugins", (plugin,), reveal=True), api.get(f"plugin/csi/{plugin}"), *stubs)
        assert len(snap.csi_volumes)
        for namespace, volume in snap.csi_volumes.index:
            nomads = api.get(f"volume/csi/{volume}?namespace={namespace}")
            assert_same(snap._as_in_api("csi_volumes", (namespace, volume), reveal=False), nomads, *FROM_PLUGIN)
