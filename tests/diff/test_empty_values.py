"""An empty entry of a map or a list is a change. What an upgrade of Nomad adds to a struct is none."""

import pytest

import snapkit
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.records.changed_fields import changes_of
from snapkit.analysis.records.field_labels import change_lines
from tests.investigate.triage.builders import env, job, snapshots
from tests.support import forge, samples


def user_changes_of(series):
    before, after = (bytes(snapkit.open(archive).records("jobs")["default", "web"]) for archive in series)
    return changes_of("jobs", before, after)


@pytest.mark.parametrize(
    ("without", "with_it", "added", "removed"),
    [
        (env(A="x"), env(A="x", HOST=""), 'Env.HOST added: ""', 'Env.HOST removed (was "")'),
        (job(), env(HOST=""), 'Env.HOST added: ""', 'Env.HOST removed (was "")'),
        (job(), env(A="x", HOST=""), 'Env.HOST added: ""', 'Env.HOST removed (was "")'),
        (job(Meta={"a": "x"}), job(Meta={"a": "x", "b": ""}), 'Meta.b added: ""', 'Meta.b removed (was "")'),
        (job(config={"args": ["a"]}), job(config={"args": ["a", ""]}), '"" added to args', '"" removed from args'),
        (job(), job(config={"init": False}), "init added: false", "init removed (was false)"),
        (job(), job(config={"cap_drop": []}), "cap_drop added: []", "cap_drop removed (was [])"),
    ],
)
def test_an_empty_entry_is_a_change(without, with_it, added, removed):
    for first, second, line, side in ((without, with_it, added, "After"), (with_it, without, removed, "Before")):
        series = snapshots(first, second)
        versions = snapkit.history("jobs/default/web", *series, reveal=True)
        assert versions.changes(1)[-1][side] in ("", False, [])
        assert line in change_lines(user_changes_of(series), None)


def test_an_empty_string_is_shown_in_quotes():
    series = snapshots(env(A="x"), env(A="x", HOST=""))
    assert '+ Env.HOST: ""' in snapkit.history("jobs/default/web", *series).to_text()
    assert 'Env.HOST "" added' in snapkit.actions(*series, reveal=True)["Summary"].iloc[-1]


@pytest.mark.parametrize("name", ["User", "OfALaterRelease"])
@pytest.mark.parametrize("value", [None, "", 0, False, [], {}])
def test_an_empty_field_of_a_struct_is_no_change(name, value):
    assert not user_changes_of(snapshots(job(), job(task={name: value})))
    assert not user_changes_of(snapshots(job(task={name: value}), job()))


def test_an_unknown_field_with_a_value_is_a_masked_change():
    series = snapshots(job(), job(task={"OfALaterRelease": "hunter2"}))
    [change] = user_changes_of(series)
    assert change.path.endswith(".OfALaterRelease")
    assert "hunter2" not in snapkit.history("jobs/default/web", *series).to_text()


@pytest.mark.parametrize(
    ("before", "after", "is_altered"),
    [
        ({}, {"NodeIdentityTTL": 86_400 * 10**9}, False),
        ({"NodeIdentityTTL": 0}, {"NodeIdentityTTL": 86_400 * 10**9}, False),
        ({}, {}, True),
        ({"NodeIdentityTTL": 1}, {"NodeIdentityTTL": 2}, True),
        ({"Description": "a"}, {"Description": "b", "NodeIdentityTTL": 1}, True),
    ],
)
def test_the_new_hash_of_an_upgraded_node_pool_is_no_alteration(before, after, is_altered):
    pool = {"Name": "edge", "CreateIndex": 5, "ModifyIndex": 5}
    old = samples.archive({"node_pools": [pool | before | {"Hash": b"old"}]})
    new = samples.archive({"node_pools": [pool | after | {"Hash": b"new"}]})
    checks = [finding.check for finding in snapkit.compare(old, new).finding_list]
    assert ("compare.altered" in checks) == is_altered


@pytest.mark.parametrize(
    ("before", "modify_index", "is_managed"),
    [({}, 5, False), ({}, 6, True), ({"NodeIdentityTTL": 1}, 5, True)],
    ids=["upgraded", "written", "edited"],
)
def test_a_default_that_an_upgrade_fills_in_is_no_change_by_a_user(before, modify_index, is_managed):
    pool = {"Name": "edge", "CreateIndex": 5, "ModifyIndex": 5}
    after = {"NodeIdentityTTL": 86_400 * 10**9, "ModifyIndex": modify_index}
    old, new = (b"\x80" + forge.record(BY_TABLE["node_pools"].byte, pool | each) for each in (before, after))
    assert bool(snapkit.compare(old, new).managed_objects) == is_managed
