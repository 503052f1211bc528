"""A restore does not wait for the clients of a served snapshot, and does for all others."""

from unittest import mock

import pytest

import snapkit
from snapkit.client.served import is_served_snapshot, require_writable
from snapkit.emulator.server import Faults
from tests.client.raw import http, reset
from tests.conftest import DATA

pytestmark = pytest.mark.runs("always")


@pytest.mark.parametrize("answer", [http(b"", "404 Not Found"), http(b"<html>a proxy</html>"), reset])
def test_no_response_of_a_real_server_counts_as_served(raw, answer):
    assert not is_served_snapshot(snapkit.Client(raw(answer).address))


@pytest.mark.runs("ci")
def test_a_served_snapshot_says_so_without_a_token_or_a_leader():
    with snapkit.serve(DATA / "nightly/outage/monday.snap", faults=Faults(no_leader=True)) as cluster:
        assert is_served_snapshot(snapkit.Client(cluster.address))


def test_on_windows_nothing_is_written_to_a_real_cluster(raw, monkeypatch):
    for module in ("connection", "served"):
        monkeypatch.setattr(f"snapkit.client.{module}.WINDOWS", True)
    server = raw(http(b"{}", X_Nomad_Index=7))
    client = snapkit.Client(server.address)
    for write in (require_writable, lambda it: it.put("job/plan", {}), lambda it: it.delete("job/web/plan")):
        with pytest.raises(snapkit.SnapshotError, match="WSL"):
            write(client)
    assert {heard.method for heard in server.heard} == {"GET"}


@pytest.mark.runs("ci")
def test_a_served_restore_and_its_rollback_do_not_pause(tmp_path):
    backup = DATA / "nightly/outage/monday.snap"
    journal = tmp_path / "restore.jsonl"
    with snapkit.serve(DATA / "nightly/outage/wednesday.snap") as cluster, mock.patch("time.sleep") as sleep:
        client = snapkit.Client(cluster.address, token=cluster.token)
        plan = snapkit.plan_restore(client, backup)
        options = {"confirm": plan.confirmation, "timeout": 0}
        assert snapkit.apply_restore(client, plan, backup, journal=journal, **options).status == "restored"
        assert snapkit.rollback_restore(client, journal, **options).status == "rolled back"
    assert [call for call in sleep.call_args_list if call.args[0] >= 1] == []
