"""A cluster of any size in this process, with a simulated clock. It counts the requests.

Its clients behave like those of Nomad 1.11: they have no statistics, and never report a dead allocation. With
`hides_secrets`, they behave like those of 2.0.6 and later. Its scheduler replaces a stopped allocation at once, on the
first eligible node of the job's pool, or later if there is none.
"""

import asyncio
import random
import time
from collections import Counter, defaultdict
from datetime import datetime

import snapkit
from snapkit.client.client import ApiResponse, Client
from snapkit.client.cluster_errors import ClusterTimeoutError, ServerError
from snapkit.restore.clients.desired_counts import Goals, JobGoal
from snapkit.restore.clients.wait_for_removed_tasks import COLLECTING, COLLECTOR
from tests.support import samples

ADDRESS = "192.0.2.1"
REAL_CLOCK = time.monotonic


def simulate_clock(monkeypatch):
    """Let `time.sleep()` return at once, and advance `time.monotonic()`.

    Event loops keep the real clock. The server of an earlier test may still run, and after a jump back to 0, it would
    sleep for as long as the machine has been up.
    """
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", staticmethod(REAL_CLOCK))
    now = [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    monkeypatch.setattr(time, "sleep", lambda seconds: now.__setitem__(0, now[0] + max(seconds, 0.001)))


class SimulatedDatetime(datetime):
    """Follows the simulated clock."""

    @classmethod
    def now(cls, tz=None):
        return cls.fromtimestamp(1_800_000_000 + time.monotonic(), tz)


def _error(body, status=404):
    return ServerError(f"The server returned {status}.", status=status, body=body)


class MockCluster(Client):
    def __init__(self, nodes=2, pools=1):
        super().__init__("http://127.0.0.1:1")
        self.node_stubs = {}
        for number in range(nodes):
            self.node_stubs[f"n{number}"] = {
                "ID": f"n{number}",
                "Name": f"n{number}",
                "Status": "ready",
                "SchedulingEligibility": "eligible",
                "Datacenter": "dc1",
                "NodePool": f"p{number % pools}",
                "Version": "1.11.3",
                "Drivers": {"docker": {"Healthy": True}},
            }
        self.job_specs = {}
        self.versions = {}  # by job
        self.deployments = {}  # the latest one of each job
        self.allocs = {}
        self.addresses = defaultdict(dict)  # by service, then by allocation
        self.ended = set()  # the allocations without a process
        self.with_data = set()  # the allocations whose alloc/data exists
        self.files = defaultdict(dict)  # by allocation and directory, the names of further files
        self.collected = set()
        self.collecting = set()  # the nodes that delete the directory of a probe at once
        self.checks = {}  # the status of the check of each job that has one
        self.statistics = {}  # by allocation
        self.silent = set()  # nodes
        self.stopping_until = {}  # by node, the time at which its client has stopped all removed allocations
        self.has_acls = True
        self.hides_secrets = False
        self.signals = "SIGHUP,SIGCONT"
        self.signal_error = ""  # what a driver without signals responds
        self.stop_times = []  # of each allocation that was stopped
        self.data_dir = "/var/lib/nomad"
        self.places_missing = True  # False: as after a failed deployment
        self.waits_for_reports = True  # False: a replacement on another node starts at once
        self.writes = []  # the method and the path of each
        self.timeouts = Counter()  # by node
        self.paths = set()
        self._blocked = []
        self._probed = []
        self._ports = iter(range(20_000, 10**6))

    def add_job(self, name, nodes, *, kind="service", port=None, sticky=False, tasks=None):
        """Run one allocation on each of these nodes, and return their IDs. `port`: 0 for a dynamic one."""
        group = {"Name": "g", "Count": len(nodes), "EphemeralDisk": {"Sticky": sticky}}
        pool = self.node_stubs[nodes[0]]["NodePool"]
        job = {"Namespace": "default", "ID": name, "Type": kind, "JobModifyIndex": 1, "TaskGroups": [group]}
        self.job_specs[name] = job | {"NodePool": pool, "Datacenters": ["dc1"], "port": port, "tasks": tasks}
        return [self._place(name, f"{name}.g[{number}]", node) for number, node in enumerate(nodes)]

    def _place(self, name, slot, node):
        job = self.job_specs[name]
        identifier = f"{len(self.allocs):08}-{name}"
        events = [{"Type": "Received", "Time": 1}, {"Type": "Started", "Time": 2}]
        tasks = job["tasks"] or {"t": "running"}
        shared = {}
        if job["port"] is not None:
            port = {"Value": job["port"] or next(self._ports), "HostIP": ADDRESS}
            shared = {"Ports": [port], "Networks": [{"ReservedPorts" if job["port"] else "DynamicPorts": [port]}]}
            address = {"ID": identifier, "AllocID": identifier, "ServiceName": name, "Namespace": "default"}
            self.addresses[name][identifier] = address
        self.allocs[identifier] = {
            "ID": identifier,
            "Namespace": "default",
            "JobID": name,
            "JobType": job["Type"],
            "Name": slot,
            "TaskGroup": "g",
            "NodeID": node,
            "NodeName": node,
            "ClientStatus": "running",
            "DesiredStatus": "run",
            "CreateIndex": len(self.allocs) + 1,
            "ModifyIndex": 1,
            "JobVersion": 0,
            "TaskStates": {task: {"State": state, "Events": events} for task, state in tasks.items()},
            "AllocatedResources": {"Shared": shared, "TaskLifecycles": {"sidecar": {"Hook": "prestart"}}},
        }
        self.with_data.add(identifier)
        return identifier

    def goals(self, *, unproven=0):
        """Return the goals of a snapshot in which all allocations worked."""
        with snapkit.open(samples.archive({})) as empty:
            goals = Goals(empty)
        places = defaultdict(list)
        for alloc in self.allocs.values():
            places[alloc["JobID"]].append(("g", alloc["NodeID"] if alloc["JobType"] == "system" else ""))
        for name, job in self.job_specs.items():
            if job["Type"] != "batch":
                is_system = job["Type"] == "system"
                goals.jobs["default", name] = JobGoal(1, is_system, tuple(places[name]), len(places[name]), unproven)
        goals.started = dict.fromkeys(self.allocs, 2)
        goals.last_events = dict.fromkeys(self.allocs, 2)
        return goals

    def nodes_of(self, job):
        """Return the nodes on which a job has processes."""
        live = [each for each in self.allocs.values() if each["JobID"] == job and each["ID"] not in self.ended]
        return sorted(each["NodeID"] for each in live)

    # -- the API

    def goroutine_profile(self, node):
        if not self.has_acls:
            raise _error("Permission denied", 403)
        is_stopping = time.monotonic() < self.stopping_until.get(node, 0)
        return COLLECTOR + COLLECTING if is_stopping else COLLECTOR

    def get(self, path, **query):
        return self._request("GET", path, query)

    def put(self, path, body, **query):
        return self._request("PUT", path, query, body=body)

    def _request(self, method, path, query, accept=(), body=None):
        words = path.split("/")[2:]
        if method != "GET" and words[-1] != "plan":
            self.writes.append((method, path))
        if words[0] == "client":
            self.paths.add("/".join(word for word in words if word not in self.allocs))
            value = self._on_client(words[1:], query | (body or {}))
        elif method == "GET":
            value = self._read(words, query)
        else:
            value = self._write(words, body) or {"EvalID": "e"}
        return ApiResponse(value, 1, True, 200)

    def _on_client(self, words, query):
        if words[-1].startswith("probe-"):
            if words[-1].removeprefix("probe-") in self.collecting:
                raise _error("no such file or directory")
            return []
        alloc = next((word for word in words if word in self.allocs), None)
        node = self.allocs[alloc]["NodeID"] if alloc else query["node_id"]
        if node in self.silent:
            self.timeouts[node] += 1
            raise ClusterTimeoutError("The server did not respond.")
        if alloc is None:
            return {"Timestamp": int(time.monotonic() + 1000) * 10**9}
        if words[0] == "fs":
            return self._list(alloc, query["path"])
        if words[-1] == "restart":
            return None
        if words[-1] == "signal":
            return self._signal(alloc, query["Task"])
        if words[-1] == "stats":
            return self.statistics.get(alloc, dict)()
        if words[-1] == "checks":
            status = self.checks.get(self.allocs[alloc]["JobID"])
            return {"1": {"Check": "up", "Status": status}} if status and alloc not in self.ended else {}
        if alloc not in self.ended or alloc in self.collected:
            raise _error("No such allocation on client, or allocation not eligible for GC", 500)
        self.collected.add(alloc)
        self.with_data.discard(alloc)
        return None

    def _signal(self, alloc, task):
        state = self.allocs[alloc]["TaskStates"][task]
        if alloc in self.ended or state["State"] != "running":
            raise _error("rpc error: Task not running", 500)
        state["Events"] = [*state["Events"], {"Type": "Signaling", "Time": state["Events"][-1]["Time"] + 1}][-10:]
        self.allocs[alloc]["ModifyIndex"] += 1
        if self.signal_error:
            raise _error(self.signal_error, 500)

    def _list(self, alloc, directory):
        if self.hides_secrets and "/secrets" in directory and alloc not in self.collected:
            raise _error(f"rpc error: Reading secret file prohibited: {directory}", 500)
        path = f"{self.data_dir}/alloc/{alloc:36}/{directory}"
        disk = {"/": ["alloc", "t"], "alloc": ["data"], "alloc/data": [], "t/local": []}
        if directory in disk and alloc in self.with_data:
            return [{"Name": name} for name in (*disk[directory], *self.files[alloc].get(directory, ()))]
        if directory.endswith("/secrets") and alloc not in self.collected:
            has_socket = alloc not in self.ended and len(f"{path}/api.sock") <= 107
            return [{"Name": "api.sock"}] if has_socket else []
        raise _error(f"rpc error: open {path}: no such file or directory")

    def _read(self, words, query):
        match words:
            case ["nodes"]:
                return [dict(node) for node in self.node_stubs.values()]
            case ["node", node]:
                return self.node_stubs[node] | {"Attributes": {"os.signals": self.signals}}
            case ["jobs"]:
                return [] if "prefix" in query else list(self.job_specs.values())
            case ["allocations"]:
                return list(self.allocs.values())
            case ["allocation", alloc]:
                return self.allocs[alloc] | {"Job": self.job_specs[self.allocs[alloc]["JobID"]]}
            case ["services"]:
                return [{"Namespace": "default", "Services": [{"ServiceName": name} for name in self.addresses]}]
            case ["service", name]:
                return list(self.addresses[name].values())
            case ["job", name]:
                return self.job_specs[name]
            case ["job", name, "versions"]:
                return {"Versions": self.versions.get(name)}
            case ["job", name, "deployment"]:
                return self.deployments.get(name)
            case ["job", _, "allocations"]:
                return [{"ID": f"probe-{node}", "NodeID": node, "ClientStatus": "failed"} for node in self._probed]
        return None

    def _write(self, words, body):
        match words:
            case ["jobs"]:
                self._probed = body["Job"]["TaskGroups"][0]["Constraints"][0]["RTarget"].split(",")
            case ["node", node, "eligibility"]:
                self.node_stubs[node]["SchedulingEligibility"] = body["Eligibility"]
                if body["Eligibility"] == "eligible" and self.places_missing:
                    self._blocked = [old for old in self._blocked if not self._replace(old, [node], is_linked=False)]
            case ["allocation", alloc, "stop"]:
                self.stop_times.append(time.monotonic())
                old = self.allocs[alloc]
                old |= {"DesiredStatus": "stop", "ModifyIndex": 2}
                (group,) = self.job_specs[old["JobID"]]["TaskGroups"]
                prefers = [old["NodeID"]] if group["EphemeralDisk"]["Sticky"] else []
                if old["JobType"] != "system" and not self._replace(old, [*prefers, *self.node_stubs], is_linked=True):
                    self._blocked.append(old)
            case ["service", name, alloc]:
                del self.addresses[name][alloc]

    def _replace(self, old, nodes, *, is_linked):
        job = self.job_specs[old["JobID"]]
        for node in map(self.node_stubs.get, nodes):
            if node["SchedulingEligibility"] != "eligible" or job["NodePool"] not in ("all", node["NodePool"]):
                continue
            if job["port"] and node["ID"] == old["NodeID"] and not is_linked:
                continue  # The stopped allocation has the port.
            new = self._place(old["JobID"], old["Name"], node["ID"])
            if is_linked and self.waits_for_reports and node["ID"] != old["NodeID"]:  # The report never comes.
                self.allocs[new]["ClientStatus"] = "pending"
                self.ended.add(new)
            elif is_linked:
                self.with_data.discard(old["ID"])
                self.files[new] = self.files.pop(old["ID"], {})
            return True
        return False


def large_cluster(nodes=1500, pools=3):
    """Return a cluster with 17 allocations for each node. 2% of them are dead, and 5% of the clients are silent."""
    cluster = MockCluster(nodes, pools)
    chance = random.Random(1)
    names = list(cluster.node_stubs)
    cluster.silent = set(chance.sample(names, nodes // 20))
    for number in range(nodes * 5 // 3):
        pool = names[number % pools :: pools]
        allocs = cluster.add_job(f"job{number}", chance.choices(pool, k=10), port=0 if number % 2 else None)
        cluster.ended.update(alloc for alloc in allocs if chance.random() < 0.02)
    return cluster
