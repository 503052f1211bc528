"""Makes random changes on a real server. After each, its API decides what the holder of each token can read."""

import random
import re
import shutil
import time

import pytest
import requests

import snapkit
from snapkit.snapshot.ids import UUID
from tests.support.agents import bootstrap, servers, wait_for_key

NAMESPACES = ("default", "shop", "bank")
PATHS = ("a/one", "a/two", "b/one", "c/one")
JOBS = ("web", "api")
POLICIES = ("p0", "p1", "p2", "p3", "p4")
LIFETIME = 6  # seconds


class Cluster:
    """A server, and what the holder of each leaked token has read so far."""

    def __init__(self, address, seed):
        self.address, self.random = address, random.Random(seed)
        self.root = bootstrap(address)
        wait_for_key(address, self.root)
        self.admin = snapkit.Client(address, token=self.root)
        self.session = requests.Session()
        self.held, self.read = {}, {}  # by leaked token: the secrets, and the objects
        self.objects = set()  # the kind, namespace and name of each variable and job
        for name in NAMESPACES[1:]:
            self.admin.put(f"/v1/namespace/{name}", {"Name": name})
        for name in POLICIES:
            self.put_policy(name)
        self.role = self.admin.put("/v1/acl/role", {"Name": "team", "Policies": [{"Name": "p0"}]}).value
        self.tokens = [self.new_token(f"t{number}") for number in range(6)]
        self.held = {token["Name"]: {token["SecretID"]} for token in self.tokens}
        self.read = {name: set() for name in self.held}

    def put_policy(self, name):
        choose = self.random.choice
        path = f'variables {{ path "{choose(["a/*", "b/*", "*/one", "a/two"])}" {{ capabilities = ["read"] }} }}'
        rule = choose(['policy = "read"', 'capabilities = ["list-jobs"]', 'policy = "deny"', path, path, path])
        rules = f'namespace "{choose(NAMESPACES)}" {{ {rule} }}'
        self.admin.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})

    def links(self):
        roles = self.random.choice([[], [], [{"ID": self.role["ID"]}]])
        return {"Policies": self.random.sample(POLICIES, self.random.choice([1, 1, 2])), "Roles": roles}

    def new_token(self, name, **fields):
        return self.admin.put("/v1/acl/token", {"Name": name, "Type": "client"} | (fields or self.links())).value

    def put_variable(self, namespace, path, value):
        self.admin.put(f"/v1/var/{path}", {"Items": {"value": value}}, namespace=namespace)
        self.objects.add(("variable", namespace, path))

    def change(self):
        choose = self.random.choice
        namespace, token = choose(NAMESPACES), choose(self.tokens)
        value = choose(["plain", "plain", token["SecretID"]])
        match choose(["variable", "variable", "job", "delete", "policy", "role", "links"]):
            case "variable":
                self.put_variable(namespace, choose(PATHS), value)
            case "job":
                name, env = choose(JOBS), {"PASSWORD": str(self.random.random()), "ID": value}
                group = {"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec", "Env": env}]}
                job = {"ID": name, "Namespace": namespace, "Datacenters": ["dc1"], "TaskGroups": [group]}
                self.admin.put("/v1/jobs", {"Job": job}, namespace=namespace)
                self.objects.add(("job", namespace, name))
            case "delete" if self.objects:
                kind, namespace, name = deleted = choose(sorted(self.objects))
                self.request("DELETE", f"{kind[:3]}/{name}?purge=true&namespace={namespace}").raise_for_status()
                self.objects.remove(deleted)
            case "policy":
                self.put_policy(choose(POLICIES))
            case "role":
                self.admin.put(
                    f"/v1/acl/role/{self.role['ID']}", self.role | {"Policies": [{"Name": choose(POLICIES)}]}
                )
            case "links":
                body = {name: token[name] for name in ("AccessorID", "Name", "Type")} | self.links()
                self.admin.put(f"/v1/acl/token/{token['AccessorID']}", body)

    def request(self, method, path, secret=None):
        headers = {"X-Nomad-Token": secret or self.root}
        return self.session.request(method, f"{self.address}/v1/{path}", headers=headers, timeout=30)

    def read_with(self, secret):
        """Return the objects that the API gives to a token, and the UUIDs in them."""
        own = self.request("GET", "acl/token/self", secret)
        if not own.ok or not own.json():
            return set(), set()
        objects, uuids = {("token", own.json()["Name"])}, set()
        if self.request("GET", "acl/tokens", secret).ok:
            objects.add("everything")
        elif own.json()["Type"] == "management":  # Older releases still describe an expired token.
            objects.clear()
        for kind, namespace, name in self.objects:
            path = f"var/{name}" if kind == "variable" else f"job/{name}/versions"
            if (response := self.request("GET", f"{path}?namespace={namespace}", secret)).ok:
                objects.add((kind, f"{namespace}/{name}"))
                uuids.update(match[0] for match in re.finditer(UUID, response.text))
        return objects, uuids & {token["SecretID"] for token in self.tokens}

    def read_all(self):
        results = {token["SecretID"]: self.read_with(token["SecretID"]) for token in self.tokens}
        for name, held in self.held.items():
            for _ in self.tokens:
                held.update(*[results[secret][1] for secret in held])
            self.read[name].update(*(results[secret][0] for secret in held))


def listed_for(name, files, log):
    rows = snapkit.rotation_list(files, log=log, token=name)
    if "lock out" in set(rows["Step"]):
        return {"everything"}
    rows = rows[(rows["Step"] == "rotate") | (rows["Command"] != "")]
    return set(zip(rows["Kind"], rows["Label"], strict=True))


def stage(folder, seed, changes=60):
    """Return the backups, a copy of the data directory, and what the holder of each token could read."""
    with servers(folder, 1, acl={"enabled": True, "token_min_expiration_ttl": "1s"}) as (server,):
        cluster = Cluster(server.address, seed)
        files = [cluster.admin.save(folder / "0.snap").path]
        for number in range(1, changes + 1):
            cluster.change()
            cluster.read_all()
            if number % 20 == 0:
                files.append(cluster.admin.save(folder / f"{number}.snap").path)
        # A management token is pasted while it is valid, and after it has expired into all other variables.
        brief = cluster.new_token("brief", Type="management", ExpirationTTL=f"{LIFETIME}s")
        cluster.tokens.insert(0, brief)
        cluster.put_variable("shop", "a/two", brief["SecretID"])
        cluster.read_all()
        time.sleep(LIFETIME)
        for namespace in NAMESPACES:
            cluster.put_variable(namespace, "b/one", brief["SecretID"])
        cluster.read_all()
        files.append(cluster.admin.save(folder / "last.snap").path)
        [raft] = folder.rglob("raft")
        log = shutil.copytree(raft.parent, folder / "copy")
    return files, log, {name: {"everything"} if "everything" in read else read for name, read in cluster.read.items()}


@pytest.mark.runs("ci", cases=1)
def test_the_list_has_exactly_what_the_api_gave_to_each_holder(tmp_path, each_release):
    files, log, expected = stage(tmp_path, seed=3)
    assert any(sum(each[0] == "token" for each in read) > 1 for read in expected.values())
    assert {name: listed_for(name, files, log) for name in expected} == expected
