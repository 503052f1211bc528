"""Turns a step into a request to Nomad's API."""

from typing import NamedTuple

import requests

from tests.histories.steps import DEPLOYER, DEPLOYMENT_COMMANDS, SERVICES, VARIABLES, VERBS
from tests.histories.truth import ROOT_TOKEN

UNKNOWN_ID = "5eed0000-0000-4000-8000-0000000000ff"
PUBLIC_KEY = f"-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA{'A' * 43}=\n-----END PUBLIC KEY-----"
MILLISECOND = 10**6
CRON_SECONDS = 20


class Endpoint(NamedTuple):
    listing: str
    single: str
    id_field: str


#: Each table comes after those that it refers to.
ENDPOINTS = {
    "namespaces": Endpoint("namespaces", "namespace", "Name"),
    "node_pools": Endpoint("node/pools", "node/pool", "Name"),
    "acl_policies": Endpoint("acl/policies", "acl/policy", "Name"),
    "acl_roles": Endpoint("acl/roles", "acl/role", "ID"),
    "acl_auth_methods": Endpoint("acl/auth-methods", "acl/auth-method", "Name"),
    "acl_binding_rules": Endpoint("acl/binding-rules", "acl/binding-rule", "ID"),
    "acl_tokens": Endpoint("acl/tokens", "acl/token", "AccessorID"),
    "variables": Endpoint("vars?namespace=*", "var", "Path"),
    "jobs": Endpoint("jobs?namespace=*", "job", "ID"),
    "nodes": Endpoint("nodes", "node", "ID"),
}


def path_of(table, key):
    path = f"{ENDPOINTS[table].single}/{key[-1]}"
    return f"{path}?namespace={key[0]}" if len(key) == 2 else path


class Api:
    """Nomad's HTTP API."""

    def __init__(self, address):
        self.address = address
        self.session = requests.Session()
        self.session.trust_env = False

    def send(self, method, path, body=None, *, token=ROOT_TOKEN, data=None):
        url = f"{self.address}/v1/{path}"
        return self.session.request(method, url, json=body, data=data, headers={"X-Nomad-Token": token}, timeout=90)

    def get(self, path):
        """Return the JSON at a path, or None."""
        response = self.send("GET", path)
        return response.json() if response.ok and response.content else None

    def raft(self, statistic="last_log_index"):
        return int(self.get("agent/self")["stats"]["raft"][statistic])

    def read(self, table, key):
        """Return an object, or None."""
        if table == "scheduler_config":
            return self.get("operator/scheduler/configuration")["SchedulerConfig"]
        if table == "root_keys":
            return {"active": [key["KeyID"] for key in self.get("operator/keyring/keys") if key["State"] == "active"]}
        if key and table in ("deployments", "allocs"):
            return {"ID": key[0]}
        return self.get(path_of(table, key)) if key and table in ENDPOINTS else None

    def id_of(self, table, name):
        """Return the ID of the oldest object with this name, or None."""
        endpoint = ENDPOINTS[table]
        if endpoint.id_field == "Name":
            return name
        listed = sorted(self.get(endpoint.listing) or [], key=lambda each: each["CreateIndex"])
        named = [each for each in listed if name in (each.get("Name"), each.get("Description"))]
        return named[0][endpoint.id_field] if named else None


class Request(NamedTuple):
    table: str
    key: list  # empty if Nomad chooses it, or if the table has only one object
    path: str
    body: dict | None = None
    method: str = "PUT"


def request_for(api, verb, target, rng):
    if target == "-":
        return cluster_request(api, verb, rng)
    table = "variables" if VERBS[verb].targets == VARIABLES else "jobs"
    if verb in ("put", "delete"):
        table, _, target = target.partition("/")
    namespace, _, name = target.rpartition(":")
    key = [namespace or "default", name]
    if table == "variables":
        return variable_request(api, verb, key, rng)
    if verb in (*DEPLOYMENT_COMMANDS, "stop_alloc"):
        return workload_request(api, verb, key)
    if table == "jobs":
        return job_request(api, verb, key, rng)
    return object_request(api, verb, table, name, rng)


def cluster_request(api, verb, rng):
    if verb == "bootstrap":
        return Request("acl_tokens", [], "acl/bootstrap", {"BootstrapSecret": ROOT_TOKEN})
    if verb == "gc":
        return Request("evals", [], "system/gc")
    if verb in ("rotate", "rotate_full"):
        return Request("root_keys", [], "operator/keyring/rotate" + ("?full=true" if verb == "rotate_full" else ""))
    if verb == "scheduler":
        config = {
            "SchedulerAlgorithm": rng.choice(["binpack", "spread"]),
            "MemoryOversubscriptionEnabled": rng.choice([True, False]),
        }
        return Request("scheduler_config", [], "operator/scheduler/configuration", config)
    node = api.id_of("nodes", "agent")
    if verb == "set_meta":
        return Request("nodes", [node], "client/metadata", {"Meta": {"rack": f"r{rng.randrange(1000)}"}}, "POST")
    if verb in ("eligible", "ineligible"):
        return Request("nodes", [node], f"node/{node}/eligibility", {"Eligibility": verb})
    drain = {"DrainSpec": {"Deadline": 3000 * MILLISECOND}} if verb == "drain" else {"MarkEligible": True}
    return Request("nodes", [node], f"node/{node}/drain", drain)


