"""Restores into a real cluster of three servers and two clients, while something else happens."""

from __future__ import annotations

import http.server
import os
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from snapkit import Client
from snapkit.restore.restore import (
    Outcome,
    PlanChangedError,
    RestoreError,
    apply_restore,
    plan_restore,
    resume_restore,
    rollback_restore,
)
from tests.restore.restoring import errors, found, late
from tests.restore.sleeping_job import sleeping
from tests.support.agents import RealServer, bootstrap, real_client, servers, until, wait_for_key, wait_for_leader
from tests.support.reports import wait_for_last_reports

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")

SECONDS = {"web": f"1{os.getpid():07}1", "agent": f"1{os.getpid():07}2"}  # no other test has such processes


class Cluster:
    """Three servers, two clients and two jobs, with a backup of each moment."""

    def __init__(self, folder: Path, running: list[RealServer], client: Client) -> None:
        self.folder = folder
        self.servers = running
        self.client = client

    def restore(self, name: str, journal: str, *, client: Client | None = None, **options: Any) -> Outcome:
        """Plan and restore one of the backups."""
        client = client or self.client
        planned = plan_restore(client, self.folder / name)
        given: dict[str, Any] = {"confirm": planned.confirmation, "timeout": 20, "servers": self.addresses, **options}
        return apply_restore(client, planned, self.folder / name, journal=self.folder / journal, **given)

    def resume(self, journal: str, **options: Any) -> Outcome:
        return resume_restore(
            self.client, self.folder / journal, **{"timeout": 20, "servers": self.addresses, **options}
        )

    @property
    def addresses(self) -> list[str]:
        return [server.address for server in self.servers]

    def write(self, path: str) -> None:
        self.client.put(f"/v1/var/{path}", {"Path": path, "Items": {"a": "b"}})

    def variables(self) -> set[str]:
        return {variable["Path"] for variable in self.client.get("/v1/vars").value}

    def processes(self) -> set[int]:
        """Return the processes of the jobs."""
        numbers = set()
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):  # it has just ended
                program, *arguments = path.read_text(errors="replace").split("\0")
                if program == "/bin/sleep" and arguments[0] in SECONDS.values():
                    numbers.add(int(path.parent.name))
        return numbers


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with ExitStack() as stack:
        running = stack.enter_context(servers(folder, 3))
        token = bootstrap(running[0].address)
        wait_for_key(running[0].address, token)
        client = Client(running[0].address, token=token)
        for name in ("client1", "client2"):
            stack.enter_context(real_client(folder, client.leader(), name))
        until(lambda: sum(node["Status"] == "ready" for node in client.nodes()) == 2)
        cluster = Cluster(folder, running, client)
        client.save(folder / "empty.snap")
        for name, seconds in SECONDS.items():
            client.put("/v1/jobs", sleeping(name, "system" if name == "agent" else "service", int(seconds)))
        until(lambda: len(cluster.processes()) == 3)
        until(lambda: sum(a["ClientStatus"] == "running" for a in client.get("/v1/allocations").value) == 3)
        client.save(folder / "jobs.snap")
        cluster.write("first")
        client.save(folder / "first.snap")
        yield cluster


