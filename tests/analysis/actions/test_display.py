"""The text that people read of an action, and the frozen text that users' rules match."""

from dataclasses import replace
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import pack
from snapkit.analysis.actions import (
    Action,
    ActionFormatter,
    Series,
    author_phrase,
    find_actions,
    name_of,
    names_of_tokens,
)
from snapkit.analysis.actions.objects import capabilities_of
from snapkit.analysis.records.changed_fields import describe_changes
from snapkit.analysis.records.excerpts import message_of
from snapkit.analysis.records.field_labels import field_label
from snapkit.snapshot.secrets import masker
from tests.conftest import DATA


def changed(table, before, after, verb=Verb.CHANGED):
    return Action(verb, table, ("x",), (1, 9), index=5, before=before and pack(before), after=pack(after))


def text_of(action, reveal=False):
    return ActionFormatter([], {}, reveal).format(action)


def group(**fields):
    return {"TaskGroups": [{"Name": "front", **fields}]}


def task(**fields):
    return group(Tasks=[{"Name": "app", **fields}])


def port(to):
    return group(Networks=[{"DynamicPorts": [{"Label": "http", "To": to}]}])


def two_tasks(image):
    return group(Tasks=[{"Name": "app", "Config": {"image": image}}, {"Name": "proxy"}])


def test_the_text_that_rules_match_is_frozen():
    """A rule such as `Detail ~ 'Count'` silently stops matching if this text changes. Reword `display.py` instead."""
    lines = set()
    for folder in ("nightly/outage", "nightly/intrusion", "who-did-it"):
        snapshots = [snapkit.open(path) for path in sorted((DATA / folder).glob("*.snap"))]
        log = snapkit.open_log(DATA / folder / "server") if folder == "who-did-it" else None
        tokens = names_of_tokens(snapshots, log)
        formatter = ActionFormatter(snapshots, tokens)
        for action in find_actions(Series(snapshots, log), routine=True):
            assert formatter.format(action) == formatter.format(replace(action, detail="reworded"))
            allows = [capabilities_of(action.after)] if action.table == "acl_policies" else []
            if action.detail:
                lines.add("\t".join([action.action.value, name_of(action, tokens), action.detail, *allows]))
    assert sorted(lines) == Path(__file__).with_name("frozen_text.tsv").read_text("utf-8").splitlines()


#: The displayed line -> two versions of a job, and the frozen text.
FIELDS = {
    'count of group "front": 3 → 4': (group(Count=3), group(Count=4), "front Count 3 → 4"),
    "Periodic.Enabled: true → false": (
        {"Periodic": {"Enabled": True}},
        {"Periodic": {"Enabled": False}},
        "Enabled True → False",
    ),
    'constraint value of group "front": a → b': (
        group(Constraints=[{"RTarget": "a"}]),
        group(Constraints=[{"RTarget": "b"}]),
        "RTarget a → b",
    ),
    'target of port "http": 80 → 81': (port(80), port(81), "port http To 80 → 81"),
    "args changed": (
        task(Config={"args": ["-c", "a"]}),
        task(Config={"args": ["-c", "b", "c"]}),
        "args[1] removed, args[1] added, args[2] added",
    ),
    "dc2 added to Datacenters": ({"Datacenters": ["dc1"]}, {"Datacenters": ["dc1", "dc2"]}, "Datacenters dc2 added"),
    "Env.PASSWORD added": (task(Env=None), task(Env={"PASSWORD": "hunter2"}), "Env changed"),
    'image in task "app" of group "front": 1 → 2': (two_tasks("web:1"), two_tasks("web:2"), "image 1 → 2"),
}


@pytest.mark.parametrize("line", FIELDS)
def test_a_field_keeps_its_parent_only_in_the_display(line):
    before, after, frozen = FIELDS[line]
    assert text_of(changed("jobs", before, after)).changes == (line,)
    assert describe_changes("jobs", pack(before), pack(after), masker()) == frozen


def test_no_change_is_dropped_and_values_need_reveal():
    names = [f"V{number}" for number in range(9)]
    action = changed("jobs", task(Env=dict.fromkeys(names, "old")), task(Env=dict.fromkeys(names, "new")))
    masked, revealed = text_of(action), text_of(action, reveal=True)
    assert masked.changes == tuple(f"Env.{name} changed" for name in names)
    assert revealed.changes == tuple(f"Env.{name}: old → new" for name in names)
    assert (masked.has_masked_values, revealed.has_masked_values) == (True, False)


@pytest.mark.runs("always")
def test_only_reveal_tells_that_a_new_value_resembles_the_old_one():
    snapshots = [snapkit.open(path) for path in sorted((DATA / "who-did-it").glob("*.snap"))]
    [action] = [each for each in find_actions(Series(snapshots), between=True) if each.key == ("shop", "payments/psp")]
    masked, revealed = (ActionFormatter(snapshots, {}, reveal).format(action) for reveal in (False, True))
    assert (masked.changes, masked.insights) == (('item "key" changed',), ())
    assert action.detail == "item key changed to a new value"
    assert revealed.insights == ('item "key" changed in only a few characters',)


