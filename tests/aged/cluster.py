"""Ages a real cluster: with shortened timers, Nomad replaces and deletes root keys within seconds."""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import requests

from snapkit.client.client import Client
from tests.support.agents import real_client, servers, until

TIMERS = {"root_key_gc_interval": "1s", "root_key_gc_threshold": "1s", "root_key_rotation_threshold": "12s"}


class Aged(NamedTuple):
    backups: list[Path]  # the oldest first
    follower: Path  # the data directory of a stopped server that has applied the last backup's index


def service(name: str) -> dict[str, Any]:
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["600"]}}
    group = {"Name": "main", "Tasks": [task], "Update": {"MaxParallel": 0}}
    return {"Job": {"ID": name, "Datacenters": ["*"], "TaskGroups": [group]}}


def age(folder: Path) -> Aged:
    """Run a service, drain its node, let the node return, and wait until Nomad has deleted the service's first key."""
    backups: list[Path] = []
    with servers(folder, 3, acls=False, server=TIMERS) as cluster:
        address = cluster[0].address

        def get(path: str, server: str = address) -> Any:
            return requests.get(f"{server}/v1/{path}", timeout=30).json()

        def put(path: str, body: Any = None) -> None:
            requests.put(f"{address}/v1/{path}", json=body, timeout=30).raise_for_status()

        def keys() -> dict[str, str]:
            return {key["KeyID"]: key["State"] for key in get("operator/keyring/keys")}

        def allocs(job: str, status: str) -> list[str]:
            return [alloc["ID"] for alloc in get(f"job/{job}/allocations") if alloc["ClientStatus"] == status]

        def back_up() -> None:
            backups.append(folder / f"{len(backups)}.snap")
            Client(address).save(backups[-1])

        with real_client(folder, f"127.0.0.1:{cluster[0].ports['rpc']}", acl={"enabled": False}):
            until(keys)
            put("var/db", {"Items": {"password": "made-up"}})
            put("jobs", service("web"))
            [first] = until(lambda: allocs("web", "running"))
            alloc = get(f"allocation/{first}")
            node = f"node/{alloc['NodeID']}"
            back_up()

            put(f"{node}/drain", {"DrainSpec": {"Deadline": -1}})
            until(lambda: allocs("web", "complete") and not get(node)["Drain"])
            until(lambda: keys().get(alloc["SigningKeyID"]) != "active")
            put("operator/keyring/rotate?full=true")
            put(f"{node}/eligibility", {"Eligibility": "eligible"})
            until(lambda: allocs("web", "running"))
            put("client/identity/renew", {"NodeID": alloc["NodeID"]})  # otherwise, the node needs the key for a day
            until(lambda: alloc["SigningKeyID"] not in keys())
            put("jobs", service("late"))
            until(lambda: allocs("late", "running"))
            back_up()

            for job in ("web", "late"):  # a task outlives its client
                requests.delete(f"{address}/v1/job/{job}", timeout=30).raise_for_status()
                until(lambda job=job: not allocs(job, "running"))
        stats = [get("agent/self", server.address)["stats"]["raft"] for server in cluster]
        # A backup makes the leader write a Raft snapshot. A follower has only its log.
        number = next(i for i, each in enumerate(stats) if each["last_snapshot_index"] == "0")
        until(lambda: get("job/late?stale", cluster[number].address)["Stop"])
    return Aged(backups, folder / f"data{number}")
