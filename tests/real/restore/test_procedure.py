"""Preflight, apply and check on real servers and clients."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client
from snapkit.client import connection
from snapkit.client.cluster_errors import (
    PermissionDeniedError,
)
from snapkit.restore.journal import read
from snapkit.restore.restore import (
    RestoreError,
    apply_restore,
    plan_restore,
    preflight,
    resume_restore,
    rollback_restore,
)
from snapkit.snapshot.from_raft_directory import write_raft_snapshot
from tests.conftest import DATA
from tests.restore.restoring import (
    FRIDAY,
    THURSDAY,
    build_archive,
    check,
    errors,
    found,
    late,
)
from tests.restore.whole_restores import (
    MONDAY_1_8,
    RUNBOOK,
    TUESDAY_1_8,
    only_lost,
    only_unconfirmed,
    runbook,
    secret_of,
)
from tests.support import damage
from tests.support.agents import bootstrap, installed, real_client, release, servers, until, wait_for_key


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "RETRY_DELAYS", (0.001,))


def bootstrapped(address: str) -> str:
    """Return the token of a new cluster after its root key exists. The new key would change the plan."""
    token = bootstrap(address)
    wait_for_key(address, token)
    return token


def test_the_complete_procedure_on_a_real_server(tmp_path: Path) -> None:
    """A new server restores Friday's snapshot, which removes its token. Then it restores Thursday's, and rolls back."""
    with servers(tmp_path, 1) as (server,):
        first = Client(server.address, token=bootstrapped(server.address))
        bare = plan_restore(first, FRIDAY)
        assert {f.check for f in bare.errors()} == {"preflight.token-lost"}
        secret = secret_of(FRIDAY)
        planned = plan_restore(first, FRIDAY, token_after=secret)
        assert planned.errors() == []
        assert found(planned.report, "preflight.other-cluster") or not planned.live["cluster_id"]
        outcome = apply_restore(
            first,
            planned,
            FRIDAY,
            journal=tmp_path / "friday.jsonl",
            confirm=planned.confirmation,
            token_after=secret,
            timeout=20,
        )
        assert outcome.status == "restored", outcome
        assert outcome.report is not None
        assert errors(outcome.report) == [], outcome.report.to_text()
        client = Client(server.address, token=secret)
        assert first.address == client.address
        with pytest.raises(PermissionDeniedError):
            first.self_token()

        came = runbook(client, tmp_path)
        with client.snapshot() as live:
            assert (live.meta.index or 0) > 200
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        RUNBOOK.write_text(json.dumps(came, indent=1) + "\n", encoding="utf-8")
    assert came == json.loads(RUNBOOK.read_text(encoding="utf-8"))


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_a_real_client_disappears_and_returns(tmp_path: Path) -> None:
    """Preflight and check name it. A 2.0.5 client registers again with its next heartbeat."""
    with servers(tmp_path, 1) as (server,):
        client = Client(server.address, token=bootstrap(server.address))
        until(lambda: client.get("/v1/operator/keyring/keys").value)
        client.save(tmp_path / "before.snap")
        with real_client(tmp_path, client.leader()) as agent:
            until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
            planned = plan_restore(client, tmp_path / "before.snap")
            (named,) = found(planned.report, "preflight.node-vanishes")
            assert named.endswith("Node client9 is not in the backup, so Nomad forgets it until it registers again.")
            options: dict[str, Any] = {"confirm": planned.confirmation, "timeout": 0}
            # The agent is paused, because a heartbeat right after the upload would bring it back before the check.
            pausing = late(client, last=lambda: agent.send_signal(signal.SIGSTOP))
            try:
                outcome = apply_restore(pausing, planned, tmp_path / "before.snap", journal=tmp_path / "j", **options)
            finally:
                agent.send_signal(signal.SIGCONT)
            assert outcome.ok
            assert outcome.report is not None
            (place,) = found(outcome.report, "check.node-vanished")
            assert "client9 was ready before" in place
            report = check(client, tmp_path / "before.snap", before=tmp_path / "j-before.snap", timeout=60)
            assert found(report, "check.node-vanished") == []
            assert "client9" in [node["Name"] for node in client.nodes()]


def test_two_dead_servers_of_three_are_named(tmp_path: Path) -> None:
    with servers(tmp_path, 3) as running:
        first = Client(running[0].address, token=bootstrapped(running[0].address))
        secret = secret_of(FRIDAY)
        planned = plan_restore(first, FRIDAY, token_after=secret)
        assert planned.errors() == []
        for server in running[1:]:
            server.process.kill()
            server.process.wait()
        # A lone survivor can need more than a minute to declare both others failed.
        until(lambda: sum(member["Status"] == "alive" for member in first.members()) == 1, 300)
        report = preflight(first, FRIDAY, token_after=secret)
        assert {"preflight.leader", "preflight.quorum"} <= set(errors(report))
        assert len(found(report, "preflight.servers")) == 2
        assert found(report, "preflight.token-stays"), "asked of the server that is left"
        with pytest.raises(RestoreError):
            apply_restore(
                first, planned, FRIDAY, journal=tmp_path / "j", confirm=planned.confirmation, token_after=secret
            )
        assert not (tmp_path / "j").exists(), "refused before anything was sent, it leaves no journal"


def test_a_killed_restore_continues_on_three_real_servers(tmp_path: Path, killed: Callable[..., int]) -> None:
    """SIGKILL after the archive is accepted but not recorded. Another server, which is not the leader, continues."""
    with servers(tmp_path, 3) as running:
        address, token, secret = running[0].address, bootstrapped(running[0].address), secret_of(FRIDAY)
        first, client = Client(address, token=token), Client(running[1].address, token=secret)
        apply_restore(
            first,
            planned := plan_restore(first, FRIDAY, token_after=secret),
            FRIDAY,
            journal=tmp_path / "first",
            confirm=planned.confirmation,
            token_after=secret,
            timeout=20,
        )
        until(client.members)  # A follower gets the restored tokens later than the leader.
        thursday = plan_restore(client, THURSDAY)
        thursday.save(tmp_path / "plan.json")
        about = (client.address, secret, tmp_path / "j", tmp_path / "plan.json")
        assert killed(None, 7, "before", "apply", about) == -9
        assert [f"{e.step} {e.event}" for e in read(tmp_path / "j")][-1] == "upload begun"
        outcome = resume_restore(client, tmp_path / "j", timeout=20)
        assert (outcome.status, only_lost(outcome)) == ("restored", True), outcome
        for server in running:  # All three have the new state.
            local = client.at(server.address)
            until(lambda local=local: local.find("/v1/job/payments", namespace="payments", stale=True))
            with local.snapshot(stale=True) as live:
                assert live.get("jobs", "payments", "payments")
        back = rollback_restore(client, tmp_path / "j", confirm=thursday.confirmation, timeout=20)
        assert (back.status, only_unconfirmed(back)) == ("rolled back", True), back


def test_a_lost_keyring_on_a_real_server_is_named_and_found(tmp_path: Path) -> None:
    """Without its keystore, a 1.8 archive's variables stay encrypted, whatever release NOMAD_BIN has."""
    with servers(tmp_path, 1) as (server,):
        first = Client(server.address, token=bootstrapped(server.address))
        secret = secret_of(MONDAY_1_8)
        planned = plan_restore(first, MONDAY_1_8, token_after=secret)
        assert {f.check for f in planned.errors()} == {"preflight.key-missing"}
        options: dict[str, Any] = {"confirm": planned.confirmation, "token_after": secret, "timeout": 5}
        options["accept"] = ["preflight.key-missing"]
        outcome = apply_restore(first, planned, MONDAY_1_8, journal=tmp_path / "j", **options)
        assert outcome.status == "restored"
        assert outcome.report is not None
        assert not outcome.ok
        assert found(outcome.report, "check.variable") or "check.leader" in errors(outcome.report)


