"""Stages outages on a real cluster, and records them: `python -m tests.investigate.why.stage NEW_FOLDER`.

It writes day1.snap to day4.snap, each after a garbage collection, and causes.json. Every job works on day 1.
causes.json has, for each job that is broken on day 4, the object whose change broke it (null: none in Nomad), and for
a version of a job its index.
"""

from __future__ import annotations

import json
import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import requests

from tests.support import agents

SECOND = 10**9
SLEEP = "exec sleep 900"
NEEDS_X = f'[ "$X" = 1 ] && {SLEEP}'
EVERY_15_SECONDS = {"Enabled": True, "SpecType": "cron", "Spec": "*/15 * * * * * *", "ProhibitOverlap": True}


def where(left, right, operand="="):
    return {"LTarget": left, "Operand": operand, "RTarget": right}


def variable(path):
    return f'{{{{ with nomadVar "{path}" }}}}X={{{{ .x }}}}{{{{ end }}}}'


def service(name):
    return f'{{{{ range nomadService "{name}" }}}}X=1\n{{{{ end }}}}'


def provides(name, *tags):
    return {"Services": [{"Name": name, "Provider": "nomad", "Tags": list(tags)}]}


def port(number):
    return {"Networks": [{"ReservedPorts": [{"Label": "p", "Value": number}]}]}


def mounts(source, **fields):
    return {"Volumes": {"data": {"Name": "data", "Type": "host", "Source": source, **fields}}}


