"""A real cluster outlives two generations of servers. It takes the backups of both, and none of its clone's."""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

import snapkit
from tests.cli import run
from tests.restore.sticky_site import needs_clients, sticky_site
from tests.support.agents import installed, joined, servers, until, wait_for_key, wait_for_leader
from tests.support.machines import configure
from tests.support.shells import pause

CLONE = "from a CLONE"
DB = "namespaces/db"


def put(client, value):
    """Write a namespace. A clone of a release before 1.9 lacks the root key for a variable."""
    until(lambda: client.put("/v1/namespace/db", {"Name": "db", "Description": value}))


def value_in(client):
    return client.get("/v1/namespace/db").value["Description"]


def restore(client, backup, journal):
    with client.snapshot() as live:
        return run("restore", backup, "--confirm", live.meta.cluster_id, "--journal", journal, "--timeout", 5)


def retire(old, client):
    """Have a server leave, once the one behind the client has a vote."""

    def votes():
        return [each["Voter"] for each in client.get("/v1/operator/raft/configuration").value["Servers"]]

    until(lambda: votes() == [True, True])
    old.stop(graceful=True)
    until(lambda: votes() == [True])


def save_clone(folder, backup, file, **settings):
    folder.mkdir()
    with servers(folder, 1, acls=False, **settings) as (server,):
        wait_for_key(server.address, "")
        clone = snapkit.Client(server.address)
        clone.restore(backup)
        put(clone, "clone")
        clone.save(file)


def test_a_clone_is_refused_although_the_cluster_has_overwritten_all_its_changes(tmp_path, monkeypatch, each_release):
    monkeypatch.chdir(tmp_path)
    with servers(tmp_path, 1, acls=False) as (server,):
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        client = snapkit.Client(server.address)
        wait_for_key(server.address, "")
        until(lambda: client.put("/v1/var/in-use", {"Items": {"a": "b"}}))
        put(client, "first")
        client.save("own.snap")
        save_clone(tmp_path / "clone", "own.snap", "clone.snap")
        for value in ["other", "last"] * 20:
            put(client, value)
        refused = restore(client, "clone.snap", "restore.jsonl")
        assert (refused.status, CLONE in refused.err, value_in(client)) == (2, True, "last"), refused

        # After a restore, the cluster may have had the state of a backup that it continues.
        client.restore("clone.snap")
        until(lambda: value_in(client) == "clone")
        put(client, "later")
        assert snapkit.plan_restore(client, "clone.snap").errors() == []


def test_new_servers_take_a_later_backup_after_too_early_a_one(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("lost", "new"):
        Path(name).mkdir()
    with servers(tmp_path / "lost", 1, acls=False) as (server,):
        client = snapkit.Client(server.address)
        until(lambda: client.put("/v1/var/in-use", {"Items": {"a": "b"}}))
        for day in ("monday", "tuesday"):
            put(client, day)
            client.save(f"{day}.snap")
    with servers(tmp_path / "new", 1, acls=False) as (server,):
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        client = snapkit.Client(server.address)
        wait_for_key(server.address, "")
        for day in ("monday", "tuesday"):
            assert (restore(client, f"{day}.snap", f"{day}.jsonl").status, value_in(client)) == (0, day)


@needs_clients
def test_replaced_and_lost_servers_are_restored_from_the_backups_of_both_generations(monkeypatch):
    monkeypatch.setenv("NOMAD_BIN", installed("1.9.7"))  # Later clients register with an empty server late, or never.
    with (
        TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as folder,  # A task's socket needs a short path.
        sticky_site(Path(folder), monkeypatch, "one") as site,
    ):
        first = site.server
        first.stop()
        configure(first, leave_on_terminate=True)
        first.start()
        wait_for_leader(first.address)
        Path("backups").mkdir()
        put(site.client, "first")
        site.release(1, db="one")
        site.client.save("backups/1.snap")
        with joined(first, "second") as second:
            site.server, site.client = second, snapkit.Client(second.address)
            client = site.client
            monkeypatch.setenv("NOMAD_ADDR", second.address)
            retire(first, client)
            configure(site.nodes["one"], client={"servers": [f"127.0.0.1:{second.ports['rpc']}"]})
            site.restart_agent("one")
            put(client, "second")
            site.release(2, db="one")
            assert snapkit.plan_restore(client, "backups/1.snap").errors(["preflight.data-lost"]) == []
            client.save("backups/2.snap")
            save_clone(Path(folder, "clone"), "backups/2.snap", "clone.snap")

            configure(second, server={"bootstrap_expect": 1, "server_join": {"retry_join": []}})
            site.lose_server()
            runbook = snapkit.RestoreCluster(address=second.address, backup="backups", work="work")
            runbook.connect()
            assert "2.snap" in runbook.choose_backup().text
            # The job has not changed since the backup, so the script finds no disk to save.
            site.plan_and_save("backups/2.snap")
            assert restore(client, "backups/2.snap", "restore.jsonl").status < 2

            second.stop()
            second.start()
            wait_for_leader(second.address)
            pause()
            site.restart_agent("one")
            until(lambda: run("restore", "--resume", "restore.jsonl", "--restart-lost").status == 0)
            assert (value_in(client), site.rows("db"), site.processes("db")) == ("second", "12", 1)

            for refused in (
                restore(client, "clone.snap", "clone.jsonl"),
                run("recover", "clone.snap", DB, "--overwrite", "--confirm", second.address),
            ):
                assert (refused.status, CLONE in refused.err, value_in(client)) == (2, True, "second"), refused
            shutil.copy("clone.snap", "backups")
            assert run("recover", "backups", DB, "--to", "files").status == 2
            assert run("recover", "backups/1.snap", DB, "--overwrite", "--confirm", second.address).status == 0
            assert value_in(client) == "first"
