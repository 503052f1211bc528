"""A real cluster loses a node, and the services that stay down are those that `start_obstacles()` has named."""

from __future__ import annotations

from contextlib import ExitStack
from types import SimpleNamespace

import snapkit
from snapkit import Client
from tests.real.investigate.why.pasting import paste
from tests.support.agents import agent, release, servers, until

DOOMED = "doomed"
ON_DOOMED = {"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": DOOMED}
PREFERS_DOOMED = ON_DOOMED | {"Weight": 100}
ON_SPARE = {"Constraints": [ON_DOOMED | {"RTarget": "spare"}]}
DISTINCT = {"Operand": "distinct_hosts", "RTarget": "true"}


def equals(target, value):
    return {"Constraints": [{"LTarget": target, "Operand": "=", "RTarget": value}]}


def volume(source, **fields):
    return {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": source, **fields}}}


def port(number):
    return {"Networks": [{"ReservedPorts": [{"Label": "http", "Value": number}]}]}


def group(name="app", task=None, cpu=20, memory=20, **fields):
    sleep = {"Name": "app", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["240"]}}
    sleep |= {"Resources": {"CPU": cpu, "MemoryMB": memory}, **(task or {})}
    return {"Name": name, "Count": 1, "Tasks": [sleep], "EphemeralDisk": {"SizeMB": 120}, **fields}


def job(*groups, **fields):
    return {"Datacenters": ["dc1", "dc2"], "TaskGroups": list(groups or [group()]), **fields}


def test_the_named_services_stay_down(each_release, tmp_path):
    #: The jobs that begin on the doomed node, with a word of their reason.
    bound = {
        "memory": (job(group(memory=1500)), "1,500 MB"),
        "cpu": (job(group(cpu=3000)), "3,000 MHz"),
        "static-volume": (job(group(**volume("only"))), "host volume only"),
        "job-class": (job(**equals("${node.class}", "big")), "node.class=big"),
        "group-meta": (job(group(**equals("${meta.rack}", DOOMED))), "meta.rack"),
        "task-name": (job(group(task={"Constraints": [ON_DOOMED]})), "node.unique.name"),
        "datacenter": (job(Datacenters=["dc1"]), "datacenter dc1"),
        "port": (job(group(**port(18080))), "port 18080"),
        "reserved-port": (job(group(**port(18099))), "port 18099"),
    }
    movable = {"plain": job(), "shared-volume": job(group(**volume("both"))), "free-port": job(group(**port(18081)))}
    later = {
        "port-holder": job(group(**port(18080), **ON_SPARE, Count=2)),  # for the IPv4 and the IPv6 address
        "distinct": job(group("peer", **ON_SPARE), group(Affinities=[PREFERS_DOOMED]), Constraints=[DISTINCT]),
        "everywhere": job(group("agent"), Type="system"),
    }
    if release() >= (1, 6):
        bound["pool"] = job(NodePool="special"), "node pool special"
    if release() >= (1, 8):
        bound["no-replace"] = job(group(Disconnect={"Replace": False, "LostAfter": 3600 * 10**9})), "forbids"
    if release() >= (1, 10):
        bound["dynamic-volume"] = job(group(**volume("made"))), "host volume made"
        bound["sticky-volume"] = job(group(**volume("twin", Sticky=True))), "sticky"

    with ExitStack() as stack:
        quick = {"heartbeat_grace": "15s", "min_heartbeat_ttl": "2s"}
        (server,) = stack.enter_context(servers(tmp_path, 1, acls=False, server=quick))
        client = Client(server.address)

        def start_node(name, datacenter, volumes, dynamic, **settings):
            settings |= {"enabled": True, "servers": [f"127.0.0.1:{server.ports['rpc']}"], "meta": {"rack": name}}
            settings["host_volume"] = [{each: {"path": str(tmp_path)}} for each in volumes]
            node = agent(tmp_path, name, acl={"enabled": False}, datacenter=datacenter, client=settings)
            running = stack.enter_context(node)
            ready = until(lambda: [n for n in get("/v1/nodes") if (n["Name"], n["Status"]) == (name, "ready")])
            for each in dynamic if release() >= (1, 10) else ():
                request = {"Name": each, "PluginID": "mkdir", "NodeID": ready[0]["ID"]}
                until(lambda request=request: client.put("/v1/volume/host/create", {"Volume": request}))
            until(lambda: all(each["State"] == "ready" for each in dynamic_volumes()))
            return running

        def get(path):
            return client.get(path).value

        def dynamic_volumes():
            return get("/v1/volumes?type=host") if release() >= (1, 10) else []

        def running(node):
            allocs = [each for each in get("/v1/allocations") if each["NodeName"] == node]
            return {each["JobID"] for each in allocs if (each["ClientStatus"], each["TaskGroup"]) == ("running", "app")}

        def register(jobs):
            for name, spec in jobs.items():
                pool = {"NodePool": "all"} if release() >= (1, 6) else {}
                client.put("/v1/jobs", {"Job": {"ID": name, "Name": name, **pool, **spec}})

        pool = {"node_pool": "special"} if release() >= (1, 6) else {}
        large = {"memory_total_mb": 4000, "cpu_total_compute": 8000, "node_class": "big"}
        doomed = start_node(DOOMED, "dc1", ["only", "both"], ["made", "twin"], **large, **pool)
        first = {name: spec for name, (spec, _) in bound.items()} | movable
        register(first)
        until(lambda: running(DOOMED) == set(first))
        small = {"memory_total_mb": 1000, "cpu_total_compute": 2000, "reserved": {"reserved_ports": "18099"}}
        start_node("spare", "dc2", ["both"], ["twin"], **small)
        register(later)
        until(lambda: "port-holder" in running("spare") and "distinct" in running(DOOMED))
        until(lambda: len(get("/v1/job/everywhere/allocations")) == 2)
        until(lambda: all(each["ClientStatus"] == "running" for each in get("/v1/allocations")))
        client.save(tmp_path / "before.snap")

        doomed.stop()
        until(lambda: running("spare") >= set(movable))
        until(lambda: all(each["Status"] != "pending" or each.get("WaitUntil") for each in get("/v1/evaluations")))
        placed = {a["JobID"] for a in get("/v1/allocations") if (a["NodeName"], a["TaskGroup"]) == ("spare", "app")}
        client.save(tmp_path / "after.snap")

        # The system job misses the node. The next step of `why` ends that, unless the node may still reconnect.
        answer = snapkit.why("everywhere", tmp_path / "after.snap")
        assert (answer.works, answer.cause.object) == (False, f"node {DOOMED}")
        is_down = any(node["Status"] == "down" for node in get("/v1/nodes"))
        paste(SimpleNamespace(address=server.address, token=""), answer.command)
        client.save(tmp_path / "last.snap")
        assert len(get("/v1/nodes")) == (1 if is_down else 2)
        assert snapkit.why("everywhere", tmp_path / "after.snap", tmp_path / "last.snap").needs_attention is not is_down

    rows = snapkit.start_obstacles(tmp_path / "before.snap", node_loss=True).loc["default"]
    reasons = rows.query("Group == 'app'").drop("port-holder").Why
    expected = {name: word for name, (_, word) in bound.items()} | {"distinct": "distinct_hosts"}
    assert set(reasons.index) == {*first, "distinct"} - placed == set(expected)
    assert {name: why for name, why in reasons.items() if expected[name] not in why} == {}
