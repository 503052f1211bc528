"""Real servers and the nomad command accept recovered objects, with the recorded results."""

from __future__ import annotations

import io
import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import requests

import snapkit
from snapkit import Client, SnapshotError
from snapkit import archive as container
from snapkit._internal.schema.codec import pack, unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.emulator.server import ServedCluster
from snapkit.restore.objects.object_files import write_files
from snapkit.restore.recover import RecoverError, recover
from tests.conftest import DATA, path_of
from tests.restore.lost_objects import (
    FRIDAY,
    KINDS,
    LOST,
    OLDER,
    ORACLE,
    THURSDAY,
    every_object,
    gone,
    outcome,
    recorded,
    without,
)
from tests.restore.restoring import ON_CALL
from tests.support.agents import binary, bootstrap, release, servers
from tests.support.damage import FRIDAY as FRIDAY_ARCHIVE
from tests.support.shells import paste
from tests.support.tokens import token_of

TIMEOUT = 30.0


@pytest.fixture
def friday() -> Iterator[ServedCluster]:
    with snapkit.serve(FRIDAY) as cluster:
        yield cluster


@pytest.mark.filterwarnings("ignore:The backup is from ANOTHER CLUSTER")
def test_a_real_server_and_its_command_still_give_the_recorded_results(tmp_path: Path) -> None:
    nomad = binary()
    if release() < (1, 9):
        pytest.skip("NOMAD_BIN is too old for the archives of 2.0.5")
    # A restore can crash Nomad while workers wait for a paused broker: see docs/reference/restore.md.
    with servers(tmp_path, 1, server={"num_schedulers": 0}) as (server,):
        path = without(KINDS, tmp_path)
        client, root = restored(server.address, FRIDAY)
        with snapkit.open(THURSDAY) as thursday:
            state = gone(thursday, "jobs", "job_versions", "allocs")
        recover(client, state, LOST[:1])
        as_submitted = recover(client, THURSDAY, LOST[:1], dry_run=True).fields
        assert as_submitted["Path"].tolist() == ['TaskGroups["api"].Count'], "which was scaled"
        client, root = restored(server.address, path)
        found: dict[str, Any] = {"outcome": outcome(client, [one for one in every_object() if one != ON_CALL])}
        with pytest.raises(RecoverError, match="differs in 1 field"):  # it lost its role with that
            recover(client, FRIDAY, [ON_CALL])
        done = recover(client, FRIDAY, [ON_CALL], overwrite=True)
        assert done.steps["Result"].tolist() == ["written"]
        assert done.tokens().empty, "it is the same token"
        again = recover(client, FRIDAY, every_object(), dry_run=True)
        assert set(again.steps["Action"]) == {"same"}
        for archive, count in OLDER:
            client, _ = restored(server.address, path)
            keystore = DATA / archive.partition("/")[0] / "keystore"
            options: Any = {"keystore": keystore if keystore.is_dir() else None, "overwrite": True}
            options["accept"] = ["preflight.other-cluster"]
            done = recover(client, path_of(archive), every_object(path_of(archive)), **options)
            assert len(done.steps) == count
        client, root = restored(server.address, path)
        files = write_files(FRIDAY, [one for one in every_object() if one[0] != "acl_tokens"], tmp_path / "files")
        environment = os.environ | {"NOMAD_ADDR": server.address, "NOMAD_TOKEN": root}
        found["commands"] = {}
        for one in files:
            if one.command.startswith("#"):
                continue
            command = one.command.replace("nomad ", f"{nomad} ", 1).replace("job run", "job run -detach")
            ran = paste(command, env=environment)
            assert ran.returncode == 0, (one.command, ran.stdout, ran.stderr)
            found["commands"][one.command.replace(str(tmp_path), "").partition(" | awk ")[0]] = ran.returncode
        again = recover(client, FRIDAY, [one for one in every_object() if one[0] != "acl_tokens"], dry_run=True)
        assert set(again.steps["Action"]) == {"same"}, again.fields.to_string()
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        text = json.dumps(found, indent=1, ensure_ascii=False, sort_keys=True)
        ORACLE.write_text(f"{text}\n", encoding="utf-8")
    assert found == recorded()


