"""On real Nomad, no root key of a leaked backup protects a secret that is stored after the lock-out."""

import re
import time
from base64 import b64decode

import pytest

import snapkit
from snapkit import Client
from snapkit._internal.time_units import DAY
from snapkit.runbooks.steps.lost_token.lock_out_writes import LockOutProcedure
from snapkit.runbooks.verdict import Code
from snapkit.snapshot.keyring import MissingKeyError, keyring_of
from tests.runbooks.lock_out.responder import answer_with, before_lock_out, insist, obey
from tests.runbooks.running import shell
from tests.support.agents import bootstrap, installed, servers, until, wait_for_key

pytestmark = pytest.mark.usefixtures("operator")
TIMERS = {"root_key_gc_interval": "1s", "root_key_rotation_threshold": "12s"}


def keys_in_state(client, state):
    return {key["KeyID"] for key in client.get("/v1/operator/keyring/keys").value if key["State"] == state}


def start(server):
    secret = bootstrap(server.address)
    wait_for_key(server.address, secret)
    admin = Client(server.address, token=secret)
    admin.put("/v1/var/old", {"Items": {"password": "leaked"}})
    return admin, secret


def test_the_leaked_backups_keys_cannot_read_a_later_variable(tmp_path, monkeypatch):
    answer_with(monkeypatch, obey)
    with servers(tmp_path, 1, nomad=installed("1.11.3"), server=TIMERS) as (server,):
        admin, secret = start(server)

        def leak():
            backup = snapkit.open(admin.save("leaked.snap", overwrite=True).path)
            return backup if "prepublished" in set(backup.table("root_keys")["State"]) else None

        until(lambda: keys_in_state(admin, "prepublished"))
        leaked = until(leak)
        run = before_lock_out(server.address, secret, "work")
        run.lock_out()
        of_lock_out = keys_in_state(run.client, "active")
        until(lambda: keys_in_state(run.client, "active") != of_lock_out)  # Nomad's own next rotation
        run.client.put("/v1/var/new", {"Items": {"password": "later"}})
        until(lambda: run.check_lock_out("leaked.snap").status == "ok")

        def read_with_leaked_keys(snapshot, path):
            stored = snapshot.get("variables", "default", path, reveal=True)
            return keyring_of(leaked).open_variable("default", path, stored["KeyID"], b64decode(stored["Data"]))

        assert read_with_leaked_keys(leaked, "old") == {"password": "leaked"}
        with run.client.snapshot() as later:
            for path in ("old", "new"):
                with pytest.raises(MissingKeyError):
                    read_with_leaked_keys(later, path)


def test_the_check_finds_old_keys_and_its_commands_replace_them(tmp_path, monkeypatch):
    """snapkit 0.9.0 left the prepublished keys. One lock has stopped the re-encryption."""
    answer_with(monkeypatch, insist)
    monkeypatch.setattr(LockOutProcedure, "_delete_prepublished_keys", lambda _: None)
    with servers(tmp_path, 1, nomad=installed("1.11.3"), server={"root_key_gc_interval": "1s"}) as (server,):
        admin, secret = start(server)
        admin.put("/v1/var/lock", {"Lock": {"TTL": "1h", "LockDelay": "10s"}}, **{"lock-acquire": "1"})
        admin.put("/v1/operator/keyring/rotate", {}, publish_time=time.time_ns() + DAY)
        baseline = admin.save("baseline.snap").path
        run = before_lock_out(server.address, secret, "work")
        run.lock_out()
        run.timeout = 0

        check = run.check_lock_out(baseline)
        assert "Do NOT store" in check.text
        assert "such as a lock: default/lock" in repr(check)
        setup, remove, _ = (each.text for each in check.details if isinstance(each, Code))
        shell(f"{setup}\n{remove}", tmp_path, server.nomad)
        assert not keys_in_state(run.client, "prepublished")

        check = run.check_lock_out(baseline)
        assert (check.status, "Do NOT store" in check.text) == ("warning", False)
        (accepted,) = re.findall("`(root_keys/.*?)`", repr(check))
        assert run.check_lock_out(baseline, accepted).status == "ok"
