"""The endpoints about the server and its cluster. Most of their responses do not come from the snapshot."""

from __future__ import annotations

from datetime import UTC, datetime

from snapkit._internal.display.dates import format_time
from snapkit._internal.time_units import SECOND
from snapkit._internal.urls import bracketed
from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, Server, authorize, query_meta, route

# -- the server itself


@route("/status/leader", public=True)
def status_leader(api: Api, request: Request) -> Response:
    if not api.server.leader:
        raise ApiError(500, "No cluster leader")
    return Response(api.server.rpc)


@route("/status/peers", public=True)
def status_peers(api: Api, request: Request) -> Response:
    return Response([api.server.rpc])


@route("/regions", public=True)
def regions(api: Api, request: Request) -> Response:
    return Response([api.server.region])


@route("/agent/members")
def agent_members(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_node("read"))
    server = api.server
    body = {"ServerName": server.name, "ServerRegion": server.region, "ServerDC": server.datacenter}
    return Response(body | {"Members": [_member_json(server)]})


#: The member tags of a single-server cluster in Nomad 2.0.5, and the versions of Serf's protocols.
_SINGLE_SERVER = {"role": "nomad", "revision": "", "vsn": "1", "bootstrap": "1", "expect": "1", "raft_vsn": "3"}
_PROTOCOLS = {
    "ProtocolMin": 1,
    "ProtocolMax": 5,
    "ProtocolCur": 2,
    "DelegateMin": 2,
    "DelegateMax": 5,
    "DelegateCur": 4,
}


def _member_json(server: Server) -> Object:
    tags = _SINGLE_SERVER | {
        "region": server.region,
        "dc": server.datacenter,
        "build": server.version,
        "id": server.id,
        "rpc_addr": server.host,
        "port": str(server.port + 1),
    }
    member = {"Name": server.member, "Addr": server.host, "Port": server.port + 2, "Tags": tags, "Status": "alive"}
    return member | _PROTOCOLS


@route("/agent/self")
def agent_self(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_agent("read"))
    server = api.server
    config = {
        "ACL": {"Enabled": api.authority.enabled},
        "BindAddr": server.host,
        "Datacenter": server.datacenter,
        "Name": server.name,
        "Region": server.region,
        "Ports": {"HTTP": server.port, "RPC": server.port + 1, "Serf": server.port + 2},
        "AdvertiseAddrs": {"HTTP": f"{bracketed(server.host)}:{server.port}", "RPC": server.rpc},
        "Server": {"Enabled": True, "BootstrapExpect": 1},
        "Client": {"Enabled": False},
        "UI": {"Enabled": False, "ShowCLIHints": False},
        "Version": {"Version": server.version, "VersionPrerelease": "", "VersionMetadata": "", "Revision": ""},
    }
    nomad = {"server": "true", "bootstrap": "true", "known_regions": "1", "leader_addr": server.rpc}
    raft = {
        "state": "Leader",
        "num_peers": "0",
        "last_log_index": str(api.snapshot.meta.index or 0),
        "last_log_term": str(api.snapshot.meta.term or 0),
        "last_snapshot_index": str(server.restored),
    }
    stats = {"nomad": nomad | {"leader": str(server.leader).lower()}, "raft": raft}
    return Response({"config": config, "member": _member_json(server), "stats": stats})


@route("/agent/servers")
def agent_servers(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_agent("read"))
    raise ApiError(501, "Invalid method")  # only agents that are also clients return a list


@route("/agent/health", public=True)
def agent_health(api: Api, request: Request) -> Response:
    kind = request.query.get("type")
    if kind == "client":
        return Response({"client": {"ok": False, "message": "client not enabled"}}, status=500)
    return Response({"server": {"ok": True, "message": "ok"}} if kind in (None, "", "server") else {})


@route("/metrics", public=True)
def metrics(api: Api, request: Request) -> Response:
    """Return empty lists: no metrics are collected."""
    now = datetime.fromtimestamp(api.now // SECOND, UTC)
    body: Object = {"Timestamp": f"{format_time(now)} +0000 UTC"}
    return Response(body | {"Counters": [], "Gauges": [], "Points": [], "Samples": []})


@route("/operator/license")
def license_(api: Api, request: Request) -> Response:
    """Return nothing: only Nomad Enterprise has a license."""
    return Response(None, status=204)


@route("/operator/raft/configuration")
def raft_configuration(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    server = api.server
    peer = _peer_json(server) | {"Node": server.member, "RaftProtocol": "3"}
    return Response({"Servers": [peer], "Index": 0})


def _peer_json(server: Server) -> Object:
    return {"ID": server.id, "Address": server.rpc, "Leader": server.leader, "Voter": True}


@route("/operator/autopilot/health")
def autopilot_health(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_operator("read"))
    server = api.server
    health = _peer_json(server) | {
        "Name": server.member,
        "SerfStatus": "alive",
        "Version": server.version,
        "LastContact": "0s",
        "LastTerm": api.snapshot.meta.term or 0,
        "LastIndex": api.snapshot.meta.index or 0,
        "Healthy": server.leader,
        "StableSince": "1970-01-01T00:00:00Z",
    }
    body = {"Healthy": server.leader, "FailureTolerance": 0, "Leader": server.id, "Voters": [server.id]}
    return Response(body | {"Servers": [health]})


@route("/operator/autopilot/configuration")
def autopilot_configuration(api: Api, request: Request) -> Response:
    """Return Nomad's defaults, because a snapshot does not contain autopilot's configuration."""
    authorize(request.acl.allow_operator("read"))
    body = {
        "CleanupDeadServers": True,
        "LastContactThreshold": "200ms",
        "MaxTrailingLogs": 250,
        "MinQuorum": 0,
        "ServerStabilizationTime": "10s",
        "EnableRedundancyZones": False,
        "DisableUpgradeMigration": False,
        "EnableCustomUpgrades": False,
        "CreateIndex": 0,
        "ModifyIndex": 0,
    }
    return Response(body)


@route("/operator/scheduler/configuration")
def scheduler_configuration(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_operator("read"))
    config = api.get("scheduler_config", missing=ApiError(404, "scheduler config not found"))
    index = int(config["ModifyIndex"])
    return Response({"SchedulerConfig": config, **query_meta(index)}, index)
