"""In two regions, the runbook refuses, and the manual's order ends all old tokens and root keys."""

import json
import time

import pytest

from snapkit import Client
from snapkit._internal.time_units import DAY
from snapkit.runbooks.engine.tokens_in_backup import has_management_rights
from snapkit.runbooks.steps.lost_token.old_root_keys import live_keys
from tests.runbooks.lock_out.responder import answer_with, before_lock_out, insist, new_secret, token_names
from tests.runbooks.running import plain_commands, shell
from tests.support.agents import until
from tests.support.regions import two_regions


def switched(client, name):
    return client.with_token(new_secret(client, name))


def delete_tokens(client, *kept, only_local=False):
    for token in client.get("/v1/acl/tokens").value:
        if token["Name"] not in kept and not (only_local and token["Global"]):
            client.delete(f"/v1/acl/token/{token['AccessorID']}")


@pytest.mark.usefixtures("operator")
def test_the_runbook_refuses_and_the_manual_locks_out(tmp_path, monkeypatch):
    with two_regions(tmp_path) as (primary, secondary, root):
        east, west = Client(primary.address, token=root), Client(secondary.address, token=root)
        config = json.loads(secondary.config.read_text())
        replication = config["acl"]["replication_token"]
        old = [root, replication, new_secret(east, "intruder"), new_secret(west, "intruder")]

        answer_with(monkeypatch, insist)
        for client in (east, west):
            verdict = before_lock_out(client.address, root, "work").lock_out()
            assert "the regions east, west" in verdict.text
            assert token_names(client) == ["Bootstrap Token", "intruder", "replication"]

        east, west = switched(east, "east-1"), switched(west, "west-1")
        delete_tokens(east, "east-1", "replication")
        until(lambda: "Bootstrap Token" not in token_names(west))
        delete_tokens(west, "west-1", only_local=True)
        east = switched(east, "east-2")
        delete_tokens(east, "east-2")
        config["acl"]["replication_token"] = new_secret(east, "replication-2", Global=True)
        secondary.config.write_text(json.dumps(config))
        secondary.stop()
        secondary.start()
        until(lambda: token_names(west) == ["replication-2", "west-1"])
        west = switched(west, "west-2")
        delete_tokens(west, "west-2", only_local=True)
        for client in (east, west):
            assert not [secret for secret in old if has_management_rights(client.with_token(secret))]

        commands = "\n".join(plain_commands("lost-token")["Lock out"][-2:])
        for client, region, name in ((east, primary, "east-3"), (west, secondary, "west-3")):
            client.put("/v1/operator/keyring/rotate", {}, publish_time=time.time_ns() + DAY)
            old_keys = {key.KeyID for key in live_keys(client)}
            shell(commands, tmp_path, region.nomad, ADDRESS=region.address, NOMAD_TOKEN=new_secret(client, name))
            in_use = {key.KeyID for key in live_keys(client) if key.State in ("active", "prepublished")}
            assert in_use
            assert not in_use & old_keys
