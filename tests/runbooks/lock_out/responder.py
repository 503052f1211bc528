"""Plays the person who locks out, and stages the cluster that this person finds."""

from __future__ import annotations

import base64
import itertools
import json
import os
import re
import signal
import time
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from snapkit import Client, LostToken
from snapkit.runbooks import runbook
from snapkit.runbooks.steps.lost_token import lock_out_step
from snapkit.runbooks.verdict import Table

READS_VARIABLES = 'namespace "default" { variables { path "*" { capabilities = ["read"] } } }'
READS_NODES = 'node { policy = "read" }'


def obey(prompt):
    """Type what a prompt asks for, but never start again."""
    return "" if "type start again" in prompt else insist(prompt)


def insist(prompt):
    return re.search(r"type ([\w ]+)\.", prompt)[1]


def answer_with(monkeypatch, answer):
    monkeypatch.setattr(lock_out_step, "ask", answer)
    monkeypatch.setattr(runbook, "ask", insist)


def before_lock_out(address, secret, work, leaked="management"):
    """Run the cells above the lock-out."""
    run = LostToken(address=address, work=work)
    run.known_tokens = lambda: [secret]  # Two responders can share a process, and so NOMAD_TOKEN.
    run.regain_access()
    run.list_secrets(leaked)
    run.create_token()
    run.revoke_token()
    return run


def way_back(address, work, baseline, accepted=()):
    """Run all cells after a lock-out, up to the way back."""
    run = before_lock_out(address, "", work)
    run.lock_out()
    run.check_lock_out(baseline, accepted)
    run.bring_back(baseline, accepted)
    return run


def respond_until_killed(moment, *arguments):
    die_at(moment)
    before_lock_out(*arguments).lock_out()


def bring_back_until_killed(moment, *arguments):
    die_at(moment)
    way_back(*arguments)


def die_at(moment):
    """Answer all prompts, and kill this process at a moment: 0 is before the first write, 1 after it, and so on."""
    moments = itertools.count()
    request = Client._request

    def pass_moment(method):
        if method != "GET" and next(moments) == moment:
            os.kill(os.getpid(), signal.SIGKILL)

    def fatal_request(client, method, *others, **options):
        pass_moment(method)
        response = request(client, method, *others, **options)
        pass_moment(method)
        return response

    Client._request = fatal_request
    lock_out_step.ask = runbook.ask = obey


def new_tokens(work):
    """Return the name and the secret of each token that the way back has saved."""
    file = Path(work, "new-tokens.tsv")
    rows = [line.split("\t") for line in file.read_text().splitlines()[1:]] if file.exists() else []
    return [(name, secret) for secret, _, name, *_ in rows]


def saved_secret(work):
    file = Path(work, "management-token")
    return file.read_text() if file.exists() else ""


def rows_of(verdict, title):
    tables = [each for each in verdict.details if isinstance(each, Table) and each.title.startswith(title)]
    return [row for table in tables for row in table.rows]


def token_names(client):
    return sorted(token["Name"] for token in client.get("/v1/acl/tokens").value)


def new_secret(client, name, *policies, **fields):
    token = {"Name": name, "Type": "client" if policies else "management", "Policies": policies or None, **fields}
    return client.put("/v1/acl/token", token).value["SecretID"]


def stop_allocations(client):
    for allocation in client.get("/v1/allocations", namespace="*").value:
        client.put(f"/v1/allocation/{allocation['ID']}/stop", {}, namespace=allocation["Namespace"])


def put_policy(client, name, rules, job=""):
    workload = {"Namespace": "default", "JobID": job} if job else None
    client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules, "JobACL": workload})


def rules_of(client, policy):
    return client.get(f"/v1/acl/policy/{policy}").value["Rules"]


def put_auth_method(client):
    """Write the auth method `sso` with a new key. Return the body of a login."""

    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    key = rsa.generate_private_key(65537, 2048)
    public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
    client.put("/v1/acl/auth-method", method | {"Config": {"JWTValidationPubKeys": [public]}})
    claims = {"iat": int(time.time()), "exp": int(time.time()) + 3600}
    message = b".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    signature = key.sign(message, padding.PKCS1v15(), SHA256())
    return {"AuthMethodName": "sso", "LoginToken": b".".join((message, encoded(signature))).decode()}


def add_binding_rule(client, **fields):
    return client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management", **fields}).value