def variable_request(api, verb, key, rng):
    current = api.read("variables", key) or {}
    path = path_of("variables", key)
    body = {"Items": {"k": f"value-{rng.randrange(1000)}"}}
    match verb:
        case "delete":
            return Request("variables", key, path, method="DELETE")
        case "cas":
            path += f"&cas={current.get('ModifyIndex', 0)}"
        case "cas_stale":
            path += "&cas=2"
        case "lock":
            path += "&lock-acquire"
            body["Lock"] = {"TTL": "30m", "LockDelay": "10s"}
        case "unlock":
            path += "&lock-release"
            body = {"Lock": current.get("Lock") or {}}
    return Request("variables", key, path, body)


def job_request(api, verb, key, rng):
    namespace, name = key
    current = api.read("jobs", key) or {}
    version = current.get("Version", 0)
    mark = str(rng.randrange(1000))

    def request(action, body=None):
        return Request("jobs", key, f"job/{name}/{action}?namespace={namespace}", body)

    match verb:
        case "stop":
            return Request("jobs", key, path_of("jobs", key), method="DELETE")
        case "purge":
            return Request("jobs", key, f"{path_of('jobs', key)}&purge=true", method="DELETE")
        case "revert":
            return request("revert", {"JobID": name, "JobVersion": max(version - rng.choice([1, 2]), 0)})
        case "scale":
            return request("scale", {"Target": {"Group": "g"}, "Count": rng.randrange(3)})
        case "dispatch":
            return request("dispatch", {"Meta": {"x": mark}})
        case "force":
            return request("periodic/force")
        case "evaluate":
            return request("evaluate")
        case "tag":
            return request(f"versions/v{mark}/tag", {"Version": version})
        case "register_same" if current:
            mark = current["Meta"]["mark"]
    job = job_specification(namespace, name, mark, fails=verb == "register_bad")
    return Request("jobs", key, f"jobs?namespace={namespace}", {"Job": job})


def job_specification(namespace, name, mark, fails):
    is_service = name in (*SERVICES, DEPLOYER)
    command = {"command": "/bin/sleep", "args": ["1200" if is_service else "0"]}
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/false"} if fails else command,
        "Resources": {"CPU": 20, "MemoryMB": 16},
        "KillTimeout": 1000 * MILLISECOND,
    }
    group = {
        "Name": "g",
        "Count": 1,
        "Tasks": [task],
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
    }
    job = {"ID": name, "Name": name, "Namespace": namespace, "Datacenters": ["dc1"], "Meta": {"mark": mark}}
    job |= {"Type": "service" if is_service else "batch", "TaskGroups": [group]}
    if is_service:
        group["Update"] = {"AutoRevert": True, "HealthCheck": "task_states", "MinHealthyTime": 300 * MILLISECOND}
    match name:
        case "api":
            group["Scaling"] = {"Enabled": True, "Min": 0, "Max": 3}
        case "canary":
            group["Update"]["Canary"] = 1
        case "deployer":
            task["Identity"] = {"File": True}
        case "cron":
            job["Periodic"] = {"Enabled": True, "SpecType": "cron", "Spec": f"*/{CRON_SECONDS} * * * * * *"}
        case "param":
            job["ParameterizedJob"] = {"MetaOptional": ["x"]}
    return job


def workload_request(api, verb, key):
    """Return a request about the newest deployment of a job, or one of its allocations."""
    namespace, name = key
    query = f"?namespace={namespace}"
    if verb == "stop_alloc":
        allocations = api.get(f"job/{name}/allocations{query}") or []
        running = [each["ID"] for each in allocations if each["DesiredStatus"] == "run"]
        allocation = min(running, default=UNKNOWN_ID)
        return Request("allocs", [allocation], f"allocation/{allocation}/stop{query}")
    deployment = (api.get(f"job/{name}/deployment{query}") or {}).get("ID", UNKNOWN_ID)
    body = {"DeploymentID": deployment, "All": True, "Pause": verb == "pause"}
    action = "pause" if verb == "resume" else verb
    return Request("deployments", [deployment], f"deployment/{action}/{deployment}{query}", body)


def object_request(api, verb, table, name, rng):
    endpoint = ENDPOINTS[table]
    object_id = api.id_of(table, name)
    if verb == "delete":
        key = [object_id or UNKNOWN_ID]
        return Request(table, key, path_of(table, key), method="DELETE")
    policy = rng.choice(["p1", "p2"])
    body = {"Name": name, "Description": f"text {rng.randrange(1000)}"}
    match table:
        case "acl_policies" if name == DEPLOYER:
            variables = 'variables { path "*" { capabilities = ["write", "read", "destroy"] } }'
            body["Rules"] = f'namespace "*" {{\npolicy = "write"\n{variables}\n}}'
            body["JobACL"] = {"Namespace": "default", "JobID": DEPLOYER}
        case "acl_policies":
            level = "write" if name == "dev" else rng.choice(["read", "write"])
            body["Rules"] = f'namespace "default" {{ policy = "{level}" }}'
        case "acl_roles":
            body["Policies"] = [{"Name": policy}]
        case "acl_tokens" if name in ("alice", "bob", "t1"):
            body["Type"] = "management"
        case "acl_tokens":
            body |= {"Type": "client", "Policies": ["dev" if name == "carol" else policy]}
        case "acl_auth_methods":
            body |= {"Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": f"{rng.randrange(10, 600)}m"}
            body["Config"] = {"JWTValidationPubKeys": [PUBLIC_KEY]}
        case "acl_binding_rules":  # It has no name.
            body |= {"Description": name, "AuthMethod": "m1", "BindType": "policy", "BindName": policy}
    if object_id is None:
        return Request(table, [], endpoint.single, body)
    return Request(table, [object_id], path_of(table, [object_id]), body | {endpoint.id_field: object_id})