def test_a_role_names_the_policy_that_it_lost():
    action = changed("acl_roles", {"Policies": [{"Name": "a"}, {"Name": "b"}]}, {"Policies": [{"Name": "b"}]})
    assert text_of(action).changes == ("Policy a was removed from role x.",)


def test_a_policy_that_moves_to_another_job_lists_what_that_job_gets():
    rules = {"Rules": 'node { policy = "read" }'}
    before, after = (rules | {"JobACL": {"Namespace": "shop", "JobID": job}} for job in ("web", "miner"))
    assert text_of(changed("acl_policies", before, after)).details == (
        "The policy is no longer attached to job shop/web.",
        "The policy is now attached to job shop/miner.",
        "Allowed: see nodes",
    )


def test_a_dispatch_changes_nothing():
    action = changed("jobs", {"Meta": None}, {"Meta": {"title": "secret"}}, Verb.DISPATCHED)
    assert str(text_of(action)) == "Job x was dispatched with metadata."
    assert text_of(action, reveal=True).changes == ("Meta.title: secret",)


def test_lost_versions_are_not_blamed_on_the_last():
    action = changed("jobs", {"Version": 3}, {"Version": 7}, Verb.REGISTERED)
    assert text_of(replace(action, version=7, lost_versions=3)).sentence == "Job x was changed in versions 4 to 7."


def test_each_verb_has_its_own_sentence():
    sentences = {text_of(Action(verb, "nodes", ("{x}",), (1, 9))).sentence for verb in Verb}
    assert len(sentences) == len(Verb)
    assert all("ode {x}" in each and not each.endswith((" of.", " with.", " for.")) for each in sentences)


def test_a_message_cannot_forge_a_line():
    drain = Action(Verb.DRAINED, "nodes", ("n",), (1, 9), message=message_of("ok\nJob web was purged."))
    assert len(str(text_of(drain)).splitlines()) == 2


def test_an_unknown_author_need_not_have_had_a_token():
    action = Action(Verb.DRAINED, "nodes", ("n",), (1, 9))
    assert "token" not in author_phrase(action, {})
    assert author_phrase(replace(action, accessor="id"), {"id": "ci"}) == 'with token "ci"'


def test_a_field_of_any_service_is_not_the_name_of_one():
    assert field_label("Services.Address") == "Services.Address"
    assert field_label('Services["web"].Address') == 'Address of service "web"'


def deleted(table, record):
    return Action(Verb.DELETED, table, ("x",), (1, 9), before=pack(record))


def test_a_deleted_policy_lists_the_access_that_ended():
    policy = {"Rules": 'node { policy = "read" }', "JobACL": {"Namespace": "shop", "JobID": "web"}}
    text = text_of(deleted("acl_policies", policy))
    assert text.details == ("No longer allowed: see nodes", "The policy was attached to job shop/web.")


def test_a_deletion_in_doubt_claims_no_loss_of_access():
    action = replace(deleted("acl_policies", {"Rules": 'node { policy = "read" }'}), doubt="it was rejected")
    assert text_of(action).details == ("The request may have had no effect (it was rejected).",)


def test_a_deleted_deny_rule_is_not_called_a_loss():
    [line] = text_of(deleted("acl_policies", {"Rules": 'namespace "shop" { policy = "deny" }'})).details
    assert "namespace shop" in line
    assert not line.startswith("No longer allowed")


def test_a_binding_rule_says_what_it_grants_and_to_whom():
    rule = {"AuthMethod": "sso", "BindType": "management", "Selector": "admins in\nlist.groups"}
    logins = "to every login with auth method sso that matches this selector: admins in list.groups"
    created = changed("acl_binding_rules", None, rule, Verb.CREATED)
    assert text_of(created).details == (f"The rule gives management access {logins}",)
    assert text_of(deleted("acl_binding_rules", rule)).details == (f"The rule gave management access {logins}",)


def test_a_write_without_a_difference_is_not_called_a_change():
    policy = {"Rules": 'node { policy = "read" }'}
    assert text_of(changed("acl_policies", policy, policy)).sentence == "Policy x was rewritten with the same content."


@pytest.mark.parametrize(
    ("verb", "doubts", "expected"),
    [
        (Verb.PURGED, {}, "purged"),
        (Verb.PURGED, {"is_unclear": True}, "purged or garbage-collected"),
        (Verb.COLLECTED, {}, "garbage-collected"),
        (Verb.COLLECTED, {"is_unclear": True, "may_be_purged": True}, "probably garbage-collected"),
    ],
)
def test_a_sentence_is_no_more_certain_than_its_action(verb, doubts, expected):
    action = replace(deleted("jobs", {"ID": "x"}), action=verb, **doubts)
    assert text_of(action).sentence == f"Job x was {expected}."


def test_an_item_of_a_new_list_is_added_to_that_list():
    before, after = ({"Capabilities": {"DisabledTaskDrivers": drivers}} for drivers in (None, ["exec"]))
    assert text_of(changed("namespaces", before, after)).changes == ("exec added to Capabilities.DisabledTaskDrivers",)