def test_the_complete_procedure_on_an_older_real_server(tmp_path: Path) -> None:
    """Before 1.9 the keyring is only on disk. Preflight says what this means for variables, and the test accepts it."""
    with servers(tmp_path, 1, nomad=installed("1.7.7")) as (server,):
        first = Client(server.address, token=bootstrapped(server.address))
        assert "target.unknown-type" in errors(preflight(first, FRIDAY)), "2.0.5's archive would kill it"
        secret = secret_of(MONDAY_1_8)
        options: dict[str, Any] = {"accept": ["preflight.key-missing"], "timeout": 5}
        planned = plan_restore(first, MONDAY_1_8, token_after=secret)
        apply_restore(
            first, planned, MONDAY_1_8, journal=tmp_path / "monday.jsonl", confirm=planned.confirmation,
            token_after=secret, **options,
        )  # fmt: skip
        client = Client(server.address, token=secret)
        tuesday = plan_restore(client, TUESDAY_1_8)
        outcome = apply_restore(
            client, tuesday, TUESDAY_1_8, journal=tmp_path / "j", confirm=tuesday.confirmation, **options
        )
        assert outcome.status == "restored"
        assert outcome.report is not None
        assert {"check.variable"} >= set(errors(outcome.report)), outcome.report.to_text()
        assert "web" in [job["ID"] for job in client.jobs()]
        back = rollback_restore(client, tmp_path / "j", confirm=tuesday.confirmation, timeout=5)
        assert back.status == "rolled back"


def test_a_real_server_restores_an_archive_from_a_raft_directory(tmp_path: Path) -> None:
    folder = DATA / ("v1.8.4" if release() < (1, 9) else "v2.0.5") / "raft-snapshots"
    with snapkit.open(folder) as copy:
        write_raft_snapshot(copy, tmp_path / "copy.snap")
        jobs = set(copy.jobs.index)
        tokens = copy.table("acl_tokens", ["SecretID", "Type"], reveal=True)
    secret = str(tokens["SecretID"][tokens["Type"] == "management"].iloc[0])
    with servers(tmp_path, 1) as (server,):
        Client(server.address, token=bootstrap(server.address)).restore(tmp_path / "copy.snap")
        client = Client(server.address, token=secret)
        until(lambda: {(job["Namespace"], job["ID"]) for job in client.jobs()} >= jobs)


def test_a_500_answer_after_a_replaced_state_is_recognised(tmp_path: Path) -> None:
    """Jobs need a missing namespace. docs/reference/format.md lists what a server checks."""
    odd = build_archive(damage.without("namespaces", Name="batch"))
    with servers(tmp_path, 1) as (server,):
        first = Client(server.address, token=bootstrapped(server.address))
        secret = secret_of(FRIDAY)
        planned = plan_restore(first, odd, token_after=secret)
        assert "refs.job-namespace" in {f.check for f in planned.errors()}, "named beforehand"
        options: dict[str, Any] = {"confirm": planned.confirmation, "token_after": secret, "timeout": 5}
        options["accept"] = ["refs.job-namespace"]
        outcome = apply_restore(first, planned, odd, journal=tmp_path / "j", **options)
        assert outcome.status == "restored"
        # This server keeps failing to establish its leadership, so it serves reads only now and then.
        is_recognised = "returned an error during the restore, but the backup was applied" in outcome.message
        assert is_recognised or set(errors(outcome.report)) == {"check.unreadable"}
        steps = [f"{e.step} {e.event}" for e in read(tmp_path / "j")]
        assert "upload failed" in steps
        assert "read-back done" in steps
