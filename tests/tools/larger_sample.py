"""Makes data/larger/larger.snap, and records Nomad's answers about it: `python -m tests.tools.larger_sample`.

The server and the clients are real agents. Their Docker driver talks to `Engine`, which runs no container: it reports
each one as running, or as ended with the exit code in its environment variable EXIT.
"""

import gzip
import json
import re
import threading
import time
import uuid
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import ClassVar
from urllib.parse import quote

import requests

from tests.support import agents

ROOT = Path(__file__).resolve().parents[2]
SAMPLE = ROOT / "data" / "larger" / "larger.snap"
ANSWERS = ROOT / "tests" / "oracles" / "larger" / "api.json.gz"
SECOND = 10**9
REGISTRY = "registry.example.invalid"

#: Name, datacenter, pool, class, MHz, MB, host volumes.
NODES = [
    ("web-1", "east", "default", "web", 8000, 8192, ()),
    ("web-2", "east", "default", "web", 8000, 8192, ()),
    ("web-3", "west", "default", "web", 8000, 8192, ()),
    ("app-1", "east", "default", "app", 12000, 16384, ("uploads",)),
    ("app-2", "west", "default", "app", 12000, 16384, ("uploads",)),
    ("app-3", "west", "default", "app", 12000, 16384, ()),
    ("db-1", "east", "default", "db", 16000, 32768, ("pgdata", "search-index")),
    ("db-2", "west", "default", "db", 16000, 32768, ("pgdata", "broker-log")),
    ("batch-1", "east", "batch", "batch", 24000, 24576, ()),
    ("batch-2", "west", "batch", "batch", 24000, 24576, ()),
]


class Engine(BaseHTTPRequestHandler):
    """Answers the requests of Nomad's Docker driver."""

    containers: ClassVar[dict] = {}  # by ID
    ids: ClassVar[dict] = {}  # by name

    def log_message(self, *_):
        pass

    def answer(self):
        path = re.sub(r"^/v[\d.]+", "", self.path.partition("?")[0])
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        status, result = 200, {}
        if path == "/version":
            result = {"Version": "27.5.1", "ApiVersion": "1.47", "Os": "linux"}
        elif path == "/info":
            result = {"OSType": "linux", "Runtimes": {"runc": {}}}
        elif path == "/networks":
            result = []
        elif path == "/containers/json":
            result = [{"Id": id_, "Names": [f"/{name}"]} for name, id_ in list(self.ids.items())]
        elif path.startswith("/images/"):
            result = {"Id": f"sha256:{uuid.uuid5(uuid.NAMESPACE_URL, path).hex}", "Config": {}}
            if "typo" in self.path:
                status, result = 404, {"message": "manifest unknown"}
        elif path == "/containers/create":
            config = json.loads(body)
            code = dict(each.split("=", 1) for each in config["Env"]).get("EXIT")
            result = {"Id": uuid.uuid4().hex * 2}
            state = {"Running": False, "ExitCode": int(code or 0), "OOMKilled": False}
            self.containers[result["Id"]] = (config, state, code, threading.Event())
            self.ids[self.path.partition("name=")[2]] = result["Id"]
        elif path.startswith("/containers/"):
            result = self.container(*path.split("/")[2:4])
        with suppress(OSError):
            self.send_response(status)
            self.send_header("Api-Version", "1.47")
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(result).encode())

    do_GET = do_POST = do_HEAD = do_DELETE = answer  # noqa: N815

    def container(self, id_, action=""):
        config, state, code, stopped = self.containers[id_]
        if action == "start":
            state["Running"] = True
        elif action in ("stop", "kill"):
            stopped.set()
        elif action == "stats":
            stopped.wait()
        elif action == "wait":
            stopped.wait(1 if code else None)
            state.update(Running=False, OOMKilled=code == "137")
            return {"StatusCode": state["ExitCode"]}
        settings = {"NetworkSettings": {"Networks": {}}, "HostConfig": config["HostConfig"]}
        return {"Id": id_, "Image": config["Image"], "State": state, "Config": config, **settings}


