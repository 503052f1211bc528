"""Runs the steps of a history on a real Nomad agent, and records the truth."""

import json
import random
import shutil
import time
from contextlib import ExitStack, contextmanager

from tests.histories.operations import ENDPOINTS, Api, path_of, request_for
from tests.histories.steps import DEPLOYER
from tests.histories.truth import ROOT_TOKEN, Operation, State, Truth, node_settings
from tests.support import agents

TRAILING_LOGS = 120  # the entries that a compacted log keeps
REGISTERED = "node registration complete"  # in the log of a client
SETUP = ("acl_policies/dev", "acl_tokens/alice", "acl_tokens/bob", "acl_tokens/carol")


def has_identities_and_self_drain():
    """Whether tasks can send requests with their identity, and clients can drain themselves. Both came with 1.5."""
    return agents.release() >= (1, 6)


@contextmanager
def recorded(folder, steps, seed=0):
    """Run a history. Yield its truth and the API of the agent, which keeps running."""
    is_compacted = steps[0] == "compact" and agents.release() >= (1, 5)  # Older releases lack the setting.
    server = {"enabled": True, "bootstrap_expect": 1, "heartbeat_grace": "10m"}
    if is_compacted:
        server["raft_trailing_logs"] = TRAILING_LOGS
    client = {"enabled": True, "cpu_total_compute": 8000, "memory_total_mb": 8000}
    with agents.agent(folder, "agent", server=server, client=client) as agent, ExitStack() as stack:
        agents.wait_for_leader(agent.address)
        spare = None
        if any("reconfigure" in step or "drain_itself" in step for step in steps):  # No job runs in its datacenter.
            client |= {"servers": [f"127.0.0.1:{agent.ports['rpc']}"]}
            if has_identities_and_self_drain():
                client |= {"drain_on_shutdown": {"deadline": "1s"}}
            settings = {"datacenter": "spare", "client": client, "leave_on_terminate": True}
            spare = stack.enter_context(agents.agent(folder, "spare", **settings))
        recorder = Recorder(Api(agent.address), folder, agent, spare)
        with recorder.api.session:
            recorder.set_up()
            for number, step in enumerate(steps):
                recorder.run(step, random.Random(f"{seed}/{number}"))
            yield recorder.finish(agent.data, is_compacted), recorder.api


