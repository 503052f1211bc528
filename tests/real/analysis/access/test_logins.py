"""Real logins show what a change of binding rules allows."""

import base64
import json
import time

import requests
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

import snapkit
from tests.support.agents import bootstrap, servers, wait_for_key

#: The key, the audience, the team and the groups of each login.
PEOPLE = [
    (0, "nomad", "a", ["ops"]),
    (0, "nomad", "b", ["guests"]),
    (0, "nomad", "c", ["ops", "guests"]),
    (0, "nomad", "d", ["others"]),
    (0, "nomad", "e", ["ops"]),
    (0, "wiki", "a", ["ops"]),
    (1, "nomad", "a", ["ops"]),
]
PATHS = ("/v1/jobs", "/v1/jobs?namespace=prod", "/v1/jobs?namespace=future", "/v1/nodes", "/v1/acl/tokens")


def signed(key, claims):
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    claims |= {"iat": int(time.time()), "exp": int(time.time()) + 3600}
    message = b".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    return b".".join((message, encoded(key.sign(message, padding.PKCS1v15(), SHA256())))).decode()


def allowed_requests(address, keys):
    """Log everybody in, and return who may request which path."""
    allowed = set()
    for person, (key, audience, team, groups) in enumerate(PEOPLE):
        jwt = signed(keys[key], {"aud": audience, "team": team, "groups": groups})
        login = requests.post(f"{address}/v1/acl/login", json={"AuthMethodName": "sso", "LoginToken": jwt}, timeout=60)
        if login.ok:
            headers = {"X-Nomad-Token": login.json()["SecretID"]}
            allowed |= {(person, path) for path in PATHS if requests.get(address + path, headers=headers, timeout=60)}
    return allowed


def test_logins_gain_and_lose_what_the_rows_say(tmp_path):
    keys = [rsa.generate_private_key(65537, 2048) for _ in range(2)]
    pems = [key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode() for key in keys]
    with servers(tmp_path, 1) as (server,):
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        admin = snapkit.Client(server.address, token=secret)
        config = {"JWTValidationPubKeys": pems[:1], "BoundAudiences": ["nomad"]}
        config |= {"ClaimMappings": {"team": "team"}, "ListClaimMappings": {"groups": "groups"}}
        ids = {}

        def method(**changes):
            config.update(changes)
            fields = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
            admin.put("/v1/acl/auth-method", fields)

        def policy(name, rules):
            admin.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})

        def unbind(label):
            if label in ids:
                admin.delete(f"/v1/acl/binding-rule/{ids.pop(label)}")

        def bind(label, kind, name, group=""):
            unbind(label)
            rule = {"AuthMethod": "sso", "BindType": kind, "BindName": name}
            rule["Selector"] = group and f"{group} in list.groups"
            ids[label] = admin.put("/v1/acl/binding-rule", rule).value["ID"]

        def role(name, policy):
            admin.put("/v1/acl/role", {"Name": name, "Policies": [{"Name": policy}]})

        method()
        policy("view", 'namespace "default" { policy = "read" }')
        policy("closed", 'namespace "prod" { policy = "deny" }')
        policy("nodes", 'node { policy = "read" }')
        policy("no-nodes", 'node { policy = "deny" }')
        role("team-a", "nodes")
        bind("closed", "policy", "closed", "guests")
        bind("no-nodes", "policy", "no-nodes", "guests")
        steps = {
            "a new rule": ("added", lambda: bind("view", "policy", "view", "ops")),
            "it is created again": ("", lambda: bind("view", "policy", "view", "ops")),
            "a wider policy": ("added", lambda: policy("view", 'namespace "*" { policy = "read" }')),
            "no deny from another selector": ("added", lambda: unbind("closed")),
            "a template": ("added", lambda: bind("team", "role", "team-${value.team}")),
            "a role that it can name": ("added", lambda: role("team-d", "nodes")),
            "a role that it can't name": ("", lambda: role("other", "nodes")),
            "a role for a selector": ("added", lambda: bind("other", "role", "other", "ops")),
            "no deny for nodes": ("added", lambda: unbind("no-nodes")),
            "no selector": ("added", lambda: bind("view", "policy", "view")),
            "a selector": ("removed", lambda: bind("view", "policy", "view", "ops")),
            "any audience": ("added", lambda: method(BoundAudiences=[])),
            "another key": ("added", lambda: method(JWTValidationPubKeys=pems)),
            "one audience": ("removed", lambda: method(BoundAudiences=["nomad"])),
            "management": ("added", lambda: bind("root", "management", "")),
            "no auth method": ("removed", lambda: admin.delete("/v1/acl/auth-method/sso")),
            "it is back, and so are its rules": ("added", method),
        }
        before, had = admin.save(tmp_path / "first.snap").path, allowed_requests(server.address, keys)
        for number, (name, (expected, write)) in enumerate(steps.items()):
            write()
            after, has = admin.save(tmp_path / f"{number}.snap").path, allowed_requests(server.address, keys)
            rows = snapkit.rights_changes(before, after).query("Kind == 'login' and Capability != 'deny'")
            assert ("added" * bool(has - had) + "removed" * bool(had - has)) == expected, name
            assert "".join(set(rows["Change"])) == expected, name
            before, had = after, has
            is_listed = "login" in set(snapkit.who_could(after, "management").query("Could == 'yes'")["Type"])
            assert is_listed == any(path == "/v1/acl/tokens" for _, path in has), name