def task(name, image, cpu, memory, *, command=None, exit=None, reads=(), **more):
    config = {"image": image if ":" in image and "/" not in image else f"{REGISTRY}/{image}"}
    if command:
        config |= {"command": command, "args": ["--log-level", "info"]}
    text = "".join(f"{line}\n" for line in reads)
    return {
        "Name": name,
        "Driver": "docker",
        "Config": config,
        "Env": {"LOG_FORMAT": "json"} | ({} if exit is None else {"EXIT": str(exit)}),
        "Resources": {"CPU": cpu, "MemoryMB": memory},
        "LogConfig": {"Disabled": True},
        "Templates": [{"EmbeddedTmpl": text, "DestPath": "local/app.conf", "ChangeMode": "noop"}] if reads else None,
    } | more


def group(name, count, *tasks, on=None, ports=(), service=None, volume=None, restarts=2, **more):
    result = {
        "Name": name,
        "Count": count,
        "Tasks": tasks,
        "RestartPolicy": {"Attempts": restarts, "Delay": SECOND, "Interval": 3600 * SECOND, "Mode": "fail"},
        "Constraints": [{"LTarget": "${node.class}", "Operand": "=", "RTarget": on}] if on else None,
    }
    if ports:
        dynamic = [{"Label": port, "To": 8080 + n} for n, port in enumerate(ports) if isinstance(port, str)]
        static = [{"Label": port[0], "Value": port[1]} for port in ports if isinstance(port, tuple)]
        result["Networks"] = [{"Mode": "host", "DynamicPorts": dynamic, "ReservedPorts": static}]
        if service:
            result["Services"] = [{"Name": service, "Provider": "nomad", "PortLabel": (dynamic + static)[0]["Label"]}]
    if volume:
        result["Volumes"] = {"data": {"Name": "data", "Type": "host", "Source": volume}}
    return result | more


def job(key, *groups, kind="service", **more):
    namespace, name = key.split("/")
    result = {"Namespace": namespace, "ID": name, "Type": kind, "Datacenters": ["*"], "TaskGroups": groups}
    if kind == "service":
        result["Update"] = {"MaxParallel": 4, "MinHealthyTime": SECOND, "HealthCheck": "task_states"}
        result["Reschedule"] = {"Unlimited": True, "Delay": 3600 * SECOND, "DelayFunction": "constant"}
    if kind == "batch":
        result |= {"NodePool": "batch", "Reschedule": {"Attempts": 0, "Unlimited": False}}
    return result | more


def simple(key, image, count, cpu, memory, *, kind="service", job_settings=(), **settings):
    """Return a job with one task."""
    name = key.partition("/")[2]
    of_group = {each: settings.pop(each) for each in GROUP_SETTINGS if each in settings}
    only = group(name, count, task(name, image, cpu, memory, **settings), **of_group)
    return job(key, only, kind=kind, **dict(job_settings))


GROUP_SETTINGS = ("on", "ports", "service", "volume", "restarts", "Volumes", "Networks", "Constraints")


def variable(path):
    return f'{{{{ with nomadVar "{path}" }}}}password = {{{{ .password }}}}{{{{ end }}}}'


def service(name):
    return f'{{{{ range nomadService "{name}" }}}}upstream = {{{{ .Address }}}}:{{{{ .Port }}}}{{{{ end }}}}'


def vault(role, path):
    return {"Vault": {"Role": role}, "reads": [f'{{{{ with secret "{path}" }}}}{{{{ .Data.data.key }}}}{{{{ end }}}}']}


def storefront(version):
    web = task("web", f"shop/storefront:{version}", 900, 768, User="www-data", reads=[service("catalog")])
    proxy = task("proxy", "envoyproxy/envoy:v1.33.0", 200, 128, Lifecycle={"Hook": "prestart", "Sidecar": True})
    front = group("front", 4, web, proxy, on="web", ports=["http", "admin"], service="storefront")
    result = job("shop/storefront", front)
    result["Update"]["Canary"] = 1
    return result