@pytest.mark.parametrize("count", [1, 3])
def test_new_real_clusters_accept_every_kind_of_object(count: int, tmp_path: Path) -> None:
    """The archive has the same release as the servers."""
    archive = path_of("v1.8.4/monday") if release() < (1, 9) else FRIDAY
    with servers(tmp_path, count) as running:
        client = Client(running[-1].address, token=bootstrap(running[-1].address))
        wanted = [one for one in every_object(archive) if one[0] != "acl_tokens"]
        keystore = DATA / "v1.8.4" / "keystore" if release() < (1, 9) else None
        options: dict[str, Any] = {"keystore": keystore, "overwrite": True}
        deadline = time.monotonic() + TIMEOUT
        while not client.get("/v1/operator/keyring/keys").value:
            assert time.monotonic() < deadline, "it makes itself no root key"
            time.sleep(0.2)
        done = recover(client, archive, wanted, **options)
        assert set(done.steps["Result"]) <= {"written", ""}
        again = recover(client, archive, wanted, dry_run=True, **options)
        assert set(again.steps["Action"]) == {"same"}, again.fields.to_string()


def restored(address: str, path: Path) -> tuple[Client, str]:
    """Start a server with an archive's state and a paused scheduler. Yield a client with a management token."""
    config = BY_TABLE["scheduler_config"].byte
    with snapkit.open(path) as snap:
        pairs = [(b, pack(unpack(p) | {b"PauseEvalBroker": True}) if b == config else bytes(p)) for b, p in snap.raw()]
        state = snap.header + b"".join(bytes([b]) + p for b, p in pairs)
        file = io.BytesIO()
        container.write_to(file, snap.archive.meta, iter([state]), len(state))
    root = token_of(FRIDAY_ARCHIVE)
    headers = {"X-Nomad-Token": root}
    if requests.get(f"{address}/v1/nodes", headers=headers, timeout=60).status_code != 200:
        headers = {"X-Nomad-Token": bootstrap(address)}
    answer = requests.put(f"{address}/v1/operator/snapshot", data=file.getvalue(), headers=headers, timeout=60)
    assert answer.status_code == 200, answer.text
    client, deadline = Client(address, token=root), time.monotonic() + TIMEOUT
    while True:
        try:
            client.nodes()
            return client, root
        except SnapshotError:
            assert time.monotonic() < deadline, "the archive's tokens do not work"
            time.sleep(0.2)


def test_the_real_command_can_write_to_a_served_snapshot(friday: ServedCluster, tmp_path: Path) -> None:
    nomad = binary()
    job, hcl = (one.path for one in write_files(THURSDAY, LOST[:1], tmp_path))
    (variable,) = (one.path for one in write_files(THURSDAY, LOST[1:], tmp_path))
    environment = os.environ | {"NOMAD_ADDR": friday.address, "NOMAD_TOKEN": friday.token}
    payments = ("-namespace", "payments")
    for arguments, status in (
        (("var", "put", "-in", "json", f"@{variable}"), 0),
        (("job", "plan", "-json", job), 0),
        (("job", "run", "-detach", "-json", job), 0),
        (("job", "plan", hcl), 0),
        (("job", "run", "-detach", hcl), 0),
        (("job", "history", "-p", *payments, "payments"), 0),
        (("job", "stop", "-detach", "-purge", *payments, "payments"), 0),
        (("var", "purge", *payments, "psp/credentials"), 0),
        (("acl", "token", "create", "-name=new", "-policy=ops-read"), 0),
        (("namespace", "apply", "new"), 0),
    ):
        ran = subprocess.run([nomad, *arguments], env=environment, capture_output=True, timeout=60, check=False)
        assert ran.returncode == status, (arguments, ran.stdout, ran.stderr)