class Recorder:
    def __init__(self, api, folder, agent, spare):
        self.api = api
        self.agent = agent
        self.spare = spare
        self.folder = folder
        self.operations = []
        self.states = []
        self.tokens = {"root": {"SecretID": ROOT_TOKEN, "AccessorID": ""}}

    def set_up(self):
        rng = random.Random(0)
        agents.until(lambda: not self.perform("root", "bootstrap", "-", rng).error)
        ready = ["ready"] * (2 if self.spare else 1)
        agents.until(lambda: [node["Status"] for node in self.api.get("nodes")] == ready)
        agents.wait_for_key(self.api.address, ROOT_TOKEN)
        for target in SETUP:
            self.perform("root", "put", target, rng)

    def run(self, step, rng):
        match step.split():
            case ["compact"]:
                pass
            case ["snapshot"]:
                self.save_state()
            case ["settle"]:
                self.settle()
            case ["wait", seconds]:
                time.sleep(float(seconds))
            case [_, "reconfigure", _]:
                self.reconfigure(step, rng)
            case [_, "drain_itself", _]:
                if has_identities_and_self_drain():
                    self.drain_spare(step)
            case ["task", verb, target] if has_identities_and_self_drain():
                self.tokens["task"] = {"SecretID": self.identity_of_task(rng), "AccessorID": ""}
                self.perform("task", verb, target, rng)
            case [sender, verb, target]:
                self.perform(sender if sender in self.tokens else "bob", verb, target, rng)
                if verb in ("gc", "rotate_full"):  # The server does this work after it has responded.
                    self.wait_until_quiet()
            case _:
                raise ValueError(f"{step!r} is no step")

    def perform(self, sender, verb, target, rng):
        """Send a request, and record it."""
        is_bootstrap = verb == "bootstrap"  # No token works yet.
        request = request_for(self.api, verb, target, rng)
        before = self.api.read(request.table, request.key)
        index_before = 0 if is_bootstrap else self.api.raft()
        secret = "" if is_bootstrap else self.tokens[sender]["SecretID"]
        start = time.time()
        response = self.api.send(request.method, request.path, request.body, token=secret)
        if verb == "set_meta" and response.ok:  # The client registers again after it has responded.
            self.wait_for_node(request.key, "Meta.rack", request.body["Meta"]["rack"])
        end = time.time()
        index_after = 0 if is_bootstrap and not response.ok else self.api.raft()
        result = (response.json() or {}) if response.ok and response.content else {}
        key = request.key
        if response.ok and not key and request.table in ENDPOINTS:
            key = [result[ENDPOINTS[request.table].id_field]]
        if "SecretID" in result:
            self.tokens["root" if is_bootstrap else result["Name"]] = result
        run = result.get("DispatchedJobID")
        if verb == "force" and response.ok:
            run = (self.api.get(f"evaluation/{result['EvalID']}") or {}).get("JobID")
        operation = Operation(
            step=f"{sender} {verb} {target}",
            verb=verb,
            table=request.table,
            key=key,
            accessor=self.tokens[sender]["AccessorID"],
            index_before=index_before,
            index_after=index_after,
            start=start,
            end=end,
            error="" if response.ok else f"{response.status_code} {response.text.strip()[:80]}",
            before=before,
            after=self.api.read(request.table, key),
            run=run,
            job_index=result.get("JobModifyIndex"),
            sender=f"task of default/{DEPLOYER}" if sender == "task" else "",
        )
        self.operations.append(operation)
        return operation

    def identity_of_task(self, rng):
        """Return the workload identity of a running task. A drain may have stopped the previous one."""
        node = self.api.read("nodes", [self.api.id_of("nodes", "agent")])
        if node["SchedulingEligibility"] != "eligible":
            self.perform("alice", "undrain", "-", rng)
        if self.api.read("jobs", ["default", DEPLOYER]) is None:
            self.perform("alice", "put", f"acl_policies/{DEPLOYER}", rng)
            self.perform("alice", "register", DEPLOYER, rng)

        def of_running_task():
            for allocation in self.api.get(f"job/{DEPLOYER}/allocations"):
                is_leaving = allocation["DesiredStatus"] != "run" or allocation["DesiredTransition"]["Migrate"]
                if allocation["ClientStatus"] == "running" and not is_leaving:
                    return (self.agent.data / "alloc" / allocation["ID"] / "t/secrets/nomad_token").read_text()
            return None

        return agents.until(of_running_task, 180)

    def drain_spare(self, step):
        """Shut the spare client down, so that it drains itself. Start it again, and record this."""
        key = [self.api.id_of("nodes", "spare")]
        before = self.api.read("nodes", key)
        index_before = self.api.raft()
        start = time.time()
        self.spare.process.terminate()
        self.spare.process.wait(180)
        registrations = self.spare.log.count(REGISTERED)
        self.spare.start()
        agents.until(lambda: self.spare.log.count(REGISTERED) > registrations, 180)
        self.wait_until_quiet()
        times = {"index_before": index_before, "index_after": self.api.raft(), "start": start, "end": time.time()}
        states = {"before": before, "after": self.api.read("nodes", key)}
        unused = {"accessor": "", "error": "", "run": None, "job_index": None}
        operation = Operation(step, "drain_itself", "nodes", key, **times, **states, **unused, sender="node spare")
        self.operations.append(operation)

    def reconfigure(self, step, rng):
        """Restart the spare client with another setting, and record this."""
        key = [self.api.id_of("nodes", "spare")]
        before = self.api.read("nodes", key)
        config = json.loads(self.spare.config.read_text())
        path = rng.choice(["NodeClass", "Datacenter", "HostVolumes.data", "Meta.rack"])
        value = f"v{rng.randrange(1000)}"
        if path == "NodeClass":
            config["client"]["node_class"] = value
        elif path == "Datacenter":
            config["datacenter"] = value
        elif path == "Meta.rack":
            config["client"]["meta"] = {"rack": value}
        else:
            value = None if config["client"].pop("host_volume", None) else True
            if value:
                config["client"]["host_volume"] = [{"data": [{"path": str(self.folder)}]}]
        self.spare.stop()
        self.spare.config.write_text(json.dumps(config))
        index_before = self.api.raft()
        start = time.time()
        self.spare.start()
        self.wait_for_node(key, path, value)
        times = {"index_before": index_before, "index_after": self.api.raft(), "start": start, "end": time.time()}
        states = {"before": before, "after": self.api.read("nodes", key)}
        unused = {"accessor": "", "error": "", "run": None, "job_index": None}
        self.operations.append(Operation(step, "reconfigure", "nodes", key, **times, **states, **unused))

    def wait_for_node(self, key, path, value):
        agents.until(lambda: node_settings(self.api.read("nodes", key)).get(path) == value, 180)

    def wait_until_quiet(self):
        for _ in range(10):
            index = self.api.raft()
            time.sleep(0.7)
            if self.api.raft() == index:
                return

    def settle(self):
        time.sleep(1)
        deadline = time.monotonic() + 5
        while time.monotonic() < deadline:
            descriptions = [each["StatusDescription"] for each in self.api.get("deployments?namespace=*")]
            if "Deployment is running" not in descriptions:  # One with canaries waits for its promotion instead.
                return
            time.sleep(0.25)

    def save_state(self):
        """Save a snapshot and the API's responses, at a moment when Nomad writes nothing."""

        def attempt():
            index = self.api.raft()
            archive = self.api.send("GET", "operator/snapshot")
            objects, responses = self.read_everything()
            if not archive.ok or self.api.raft() != index:
                return None
            file = f"{len(self.states)}.snap"
            (self.folder / file).write_bytes(archive.content)
            return State(file, index, objects, responses)

        self.states.append(agents.until(attempt, 180))

    def read_everything(self):
        objects = {table: self.api.read(table, []) for table in ("scheduler_config", "root_keys")}
        lists = ("allocations", "evaluations", "deployments", "scaling/policies")
        responses = {f"{name}?namespace=*": self.api.get(f"{name}?namespace=*") for name in lists}
        for table, endpoint in ENDPOINTS.items():
            responses[endpoint.listing] = self.api.get(endpoint.listing)
            for stub in responses[endpoint.listing] or []:
                key = [stub[endpoint.id_field]]
                if table in ("jobs", "variables"):
                    key.insert(0, stub["Namespace"])
                objects["/".join([table, *key])] = responses[path_of(table, key)] = self.api.read(table, key)
                if table == "jobs" and not stub["ParentID"]:
                    for part in ("versions", "summary", "deployments", "scale"):
                        path = f"job/{key[1]}/{part}?namespace={key[0]}"
                        responses[path] = self.api.get(path)
        return objects, responses

    def finish(self, data, is_compacted):
        """Copy the server's directory, and save the truth."""
        first_entry = 1
        ignored = ["snapshots"]  # Without them, `rebuild` has to replay the whole log.
        if is_compacted:
            first_entry = max(self.api.raft() - TRAILING_LOGS + 1, 1)
            ignored = []

        def copy():
            index = self.api.raft()
            shutil.copytree(
                data / "server", self.folder / "server", ignore=shutil.ignore_patterns(*ignored), dirs_exist_ok=True
            )
            return self.api.raft() == index

        agents.until(copy)
        release = self.api.get("agent/self")["member"]["Tags"]["build"]
        truth = Truth(self.folder, release, first_entry, self.operations, self.states)
        truth.save()
        return truth
