"""Records a snapshot while the jobs are pending, one after they have failed, and the server's Raft log."""

import lzma
from pathlib import Path
from tempfile import TemporaryDirectory

import snapkit
from tests.support.agents import bootstrap, real_client, servers, until, wait_for_key

from . import HERE, TASKS


def job(name, task):
    group = {
        "Name": "group",
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
        "Tasks": [{"Name": "task", "Driver": "raw_exec", "Resources": {"CPU": 20, "MemoryMB": 16}, **task}],
    }
    return {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [group]}


def record(folder):
    with servers(folder, 1) as [server], real_client(folder, f"127.0.0.1:{server.ports['rpc']}"):
        token = bootstrap(server.address)
        wait_for_key(server.address, token)
        client = snapkit.Client(server.address, token=token)

        def allocations(status):
            return sum(alloc["ClientStatus"] == status for alloc in client.get("/v1/allocations").value)

        until(lambda: any(node["Status"] == "ready" for node in client.get("/v1/nodes").value))
        for name in ("from-variable", "script"):
            client.put(f"/v1/var/nomad/jobs/{name}", {"Items": {"item": "Var-zq41"}})
        for name, task in TASKS.items():
            client.put("/v1/jobs", {"Job": job(name, task)})
        client.save(HERE / "earlier.snap", overwrite=True)
        until(lambda: allocations("running") == 1)
        client.put("/v1/var/nomad/jobs/script", {"Items": {"item": "Var-zq42"}})
        until(lambda: allocations("failed") == len(TASKS))
        client.save(HERE / "later.snap", overwrite=True)
        server.stop()
        (HERE / "raft.db.xz").write_bytes(lzma.compress((folder / "data0/server/raft/raft.db").read_bytes()))


with TemporaryDirectory(ignore_cleanup_errors=True) as temporary:
    record(Path(temporary))