@contextmanager
def impatient_proxy(upstream: str, ready: Callable[[], object]) -> Iterator[str]:
    """Yield the address of a proxy that answers 504 to a restore, and passes it on after that."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def handle_any(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0)) or None
            headers = {"X-Nomad-Token": self.headers["X-Nomad-Token"]}
            request = urllib.request.Request(upstream + self.path, data=body, method=self.command, headers=headers)
            if self.command == "PUT" and "/operator/snapshot" in self.path:
                threading.Timer(3, lambda: (urllib.request.urlopen(request).read(), ready())).start()
                self.reply(504, b"<html>504 Gateway Time-out</html>")
                return
            try:
                with urllib.request.urlopen(request) as answer:
                    self.reply(answer.status, answer.read())
            except urllib.error.HTTPError as error:
                self.reply(error.code, error.read())

        def reply(self, status: int, body: bytes) -> None:
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

        do_GET = do_PUT = handle_any  # noqa: N815 - the names of the base class

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
    threading.Thread(target=server.serve_forever).start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()


def test_a_proxy_gives_up_and_the_servers_go_on(cluster: Cluster) -> None:
    done = threading.Event()
    cluster.write("second")
    with impatient_proxy(cluster.client.address, done.set) as address:
        outcome = cluster.restore("first.snap", "proxy.jsonl", client=cluster.client.at(address))
    assert done.wait(60)
    assert (outcome.status, outcome.state_ok) == ("restored", True), outcome.report
    assert cluster.variables() == {"first"}
    assert cluster.resume("proxy.jsonl").state_ok
    assert cluster.resume("proxy.jsonl", rollback=True, confirm=outcome.confirmation).status == "rolled back"
    assert cluster.variables() == {"first", "second"}


def test_a_write_during_a_restore_is_kept(cluster: Cluster) -> None:
    outcome = cluster.restore(
        "first.snap", "write.jsonl", client=late(cluster.client, first=lambda: cluster.write("meanwhile"))
    )
    assert outcome.state_ok
    assert outcome.report is not None
    assert any("default/meanwhile" in line for line in found(outcome.report, "check.lost-write")), outcome.report
    assert "meanwhile" not in cluster.variables()
    cluster.resume("write.jsonl", rollback=True, confirm=outcome.confirmation)
    assert "meanwhile" in cluster.variables()
    outcome = cluster.restore(
        "first.snap", "last.jsonl", client=late(cluster.client, last=lambda: cluster.write("last"))
    )
    assert outcome.report is not None
    assert found(outcome.report, "check.unsaved-entries"), outcome.report


def test_two_restores_at_once_notice_each_other(cluster: Cluster) -> None:
    slow = late(cluster.client, first=lambda: cluster.restore("jobs.snap", "b.jsonl"))
    with pytest.raises(PlanChangedError, match="Another restore has just replaced the state"):
        cluster.restore("first.snap", "a.jsonl", client=slow)
    assert cluster.resume("b.jsonl").state_ok
    # The other restore ends after the last check of this one.
    slower = late(cluster.client, last=lambda: cluster.restore("jobs.snap", "d.jsonl"))
    outcome = cluster.restore("first.snap", "c.jsonl", client=slower)
    assert outcome.report is not None
    assert found(outcome.report, "check.unsaved-entries"), outcome.report
    second = cluster.resume("d.jsonl")
    assert second.report is not None
    assert errors(second.report)[0] == "check.other-restore"


def test_a_quick_rollback_restarts_what_the_restore_has_stopped(cluster: Cluster) -> None:
    """The restore wakes the clients, so they stop the tasks that the older state lacks."""
    before = cluster.processes()
    assert len(before) == 3
    outcome = cluster.restore("empty.snap", "quick.jsonl", timeout=1)
    until(lambda: not cluster.processes())
    wait_for_last_reports(cluster.client, cluster.folder)
    sentences: list[str] = []
    options: dict[str, Any] = {"timeout": 60, "restart_lost": True, "tell": sentences.append}
    back = rollback_restore(cluster.client, cluster.folder / "quick.jsonl", confirm=outcome.confirmation, **options)
    assert "default/web is running again." in sentences
    assert back.workloads is not None
    assert back.workloads.jobs == {("default", "web"): "running", ("default", "agent"): "running"}
    until(lambda: len(cluster.processes()) == len(before))


def raft_snapshots(server):
    return server.data / "server" / "raft" / "snapshots"


@contextmanager
def refusing_snapshots(server):
    """Keep a server from installing its leader's snapshot. Permissions would not stop root, but a file does."""
    directory = raft_snapshots(server)
    aside = directory.rename(directory.with_name("aside"))
    directory.touch()
    try:
        yield
    finally:
        directory.unlink()
        aside.rename(directory)


def test_a_leader_that_dies_at_the_end_of_an_upload_gets_the_common_state(cluster: Cluster) -> None:
    """It has the backup on its disk, and the other servers have the old state."""
    leader = next(each for each in cluster.servers if _is_leader(cluster.client.at(each.address)))
    others = [each for each in cluster.servers if each is not leader]
    client = cluster.client.at(others[0].address)
    cluster.write("third")
    planned = plan_restore(client, cluster.folder / "first.snap")

    def on_disk():
        return {path for path in raft_snapshots(leader).iterdir() if path.suffix != ".tmp"}

    refusals = ExitStack()
    killers = []

    def kill(before):
        """Kill the leader when it has the backup on its disk."""
        with refusals:
            until(lambda: on_disk() - before)
            leader.stop()

    def watch():
        for follower in others:  # Otherwise they have the backup within milliseconds.
            refusals.enter_context(refusing_snapshots(follower))
        killers.append(threading.Thread(target=kill, args=[on_disk()], daemon=True))
        killers[0].start()

    journal = cluster.folder / "killed.jsonl"
    options: dict[str, Any] = {"confirm": planned.confirmation, "timeout": 20}
    with pytest.raises(RestoreError, match="still has the old state"):
        apply_restore(
            late(client, last=watch),
            planned,
            cluster.folder / "first.snap",
            journal=journal,
            servers=[each.address for each in others],
            **options,
        )
    killers[0].join()
    leader.start()
    wait_for_leader(leader.address)
    alone = cluster.client.at(leader.address).get("/v1/vars", stale=True).value
    assert "third" not in [variable["Path"] for variable in alone], "it differs from the others"
    assert "third" in cluster.variables()
    outcome = resume_restore(client, journal, servers=cluster.addresses, timeout=20)
    assert outcome.state_ok, outcome.report
    assert outcome.report is not None
    assert found(outcome.report, "check.server-differs") == []
    assert "third" not in cluster.variables()


def _is_leader(client: Client) -> bool:
    return bool(client.get("/v1/agent/self").value["stats"]["nomad"]["leader"] == "true")


def test_a_cluster_without_acls_is_restored(tmp_path: Path) -> None:
    with servers(tmp_path, 1, acls=False) as (server,):
        client = Client(server.address)
        until(lambda: client.get("/v1/operator/keyring/keys").value)
        client.save(tmp_path / "a.snap")
        client.put("/v1/var/x", {"Path": "x", "Items": {"a": "b"}})
        planned = plan_restore(client, tmp_path / "a.snap")
        assert planned.errors() == []
        given: dict[str, Any] = {"journal": tmp_path / "j", "confirm": planned.confirmation, "timeout": 20}
        outcome = apply_restore(client, planned, tmp_path / "a.snap", **given)
        assert outcome.ok, outcome.report
        assert client.get("/v1/vars").value == []
        assert rollback_restore(client, tmp_path / "j", confirm=planned.confirmation, timeout=20).ok
        assert len(client.get("/v1/vars").value) == 1
