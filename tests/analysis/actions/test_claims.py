"""Actions claim only what real clusters did: no restore in an upgrade, no token without ACLs, and no missed restart."""

from itertools import combinations

import pytest

import snapkit
from tests.cli import output_of
from tests.histories.series import series_named
from tests.support.indexed_archives import archive


def test_an_upgrade_is_no_restore():
    snapshots = series_named("upgrades").snapshots
    for earlier, later in combinations(snapshots, 2):
        assert "compare.restored" not in set(snapkit.compare(earlier, later).findings["Check"])
    assert "restored" not in set(snapkit.actions(*snapshots)["Action"])


def test_a_root_key_or_a_pool_that_comes_back_is_a_restore():
    earlier = archive({"namespaces": [{"Name": "default", "ModifyIndex": 7}]}, 10, "2-10-1795471711682")
    returned = {
        "root_keys": {"KeyID": "k", "ModifyIndex": 5},
        "node_pools": {"Name": "gpu", "ModifyIndex": 5},
        "namespaces": {"Name": "default", "ModifyIndex": 1},
    }
    for table, record in returned.items():
        later = archive({table: [record]}, 20, "2-20-1795471901682")
        assert "compare.restored" in set(snapkit.compare(earlier, later).findings["Check"]), table
        assert "restored" in set(snapkit.actions(earlier, later)["Action"]), table


def test_a_cluster_without_acls_has_no_tokens():
    series = series_named("without-acls-1.9.7")
    actions = series.ask(snapkit.actions, *series.snapshots, log=None)
    assert set(actions["Accessor"]) == {""}
    assert 'drained node kali: "kernel patch, ticket 812"' in set(actions["Summary"])
    assert snapkit.who_did(series.snapshots[-1])[["By", "ID"]].to_numpy().tolist() == [["anonymous", ""]]
    assert "snapkit log" not in output_of("who", series.files[-1], "--did")


def test_a_restart_is_listed_once_and_sigcont_never():
    series = series_named("without-acls-1.9.7")
    actions = series.ask(snapkit.actions, *series.snapshots, log=None)
    assert list(actions.query("Table == 'allocs'")["Summary"]) == [
        "restarted alloc site.g[0]: ID d7fc9bdd, task t",
    ]
    assert "was restarted." in output_of("timeline", *series.files, "--job", "site")


@pytest.mark.runs("always")
@pytest.mark.parametrize(("signal", "verbs"), [("SIGHUP", ["signalled"]), ("SIGCONT", [])])
def test_the_signal_of_a_restore_is_no_action_of_a_user(signal, verbs):
    event = {"Type": "Signaling", "DisplayMessage": "Task being sent a signal", "Details": {"signal": signal}}
    alloc = {"ID": "a", "ModifyIndex": 5, "TaskStates": {"t": {"Events": [event | {"Time": 1795471700 * 10**9}]}}}
    assert list(snapkit.actions(archive({"allocs": [alloc]}, 10, "2-10-1795471711682"))["Action"]) == verbs


def test_a_template_is_no_user():
    now = 1795471700 * 10**9
    events = [
        {
            "Type": "Restart Signaled",
            "DisplayMessage": "Template with change_mode restart re-rendered",
            "Time": now + 1,
        },
        {"Type": "Signaling", "DisplayMessage": "Template re-rendered", "Time": now + 2},
        {"Type": "Restart Signaled", "RestartReason": "User requested task to restart", "Time": now + 3},
    ]
    alloc = {"ID": "a", "ModifyIndex": 5, "TaskStates": {"t": {"Events": events}}}
    actions = snapkit.actions(archive({"allocs": [alloc]}, 10, "2-10-1795471711682"))
    assert [(row.Action, row.Time.value) for row in actions.itertuples(index=False)] == [("restarted", now + 3)]
