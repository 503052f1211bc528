"""The rotation list is complete on a real server, and its commands work there."""

import re

import pytest
import requests

import snapkit
from snapkit.client.agents import gossip_key
from tests.histories.operations import PUBLIC_KEY
from tests.runbooks.running import shell
from tests.support.agents import binary, bootstrap, servers, until, wait_for_key


def rows(frame, step, *columns):
    return list(frame[frame["Step"] == step][list(columns)].itertuples(index=False, name=None))


@pytest.mark.runs("ci", cases=1)
def test_the_commands_work_on_a_real_server(tmp_path, each_release):
    old_key = gossip_key()
    with servers(tmp_path, 1, server={"encrypt": old_key}) as (server,):
        secret = bootstrap(server.address)
        client = snapkit.Client(server.address, token=secret)
        wait_for_key(server.address, secret)
        before = client.save(tmp_path / "before.snap").path
        client.put("/v1/acl/policy/-wide", {"Name": "-wide", "Rules": 'node { policy = "write" }'})
        client.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "-wide"}]})
        client.put("/v1/acl/token", {"Name": "ci-deploy", "Type": "management"})
        after = client.save(tmp_path / "after.snap").path
        client.put("/v1/acl/token", {"Name": "newer than the evidence", "Type": "management"})
        assert_lists_match_the_server(client, tmp_path, old_key)
        listed = snapkit.rotation_list(before, after)
        (how,) = listed["How"][listed["Kind"] == "gossip key"]
        commands = "\n".join([*listed["Command"], how.partition("\n")[2]])
        shell(commands, tmp_path, binary(), NOMAD_ADDR=server.address, NOMAD_TOKEN=secret)
        saved = tmp_path / "incident-token.txt"
        assert saved.stat().st_mode & 0o077 == 0
        responder = client.with_token(re.findall(r"Secret ID += (\S+)", saved.read_text())[-1])
        assert [each["Name"] for each in responder.get("/v1/acl/tokens").value] == ["incident-2"]
        assert len(responder.get("/v1/operator/keyring/keys").value) == 2
        assert len(responder.get("/v1/acl/policies").value) == len(responder.get("/v1/acl/roles").value) == 1
        server.stop()
        server.start()
        (new_key,) = until(lambda: responder.get("/v1/agent/keyring/list").value["Keys"])
        assert new_key != old_key


def assert_lists_match_the_server(client, folder, key):
    """The list of a client token has a kind of secret exactly if the server reveals it to that token."""
    task = {"Name": "app", "Driver": "exec", "Config": {"command": "true"}}
    job = {"ID": "web", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "main", "Tasks": [task]}]}
    client.put("/v1/jobs", {"Job": job | {"Meta": {"password": "hunter2"}}})
    reads = {"gossip key": ("agent/keyring/list", key), "job": ("jobs?meta=true", "hunter2")}
    reads["root key"] = ("operator/snapshot", "")
    for rules, kind in {
        'agent { policy = "write" }': "gossip key",
        'agent { policy = "read" }': "gossip key",
        'operator { policy = "write" }': "root key",
        'namespace "default" { capabilities = ["list-jobs"] }': "job",
    }.items():
        client.put("/v1/acl/policy/probe", {"Name": "probe", "Rules": rules})
        token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["probe"]}).value
        path, secret = reads[kind]
        response = requests.get(f"{client.address}/v1/{path}", headers={"X-Nomad-Token": token["SecretID"]}, timeout=60)
        backup = client.save(folder / f"{token['AccessorID']}.snap").path
        kinds = set(snapkit.secrets_to_rotate(backup, token["AccessorID"])["Kind"])
        assert (kind in kinds) == (response.ok and secret.encode() in response.content), rules
    client.delete("/v1/acl/policy/probe")


def test_every_way_back_in_is_listed_on_a_real_server(tmp_path):
    with servers(tmp_path, 1) as (server,):
        client = snapkit.Client(server.address, token=bootstrap(server.address))
        for name in ("old", "widened"):
            client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": 'node { policy = "read" }'})
        before = client.save(tmp_path / "before.snap").path
        client.put("/v1/acl/token", {"Name": "ci-deploy", "Type": "management"})
        client.put("/v1/acl/policy/widened", {"Name": "widened", "Rules": 'operator { policy = "write" }'})
        client.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "widened"}]})
        method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
        client.put("/v1/acl/auth-method", method | {"Config": {"JWTValidationPubKeys": [PUBLIC_KEY]}})
        client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})
        after = client.save(tmp_path / "after.snap").path
    review = rows(snapkit.rotation_list(before, after), "review", "Kind", "Why", "What")
    assert [row[:2] for row in review] == [
        ("token", "created"),
        ("auth method", "created"),
        ("binding rule", "created"),
        ("policy", "changed"),
        ("role", "created"),
    ]
    assert review[2][2] == "logins with sso get management access"
