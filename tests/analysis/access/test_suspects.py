"""Only what existed before an action could have performed it."""

import pytest
from msgpack import Timestamp

import snapkit
from snapkit.analysis.actions import Series, find_actions
from snapkit.findings import Finding
from tests.investigate.triage.builders import policy, put, snapshots, token

EXPIRED = {"ExpirationTime": Timestamp(1)}


@pytest.fixture(autouse=True)
def _accept_small_states(monkeypatch):
    """They lack tables that every real snapshot has, so `Backups` would skip them."""
    monkeypatch.setattr(Finding, "is_content_error", False)


def could(tmp_path, steps, table, name):
    """Return the certainty of each suspect for the last action on an object."""
    for number, archive in enumerate(snapshots(*steps)):
        (tmp_path / f"{number}.snap").write_bytes(archive)
    with snapkit.Backups(tmp_path) as backups:
        *_, action = (each for each in find_actions(Series(backups)) if (each.table, each.key) == (table, (name,)))
        actors = backups.who_could(action).set_index("Name")
        return {name: actors["Could"][name] for name in backups.suspects(action)["Name"]}


def test_neither_a_token_nor_a_newer_one_is_a_suspect_for_its_creation(tmp_path):
    steps = [token("expired", **EXPIRED)], [token("older"), token("planted"), token("newer")]
    assert could(tmp_path, steps, "acl_tokens", "planted") == {"root": "yes", "older": "yes"}


def test_the_same_holds_in_the_first_backup(tmp_path):
    assert could(tmp_path, [[token("planted"), token("newer")]], "acl_tokens", "planted") == {"root": "yes"}


def test_a_binding_rule_is_no_suspect_for_its_own_creation(tmp_path):
    rule = put("acl_binding_rules", ID="r", AuthMethod="sso", BindType="management")
    assert could(tmp_path, [[], rule], "acl_binding_rules", "r") == {"root": "yes"}


def test_a_permission_that_was_granted_after_the_action_is_not_certain(tmp_path):
    steps = token("raised", "team"), [policy("read"), token("raised")]
    assert could(tmp_path, steps, "acl_policies", "team") == {"root": "yes", "raised": "unknown"}