def jobs():
    http = {"ports": ["http"]}
    migrate = task("migrate", "shop/orders:3.2.0", 2000, 2048, command="/app/migrate", exit=0)
    migrate["Lifecycle"] = {"Hook": "prestart"}
    orders = task("api", "shop/orders:3.2.0", 700, 1024, reads=[variable("nomad/jobs/orders"), service("postgres")])
    flush = task("flush", "shop/cart:1.9.4", 100, 64, command="/app/flush", Lifecycle={"Hook": "poststop"})
    csi = {"Type": "csi", "Source": "warehouse", "AccessMode": "single-node-writer", "AttachmentMode": "file-system"}
    gpu = [{"LTarget": "${meta.gpu}", "Operand": "=", "RTarget": "a100"}]
    script = {"Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["86400"]}}
    old_style = {"CPU": 100, "MemoryMB": 128, "Networks": [{"DynamicPorts": [{"Label": "ftp"}]}]}
    nightly = {"Periodic": {"Enabled": True, "SpecType": "cron", "Spec": "0 3 1 1 *"}}
    # fmt: off
    return [
        simple("platform/postgres", "postgres:16.6", 2, 4000, 12288, on="db", ports=[("db", 5432)], service="postgres",
               volume="pgdata", User="postgres", reads=[variable("nomad/jobs/postgres")]),
        simple("platform/redis", "redis:7.4.2", 2, 500, 2048, on="app", ports=["db"], service="redis"),
        simple("platform/kafka", "apache/kafka:3.9.0", 1, 3000, 8192, ports=[("broker", 9092)], service="kafka",
               volume="broker-log"),
        simple("platform/opensearch", "opensearch:2.18.0", 1, 3000, 14336, ports=[("http", 9200)], service="search",
               volume="search-index"),
        simple("platform/ingress", "traefik:v3.3", 3, 500, 256, on="web", ports=[("http", 80), ("https", 443)]),
        simple("platform/registry", "registry:2.8.3", 1, 200, 256, ports=[("http", 5000)], volume="uploads"),
        simple("platform/legacy-ftp", "platform/ftp:0.9", 1, 0, 0, Resources=old_style),
        simple("platform/cert-renewer", "", 1, 50, 32, **script),
        simple("platform/sso", "keycloak:26.0", 2, 1000, 1536, **http, **vault("platform-sso", "kv/data/platform/sso")),
        simple("monitoring/node-exporter", "node-exporter:v1.8.2", 1, 100, 64, kind="system",
               ports=[("metrics", 9100)], job_settings={"NodePool": "all"}),
        simple("monitoring/log-shipper", "vector:0.43.1", 1, 200, 192, kind="system", User="root"),
        simple("monitoring/prometheus", "prometheus:v3.1.0", 1, 1500, 4096, on="app", **http, service="prometheus"),
        simple("monitoring/grafana", "grafana:11.4.0", 1, 300, 512, **http, service="grafana",
               reads=[variable("nomad/jobs/grafana"), service("prometheus")]),
        simple("monitoring/alertmanager", "alertmanager:v0.28.0", 2, 100, 128, **http),
        simple("monitoring/tracing", "jaeger:1.65.0", 1, 500, 1024, ports=["grpc", "ui"], exit=137, restarts=3),
        storefront("2.7.1"),
        job("shop/orders", group("api", 3, migrate, orders, on="app", **http, service="orders"),
            group("worker", 2, task("worker", "shop/orders:3.2.0", 400, 512, command="/app/worker"))),
        job("shop/cart", group("cart", 2, task("cart", "shop/cart:1.9.4", 300, 384, reads=[service("redis")]), flush,
                               **http, service="cart")),
        simple("shop/catalog", "shop/catalog:5.0.2", 3, 600, 1024, on="app", **http, service="catalog",
               reads=[variable("nomad/jobs/catalog"), service("search")]),
        simple("shop/checkout", "shop/checkout:4.1.0", 2, 500, 512, on="web", **http, service="checkout",
               reads=[variable("nomad/jobs/checkout"), service("orders"), service("cart")]),
        simple("shop/images", "shop/images:1.2.0", 2, 800, 1536, **http, volume="uploads"),
        simple("shop/reviews", "shop/reviews:0.8.3", 2, 200, 256, **http, service="reviews"),
        simple("shop/recommender", "shop/recommender:0.3.0", 1, 1000, 512, exit=137, restarts=7),
        simple("shop/mailer", "shop/mailer:2.0.1", 1, 100, 128, command="/app/send", exit=1, restarts=4),
        simple("shop/coupons", "shop/coupons:1.0.0-typo", 1, 100, 128, restarts=0),
        simple("shop/wishlist", "shop/wishlist:0.1.0", 1, 100, 128, reads=[variable("nomad/jobs/wishlist")]),
        simple("shop/summer-sale", "shop/campaign:1.1.0", 2, 200, 256, **http),
        simple("payments/gateway", "payments/gateway:7.4.0", 2, 600, 512, **http,
               **vault("payments", "kv/data/payments/psp")),
        simple("payments/ledger", "payments/ledger:2.2.5", 2, 800, 2048, on="db", **http, service="ledger",
               User="ledger", reads=[variable("nomad/jobs/ledger"), service("postgres")]),
        simple("payments/fraud-check", "payments/fraud:1.6.0", 2, 1500, 3072, on="app", **http),
        simple("payments/invoices", "payments/invoices:3.0.0", 1, 200, 384, command="/app/render", exit=2),
        simple("payments/payouts", "payments/payouts:1.3.1", 1, 200, 256, **vault("payments", "database/creds/payout")),
        simple("data/warehouse", "clickhouse:24.12", 1, 4000, 8192, Volumes={"data": {"Name": "data", **csi}}),
        simple("data/feature-store", "data/features:0.5.0", 1, 2000, 65536),
        simple("data/notebooks", "jupyterhub:5.2.1", 1, 500, 2048, **http, User="jovyan"),
        simple("data/stream-joiner", "flink:1.20.0", 2, 6000, 10240, job_settings={"NodePool": "batch"},
               reads=[service("kafka")]),
        simple("data/train-model", "data/train:2025.1", 1, 8000, 16384, kind="batch", Constraints=gpu),
        simple("data/import-prices", "data/etl:4.4.0", 3, 1000, 1024, kind="batch", command="/etl/prices", exit=0),
        simple("data/import-stock", "data/etl:4.4.0", 1, 1000, 1024, kind="batch", command="/etl/stock", exit=3),
        simple("data/reindex", "data/etl:4.3.2", 2, 3000, 4096, kind="batch", command="/etl/reindex"),
        simple("data/yearly-report", "data/report:1.0.0", 1, 500, 512, kind="batch", exit=0, job_settings=nightly),
        simple("data/export", "data/etl:4.4.0", 1, 500, 512, kind="batch", command="/etl/export", exit=0,
               job_settings={"ParameterizedJob": {"Payload": "optional"}}),
        simple("default/status-page", "nginx:1.27.3", 1, 100, 64, **http),
        simple("default/wiki", "wiki:2.5", 1, 300, 768, Networks=[{"Mode": "bridge"}]),
    ]
    # fmt: on


def start_client(stack, folder, server, engine, node):
    name, datacenter, pool, node_class, cpu, memory, volumes = node
    client = {
        "enabled": True,
        "servers": [f"127.0.0.1:{server.ports['rpc']}"],
        "node_pool": pool,
        "node_class": node_class,
        "cpu_total_compute": cpu,
        "memory_total_mb": memory,
        "reserved": {"cpu": 500, "memory": memory // 16},
        "meta": {"rack": f"{datacenter}-{name[-1]}"},
        "host_volume": [{each: {"path": "/srv"}} for each in volumes],
        "options": {"driver.allowlist": "docker,raw_exec"},
        "gc_disk_usage_threshold": 100,
    }
    cleanup = {"image": False, "dangling_containers": [{"enabled": False}]}
    docker = {"endpoint": f"tcp://127.0.0.1:{engine.server_port}", "gc": [cleanup]}
    plugins = [{"docker": {"config": [docker]}}, {"raw_exec": {"config": [{"enabled": True}]}}]
    settings = {"client": client, "plugin": plugins, "telemetry": {"publish_node_metrics": True}}
    return stack.enter_context(agents.agent(folder, name, datacenter=datacenter, **settings))


def fill(api, clients):
    for namespace in ("platform", "monitoring", "shop", "payments", "data"):
        api(f"namespace/{namespace}", {"Name": namespace})
    for key in ("platform/postgres", "monitoring/grafana", "shop/orders", "shop/catalog", "shop/checkout"):
        namespace, name = key.split("/")
        api(f"var/nomad/jobs/{name}?namespace={namespace}", {"Items": {"password": uuid.uuid4().hex}})
    api("var/nomad/jobs/ledger?namespace=payments", {"Items": {"password": uuid.uuid4().hex}})
    for namespace, lifetime in (("shop", None), ("payments", "8h"), ("data", "24h"), ("monitoring", None)):
        api(f"acl/policy/{namespace}", {"Name": namespace, "Rules": f'namespace "{namespace}" {{ policy = "write" }}'})
        token = {"Name": f"{namespace} deployer", "Type": "client", "Policies": [namespace]}
        api("acl/token", token | ({"ExpirationTTL": lifetime} if lifetime else {}))
    for each in jobs():
        api(f"jobs?namespace={each['Namespace']}", {"Job": each})
        time.sleep(0.5)
    time.sleep(15)
    api("jobs?namespace=shop", {"Job": storefront("2.8.0")})
    second_proxy = simple("default/old-proxy", "haproxy:2.8", 1, 200, 128, on="web", ports=[("http", 80)])
    api("jobs", {"Job": second_proxy})
    for _ in range(2):
        api("job/export/dispatch?namespace=data", {})
    api("job/summer-sale?namespace=shop", method="DELETE")
    nodes = {node["Name"]: node["ID"] for node in api("nodes")}
    api(f"node/{nodes['batch-2']}/eligibility", {"Eligibility": "ineligible"})
    clients.pop("app-3").stop()
    agents.until(lambda: api(f"node/{nodes['app-3']}")["Status"] == "down")
    time.sleep(20)


def answers(api, clients):
    def each(kind, listing):
        stubs = api(f"{listing}?namespace=*")
        return [api(f"{kind}/{quote(s['ID'], safe='')}?namespace={s.get('Namespace', '')}") for s in stubs]

    gauges = {name: requests.get(f"{c.address}/v1/metrics", timeout=30).json()["Gauges"] for name, c in clients.items()}
    wanted = re.compile(r"client\.(un)?allocated\.(cpu|memory)$")
    return {
        "jobs": each("job", "jobs"),
        "allocations": each("allocation", "allocations"),
        "nodes": each("node", "nodes"),
        "evaluations": api("evaluations?namespace=*"),
        "tokens": api("acl/tokens"),
        "variables": api("vars?namespace=*"),
        "gauges": {
            name: {found[0]: gauge["Value"] for gauge in values if (found := wanted.search(gauge["Name"]))}
            for name, values in gauges.items()
        },
    }


def main():
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(ignore_cleanup_errors=True)))
        engine = ThreadingHTTPServer(("127.0.0.1", 0), Engine)
        threading.Thread(target=engine.serve_forever, daemon=True).start()
        identity = {"enabled": True, "default_identity": {"aud": ["vault.io"], "ttl": "1h"}}
        [server] = stack.enter_context(agents.servers(folder, 1, vault=identity))
        headers = {"X-Nomad-Token": agents.bootstrap(server.address)}
        agents.wait_for_key(server.address, headers["X-Nomad-Token"])

        def request(path, body=None, method=None):
            method = method or ("GET" if body is None else "PUT")
            response = requests.request(method, f"{server.address}/v1/{path}", json=body, headers=headers, timeout=60)
            assert response.ok, (path, body, response.text)
            return response

        def api(*arguments, **more):
            return json.loads(request(*arguments, **more).content or "null")

        def last_write():
            return api("agent/self")["stats"]["raft"]["last_log_index"]

        clients = {node[0]: start_client(stack, folder, server, engine, node) for node in NODES}
        agents.until(lambda: [node["Status"] for node in api("nodes")] == ["ready"] * len(NODES))
        fill(api, clients)

        def save():
            """Whether the snapshot and the answers have the same state."""
            snapshot, before = request("operator/snapshot").content, last_write()
            recorded = answers(api, clients)
            for path in (SAMPLE, ANSWERS):
                path.parent.mkdir(exist_ok=True)
            SAMPLE.write_bytes(snapshot)
            ANSWERS.write_bytes(gzip.compress(json.dumps(recorded).encode(), mtime=0))
            return last_write() == before

        agents.until(save)


if __name__ == "__main__":
    main()
