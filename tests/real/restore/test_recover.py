"""Save, restore and recover on each installed release, and across two regions. Nomad's own API is the judge."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import requests

import snapkit
from snapkit import Client
from snapkit.client.upload_result import raft_index
from snapkit.restore.objects.object_files import write_files
from snapkit.restore.recover import RecoverError, recover
from snapkit.restore.restore import apply_restore, plan_restore
from snapkit.snapshot.release import parse
from tests.restore.nomad_api import Api, leaves, stable
from tests.support.agents import agent, bootstrap, installed, servers, until, wait_for_key, wait_for_leader

PASSWORD = 'a+b%41c "${x}" ü'
JOB_FILE = """
variable "password" { type = string }
variable "args" { default = ["none"] }
variable "tag" { default = "latest" }
job "büro" {
  datacenters = ["dc1"]
  group "app" {
    task "app" {
      driver = "docker"
      env { PASSWORD = var.password }
      config {
        image = "app:${var.tag}"
        args  = var.args
      }
      VAULT
    }
  }
  group "gateway" {
    network {
      mode = "bridge"
      port "wan" {}
    }
    service {
      name = "gateway"
      port = "wan"
      connect {
        gateway {
          mesh {}
          proxy {}
        }
      }
    }
  }
}
"""


def job(name: str, **fields: Any) -> dict[str, Any]:
    task = {"Name": "t", "Driver": "docker", "Config": {"image": "app"}}
    group = {"Name": "g", "Tasks": [task], "Scaling": {"Max": 3}}
    return {"Job": {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [group], **fields}}


def create_every_kind(api: Api, release: tuple[int, ...]) -> list[str]:
    """Create an object of each kind that the release has, and return their tables and keys."""
    api(
        "PUT", "namespace/shop", {"Name": "shop", "Meta": {"a": "b"}, "Capabilities": {"DisabledTaskDrivers": ["qemu"]}}
    )
    rules = 'namespace "shop" { policy = "read" }'
    api("PUT", "acl/policy/read", {"Name": "read", "Rules": rules, "JobACL": {"Namespace": "shop", "JobID": "x"}})
    api("PUT", "acl/role", {"Name": "ops", "Description": "On call", "Policies": [{"Name": "read"}]})
    token = {"Name": "ci", "Type": "client", "Roles": [{"Name": "ops"}], "ExpirationTTL": "5h"}
    accessor = api("PUT", "acl/token", token)["AccessorID"]
    api("PUT", "var/db?namespace=shop", {"Namespace": "shop", "Items": {"password": PASSWORD}})
    api("PUT", "jobs?namespace=shop", job("web/services", Namespace="shop"))
    objects = ["*/shop/*", "acl_policies/read", "acl_roles/ops", f"acl_tokens/{accessor}"]
    if release >= (1, 6):
        api("PUT", "node/pool/edge", {"Name": "edge", "Description": "Shops", "Meta": {"a": "b"}})
        config = {"JWKSURL": "https://login.invalid/keys", "ClockSkewLeeway": "2m", "ClaimMappings": {"a": "b"}}
        method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
        api("PUT", "acl/auth-method", method)
        api("PUT", "acl/binding-rule", {"AuthMethod": "sso", "BindType": "role", "BindName": "ops"})
        objects += ["node_pools/edge", "acl_auth_methods/sso", "acl_binding_rules/*"]
    return objects


def answers(api: Api, release: tuple[int, ...]) -> dict[str, Any]:
    """Return what the API says about the objects, by their paths."""
    paths = ["job/büro?namespace=shop", "job/web/services/versions?namespace=shop", "var/db?namespace=shop"]
    paths += [f"acl/token/{token['AccessorID']}" for token in api("GET", "acl/tokens") if token["Name"] == "ci"]
    paths += [f"acl/role/{role['ID']}" for role in api("GET", "acl/roles")]
    if release >= (1, 6):
        paths += [f"acl/binding-rule/{rule['ID']}" for rule in api("GET", "acl/binding-rules")]
        paths += ["job/büro/submission?namespace=shop&version=0", "acl/auth-method/sso", "node/pool/edge"]
    found = {path: stable(api("GET", path)) for path in [*paths, "acl/policy/read", "namespace/shop"]}
    return found | {paths[1]: found[paths[1]]["Versions"][0] | {"Version": None}}


def test_each_release_gets_back_what_it_saved(each_release: str, tmp_path: Path) -> None:
    release, backup = parse(each_release), tmp_path / "backup.snap"
    has_policies = release < (1, 10)
    settings: dict[str, Any] = {"vault": {"enabled": True, "token": "unused"}} if has_policies else {}
    (tmp_path / "job.hcl").write_text(JOB_FILE.replace("VAULT", 'vault { policies = ["db"] }' if has_policies else ""))
    (tmp_path / "vars.hcl").write_text('tag = "2.4"\npassword = "replaced"\n')
    original = f"""-namespace=shop -var-file=vars.hcl -var 'password={PASSWORD}' -var 'args=["a"]' job.hcl"""
    with servers(tmp_path, 1, **settings) as (server,):
        api = Api(server, bootstrap(server.address))
        wait_for_key(server.address, api.token)
        objects, keystore = create_every_kind(api, release), server.data / "server" / "keystore"
        assert "registration successful" in api.shell(f"nomad job run -detach {original}")
        if release >= (1, 7):
            api("PUT", "var/lock?lock-acquire", {"Lock": {"TTL": "1h", "LockDelay": "15s"}})
        api("PUT", "namespace/gone", {"Name": "gone"})  # Nomad deletes a namespace that still has a stopped job
        api("PUT", "jobs?namespace=gone", job("old", Namespace="gone"))
        api("DELETE", "job/old?namespace=gone")
        until(lambda: api("GET", "job/old?namespace=gone")["Status"] == "dead")
        api("DELETE", "namespace/gone")
        api.client.save(backup)  # first, because a server decodes the stored values of -var when they are read
        saved = answers(api, release)
        assert None not in saved.values()
        assert snapkit.verify(backup, keystore=keystore).ok
        assert set(recover(api.client, backup, [*objects, "variables/*/*"], keystore=keystore).steps["Action"]) == {
            "same"
        }

        api("DELETE", "job/büro?namespace=shop&purge=true")
        for path in saved:
            if not path.startswith(("job/", "namespace/")):
                api("DELETE", path)
        # The path of this job is another endpoint, so the API can't delete it.
        assert [path for path in saved if api("GET", path)] == [
            "job/web/services/versions?namespace=shop",
            "namespace/shop",
        ]
        api("PUT", "jobs?namespace=shop", job("web/services", Namespace="shop", Priority=70))
        api("PUT", "namespace/shop", {"Name": "shop"})
        steps = recover(api.client, backup, objects, keystore=keystore, overwrite=True).steps
        assert set(steps["Result"]) == {"written"}
        assert not steps["Note"].str.contains("server added").any()
        assert leaves([*answers(api, release).values()]) == leaves([*saved.values()])
        assert api.shell(f"nomad job plan -no-color {original}").startswith('Job: "büro"')

        for file in write_files(backup, ["jobs/shop/büro"], tmp_path / "out"):
            if (start := file.command.find("nomad job ")) >= 0:
                command = re.sub("job (run|plan)", "job plan -no-color", file.command[start:])
                assert api.shell(command).startswith('Job: "büro"'), command

    shutil.copytree(keystore, tmp_path / "fresh" / "data0" / "server" / "keystore")
    with servers(tmp_path / "fresh", 1, **settings) as (server,):
        client = Client(server.address, token=bootstrap(server.address))
        wait_for_key(server.address, client.self_token(reveal=True)["SecretID"])
        options: dict[str, Any] = {"token_after": api.token, "keystore": keystore, "folder": tmp_path}
        planned = plan_restore(client, backup, **options)
        assert not planned.errors()
        outcome = apply_restore(
            client, planned, backup, journal=tmp_path / "journal", confirm=planned.confirmation, **options
        )
        assert outcome.status == "restored"
        assert leaves(answers(Api(server, api.token), release)) == leaves(saved)


@pytest.mark.filterwarnings("ignore:The backup is from ANOTHER CLUSTER")
def test_writes_and_plans_go_to_the_region_that_was_asked(tmp_path: Path) -> None:
    """Region `global` runs a newer release than `us`, and is authoritative."""

    def region(name: str, release: str):
        server = {"enabled": True, "bootstrap_expect": 1, "authoritative_region": "global"}
        acl = {"enabled": True, "replication_token": "none"}
        return agent(tmp_path, name, nomad=installed(release), region=name, server=server, acl=acl)

    with region("global", "1.11.3") as first, region("us", "1.7.7") as second:
        wait_for_leader(first.address)
        wait_for_leader(second.address)
        main = Api(first, bootstrap(first.address))
        wait_for_key(first.address, main.token)
        main("PUT", "jobs", job("web"))
        main("PUT", "jobs", job("new", UI={"Description": "Since Nomad 1.8"}))
        main("PUT", "namespace/shop", {"Name": "shop"})
        backup = main.client.save(tmp_path / "global.snap").path
        main("DELETE", "job/web?purge=true")
        main("DELETE", "namespace/shop")
        second.stop()
        second.config.write_text(second.config.read_text().replace('"none"', f'"{main.token}"'))
        second.start()
        wait_for_leader(second.address)
        main("PUT", f"agent/join?address=127.0.0.1:{second.ports['serf']}")
        us = Api(second, main.token)
        until(
            lambda: requests.get(f"{second.address}/v1/acl/tokens", headers={"X-Nomad-Token": us.token}, timeout=30).ok
        )
        through_main = Client(first.address, token=main.token, region="us")
        through_us = Client(second.address, token=main.token, region="global")

        copying = {"accept": ["preflight.other-cluster"]}  # Each region has its own state.
        for client in (us.client, through_main):
            (note,) = recover(client, backup, "jobs/default/web", **copying).steps["Note"]
            assert "was in region global, and goes to region us" in note
            assert (us("GET", "job/web")["Region"], main("GET", "job/web")) == ("us", None)
            us("DELETE", "job/web?purge=true")
            with pytest.raises(RecoverError, match=r"Nomad 1\.7\.7 does not support UI"):
                recover(client, backup, "jobs/default/new", **copying)
            with pytest.raises(RecoverError, match="authoritative region global"):
                recover(client, backup, "namespaces/shop")
            planned = plan_restore(client, backup, folder=tmp_path)
            assert planned.live["region"] == "us"
            assert "target.unknown-type" in {finding.check for finding in planned.errors()}
        with pytest.raises(RecoverError, match="in the agent's own region"):
            recover(through_us, backup, "jobs/default/web")
        assert [api("GET", path) for api in (main, us) for path in ("job/web", "namespace/shop")] == [None] * 4
        assert us("GET", "job/new") is None

        (note,) = recover(through_us, backup, "namespaces/shop").steps["Note"]
        assert note == "The regions that replicate from global get this object too."
        until(lambda: us("GET", "namespace/shop"))
        assert raft_index(through_main) > 0

        for number in range(60):  # the agent's own Raft index is now far ahead of that of us
            main("PUT", f"var/v{number}", {"Items": {"a": "b"}})
        own = through_main.save(tmp_path / "us.snap").path
        planned = plan_restore(through_main, own, folder=tmp_path)
        outcome = apply_restore(through_main, planned, own, journal=tmp_path / "journal", confirm=planned.confirmation)
        assert outcome.status == "restored"
        assert not re.search(r"Only the Raft log has|Not compared", (tmp_path / "journal").read_text())