class Stage:
    def __init__(self, stack, work, folder):
        self.stack, self.work, self.folder = stack, work, folder
        [self.server] = stack.enter_context(agents.servers(work, 1, server={"heartbeat_grace": "25s"}))
        self.token = agents.bootstrap(self.server.address)
        self.clients, self.jobs, self.causes = {}, {}, {}

    def request(self, method, path, body=None):
        url = f"{self.server.address}/v1/{path}"
        response = requests.request(method, url, json=body, headers={"X-Nomad-Token": self.token}, timeout=60)
        assert response.ok, (path, response.text)
        return response

    def get(self, path):
        return self.request("GET", path).json()

    def client(self, name, **settings):
        defaults = {
            "enabled": True, "servers": [f"127.0.0.1:{self.server.ports['rpc']}"], "cpu_total_compute": 4000,
            "memory_total_mb": 2000, "gc_max_allocs": 500,
        }  # fmt: skip
        self.clients[name] = self.stack.enter_context(agents.agent(self.work, name, client=defaults | settings))

    def reconfigure(self, name, top=None, **settings):
        client = self.clients[name]
        client.stop()
        config = json.loads(client.config.read_text()) | (top or {})
        config["client"] = {key: value for key, value in (config["client"] | settings).items() if value is not None}
        client.config.write_text(json.dumps(config))
        client.start()

    def node(self, name):
        return next(node["ID"] for node in self.get("nodes") if node["Name"] == name)

    def meta(self, name, **meta):
        self.request("POST", f"client/metadata?node_id={self.node(name)}", {"Meta": meta})

    def variable(self, path, **items):
        self.request("PUT", f"var/{path}", {"Items": items})

    def policy(self, name, job, path, capability):
        rules = f'namespace "default" {{ variables {{ path "{path}" {{ capabilities = ["{capability}"] }} }} }}'
        attached = {"Namespace": "default", "JobID": job}
        self.request("PUT", f"acl/policy/{name}", {"Name": name, "Rules": rules, "JobACL": attached})

    def job(self, name, **changes):
        """Register a job, or change it. Return the cause that this write is."""
        spec = self.jobs[name] = self.jobs.get(name, {}) | changes
        task = {
            "Name": "main", "Driver": spec.get("driver", "raw_exec"), "LogConfig": {"Disabled": True},
            "Config": {"command": "sh", "args": ["-c", spec.get("script", SLEEP)]},
            "Env": {"RELEASE": str(spec.get("release", 1)), **spec.get("env", {})},
            "Resources": {"CPU": spec.get("cpu", 10), "MemoryMB": spec.get("memory", 16)},
        }  # fmt: skip
        if "template" in spec:
            template = {"EmbeddedTmpl": spec["template"], "DestPath": "local/env", "Envvars": True, "Splay": 1}
            task["Templates"] = [template | {"ChangeMode": spec.get("mode", "restart")}]
        others = [task | {"Name": hook, "Lifecycle": {"Hook": hook}} for hook in spec.get("hooks", ())]
        for other in others:
            other["Config"] = {"command": "true"}
        group = {
            "Name": "app", "Count": spec.get("count", 1), "Tasks": [task, *others],
            "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        }  # fmt: skip
        top = {"ID": name, "Datacenters": ["*"], **spec.get("top", {})}
        if "Type" not in top:
            group["Update"] = {"MinHealthyTime": 2 * SECOND, "MaxParallel": 3}
        nodes = where("${node.unique.name}", f"^[{spec.get('on', 'a')}]$", "regexp")
        top["Constraints"] = [nodes, *spec.get("constraints", ())]
        top["TaskGroups"] = [group | spec.get("group", {})]
        index = self.request("PUT", "jobs", {"Job": top}).json()["JobModifyIndex"]
        return ["jobs", ["default", name], index]

    def periodic(self, name, **changes):
        return self.job(name, **{"script": "true", "top": {"Type": "batch", "Periodic": EVERY_15_SECONDS}} | changes)

    def stop_allocations(self, *names):
        for name in names:
            for alloc in self.get(f"job/{name}/allocations"):
                if alloc["ClientStatus"] == "running":
                    self.request("PUT", f"allocation/{alloc['ID']}/stop")

    def is_stable(self, name):
        return self.get(f"job/{name}")["Stable"]

    def save(self, day, wait):
        time.sleep(wait)
        self.request("PUT", "system/gc")
        time.sleep(3)
        (self.folder / f"day{day}.snap").write_bytes(self.request("GET", "operator/snapshot").content)


def first_day(stage):
    path = str(stage.work)
    stage.client("a", meta={"endpoint": "1", "logs": "yes"})
    stage.client("b", meta={"logs": "yes"})
    stage.client(
        "c", node_class="db", host_volume=[{"files": [{"path": path}]}],
        host_network=[{"storage": [{"cidr": "127.0.0.0/8"}]}],
    )  # fmt: skip
    for name in "defghi":
        stage.client(name)
    agents.until(lambda: [node["Status"] for node in stage.get("nodes")] == ["ready"] * 9)
    config = {"PreemptionConfig": {"ServiceSchedulerEnabled": True}}
    stage.request("PUT", "operator/scheduler/configuration", config)
    for path in ("noop", "denied", "computed", "typo", "outside", "rotated", "regrouped/app"):
        stage.variable(f"nomad/jobs/{path}", x="1", y="1", unused="1")
    stage.variable("shared/db", x="1")
    stage.policy("shared-db", "detached", "shared/*", "read")
    single = {"AccessMode": "single-node-single-writer", "AttachmentMode": "file-system"}
    volume = {"Name": "spool", "PluginID": "mkdir", "NodeID": stage.node("b"), "RequestedCapabilities": [single]}
    stage.request("PUT", "volume/host/create", {"Volume": volume | {"Namespace": "default"}})
    stage.job("db", on="d", group=provides("db"))
    stage.job("queue", on="b", group=provides("queue"))
    stage.job("cache", on="b", group=provides("cache", "primary"))
    agents.until(lambda: all(map(stage.is_stable, ("db", "queue", "cache"))))
    for name, source in {"db-user": "db", "queue-user": "queue", "cache-user": "primary.cache"}.items():
        stage.job(name, on="b", template=service(source), script=NEEDS_X)
    stage.job("class", on="a-g", constraints=[where("${node.class}", "db")])
    stage.job("read-only", on="a-g", group=mounts("files"))
    stage.job("network", on="a-g", group={"Networks": [{"DynamicPorts": [{"Label": "p", "HostNetwork": "storage"}]}]})
    stage.job("reserved-port", on="c", group=port(9100))
    for name, nodes in {"pair": "bd", "outscaled": "ab"}.items():
        stage.job(name, on=nodes, count=2, constraints=[where("", "true", "distinct_hosts")])
    stage.job("cordoned", on="e")
    stage.job("moved-node", on="h", top={"Datacenters": ["dc1"]})
    stage.job("no-driver", on="i")
    stage.job("shrunk", on="c", memory=900)
    stage.variable("nomad/jobs/item", x="1")
    stage.job("item", template=variable("nomad/jobs/item"), script=NEEDS_X, mode="noop")
    stage.variable("flags/on", x="1")
    stage.policy("flags", "list", "flags*", "read")
    stage.job("list", template='{{ range nomadVarList "flags" }}X=1{{ end }}', script=NEEDS_X)
    stage.variable("nomad/jobs/dispatched", x="1")
    parameterized = {"Type": "batch", "ParameterizedJob": {"Payload": "optional"}}
    stage.job("dispatched", template=variable("nomad/jobs/dispatched"), script="true", top=parameterized)
    for name in ("constraint", "datacenter", "driver", "collected", "paused", "deadline"):
        stage.job(name)
    stage.job("hooks", hooks=("prestart", "poststart", "poststop"))
    for name in ("denied", "typo"):
        stage.job(name, template=variable(f"nomad/jobs/{name}"), script=NEEDS_X)
    stage.job("noop", template=variable("nomad/jobs/noop"), script=NEEDS_X, mode="noop")
    stage.job("regrouped", template=variable("nomad/jobs/regrouped/app"))
    stage.job("detached", template=variable("shared/db"))
    stage.job("computed", template='{{ with nomadVar (printf "nomad/jobs/%s" (env "NOMAD_JOB_ID")) }}X=1{{ end }}')
    stage.job("interpolated", env={"X": "${meta.endpoint}"}, script=NEEDS_X)
    for name in ("outside", "rotated"):
        script = "while [ ! -e ../../../../broken ]; do sleep 1; done; exit 1"
        retry = {"ReschedulePolicy": {"Delay": 5 * SECOND, "DelayFunction": "constant", "Unlimited": True}}
        stage.job(name, on="b", template=variable(f"nomad/jobs/{name}"), script=script, group=retry)
    stage.job("logs", on="ab", constraints=[where("${meta.logs}", "yes")], top={"Type": "system"})
    stage.job("cpu-hog", on="f", cpu=1000)
    stage.job("mover", on="g", memory=1200)
    stage.job("evicted", on="b", memory=1000, top={"Priority": 20})
    stage.periodic("no-cpu", on="f", cpu=1500)
    stage.periodic("no-memory", on="f", memory=1000)
    stage.periodic("no-volume", on="b", group=mounts("spool", **single))
    stage.periodic("report")
    stage.periodic("yearly")
    services = [name for name, spec in stage.jobs.items() if "Type" not in spec.get("top", {})]
    agents.until(lambda: all(map(stage.is_stable, services)), 150)
    stage.job("mover", on="fg")
    stage.save(1, 16)
    return single


def later_days(stage, single):
    causes = stage.causes
    nodes = {name: ["nodes", [stage.node(name)], None] for name in stage.clients}
    stage.reconfigure(
        "c", node_class="database", host_volume=[{"files": [{"path": str(stage.work), "read_only": True}]}],
        host_network=None, reserved={"reserved_ports": "9000-9200", "memory": 1500},
    )  # fmt: skip
    causes |= dict.fromkeys(("class", "read-only", "network", "reserved-port", "shrunk"), nodes["c"])
    stage.reconfigure("h", top={"datacenter": "dc9"})
    causes["moved-node"] = nodes["h"]
    stage.reconfigure("i", top={"plugin": [{"raw_exec": {"config": [{"enabled": False}]}}]})
    causes["no-driver"] = nodes["i"]
    stage.variable("nomad/jobs/item", renamed="1")
    causes["item"] = ["variables", ["default", "nomad/jobs/item"], None]
    stage.request("DELETE", "var/nomad/jobs/dispatched")
    causes["dispatched"] = ["variables", ["default", "nomad/jobs/dispatched"], None]
    stage.request("PUT", f"node/{stage.node('e')}/eligibility", {"Eligibility": "ineligible"})
    causes["cordoned"] = nodes["e"]
    stage.variable("nomad/jobs/noop", x="2", y="1", unused="1")
    causes["noop"] = ["variables", ["default", "nomad/jobs/noop"], None]
    stage.variable("nomad/jobs/rotated", x="2", y="1", unused="1")
    stage.request("DELETE", "var/nomad/jobs/computed")
    causes["computed"] = ["variables", ["default", "nomad/jobs/computed"], None]
    stage.policy("shared-db", "another", "shared/*", "read")
    causes["detached"] = ["acl_policies", ["shared-db"], None]
    stage.policy("lockdown", "denied", "nomad/jobs/denied", "deny")
    causes["denied"] = ["acl_policies", ["lockdown"], None]
    stage.meta("a", endpoint="2")
    causes["interpolated"] = nodes["a"]
    causes["constraint"] = stage.job("constraint", constraints=[where("${attr.kernel.name}", "linx")])
    causes["datacenter"] = stage.job("datacenter", top={"Datacenters": ["dc2"]})
    causes["driver"] = stage.job("driver", driver="java")
    stage.request("PUT", "job/cpu-hog/scale", {"Count": 3, "Target": {"Group": "app"}})
    causes["no-cpu"] = ["jobs", ["default", "cpu-hog"], None]
    stage.job("report", release=2)
    stage.clients["d"].stop()
    causes |= dict.fromkeys(("db", "db-user", "pair"), nodes["d"])
    stage.save(2, 22)

    stage.meta("a", patched="1")
    stage.stop_allocations("class", "read-only", "network", "reserved-port", "computed", "denied", "interpolated")
    stage.stop_allocations("shrunk", "moved-node", "no-driver")
    stage.request("PUT", "job/dispatched/dispatch", {})
    stage.request("DELETE", "var/flags/on")
    causes["list"] = ["variables", ["default", "flags/on"], None]
    for name in ("item", "cordoned", "noop", "detached", "constraint", "queue", "cpu-hog", "report"):
        stage.job(name, release=3, **({"count": 3} if name == "cpu-hog" else {}))
    causes["typo"] = stage.job("typo", template=variable("nomad/jobs/tpyo"))
    causes["regrouped"] = stage.job("regrouped", group={"Name": "web"})
    causes["outscaled"] = stage.job("outscaled", count=3)
    causes["cache-user"] = stage.job("cache", group=provides("cache", "leader"))
    causes["no-volume"] = stage.job("writer", on="b", group=mounts("spool", **single))
    causes["evicted"] = stage.job("urgent", on="b", memory=1200, top={"Priority": 90})
    causes["yearly"] = stage.job("yearly", top={"Type": "batch", "Periodic": EVERY_15_SECONDS | {"Spec": "0 0 1 7 *"}})
    stage.request("PUT", f"node/{stage.node('g')}/drain", {"DrainSpec": {"Deadline": 10 * SECOND}})
    causes["no-memory"] = nodes["g"]
    stage.request("DELETE", "job/collected")
    causes["collected"] = ["jobs", ["default", "collected"], None]
    deadlines = {"MinHealthyTime": 2 * SECOND, "HealthyDeadline": 10 * SECOND, "ProgressDeadline": 15 * SECOND}
    causes["deadline"] = stage.job("deadline", script="exit 3", group={"Update": deadlines})
    time.sleep(16)
    causes["report"] = stage.job("report", script="exit 2")
    stage.job("report", release=4)
    stage.save(3, 18)

    stage.job("outside", release=2)
    agents.until(lambda: stage.is_stable("outside"))
    stage.variable("nomad/jobs/outside", x="1", y="1", unused="2")
    causes["queue-user"] = stage.job("queue", group=provides("jobs"))
    stage.job("queue", release=4)
    stage.job("typo", release=4)
    stage.meta("b", logs="no")
    causes["logs"] = nodes["b"]
    agents.until(lambda: stage.get(f"node/{stage.node('b')}")["Meta"]["logs"] == "no")
    stage.job("logs", release=2)
    (stage.work / "broken").touch()
    causes |= dict.fromkeys(("outside", "rotated"))
    stage.save(4, 20)
    config = stage.get("operator/scheduler/configuration")["SchedulerConfig"]
    stage.request("PUT", "operator/scheduler/configuration", config | {"PauseEvalBroker": True})
    stage.job("paused", count=2)
    causes["paused"] = ["scheduler_config", [], None]
    (stage.folder / "day4.snap").write_bytes(stage.request("GET", "operator/snapshot").content)


def main(folder):
    folder.mkdir()
    with TemporaryDirectory(ignore_cleanup_errors=True) as work, ExitStack() as stack:
        stage = Stage(stack, Path(work), folder)
        later_days(stage, first_day(stage))
        lines = [f"{json.dumps(job)}: {json.dumps(cause)}" for job, cause in sorted(stage.causes.items())]
        (folder / "causes.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
        stage.server.stop()
        shutil.copytree(stage.server.data / "server", folder / "server")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
