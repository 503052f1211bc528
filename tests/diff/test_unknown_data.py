"""What snapkit does not know is kept, named, and blamed on nobody. Real snapshots get the data of a later release."""

import pytest

import snapkit
from snapkit._internal.model.policy_parser import RulesError, parse_rules
from snapkit._internal.schema.codec import pack, unpack
from snapkit._internal.schema.codec.times import UNIX_EPOCH
from snapkit._internal.schema.types import BY_BYTE, fields
from snapkit.analysis.records.changed_fields import changes_of
from snapkit.analysis.records.field_labels import change_lines
from snapkit.snapshot.release import allows
from tests.cli import run
from tests.support import damage, forge
from tests.support.merged_actions import BY_ADMIN, merged
from tests.support.series_2_1 import of_2_1

NEW_RECORD = (40, pack({"ID": "first", "CreateIndex": 3, "ModifyIndex": 3}))
with_new_record = damage.stream(lambda records: [*records, NEW_RECORD])


def add_field(value, type_):
    """Add a field to each struct in a value."""
    if isinstance(value, dict) and type_.struct:
        for name, item in value.items():
            add_field(item, fields(type_.struct)[name.decode()].type)
        value[b"Grade"] = b"gold"
    elif isinstance(value, dict | list) and type_.element:
        for item in value.values() if isinstance(value, dict) else value:
            add_field(item, type_.element)


def upgraded(records):
    """An upgrade fills in a new field everywhere, computes the hashes again, and adds a record with an old index."""
    for byte, packed in records:
        record = unpack(packed)
        add_field(record, BY_BYTE[byte].type)
        if record.get(b"Hash"):
            record[b"Hash"] = record[b"Hash"][::-1]
        yield byte, pack(record)
    yield NEW_RECORD


@pytest.fixture
def later(tmp_path):
    """Return a function that writes a snapshot of the series after some edits."""

    def write(number, *edits):
        content = of_2_1(number).read_bytes()
        for edit in edits:
            content = edit(content)
        path = tmp_path / f"{len(list(tmp_path.iterdir()))}.snap"
        path.write_bytes(content)
        path.chmod(0o600)
        return path

    return write


def written(table, values, index, **where):
    """Return an edit that sets fields of a record as a write does."""
    return damage.edited(table, lambda record: record.update(unpack(pack(values | {"ModifyIndex": index}))), **where)


def checks_of(*files):
    return [finding.check for finding in snapkit.compare(*files).finding_list]


# -- fields and records


@pytest.mark.parametrize("first", [4, 6], ids=["dispatches", "a scheduled run"])
def test_an_upgrade_adds_no_action_and_one_note(later, first):
    changes = snapkit.compare(of_2_1(first), later(first + 1, damage.stream(upgraded)))
    expected = snapkit.compare(of_2_1(first), of_2_1(first + 1))
    assert list(changes.actions.Description) == list(expected.actions.Description)
    assert list(changes.managed.Key) == list(expected.managed.Key)
    assert [finding.check for finding in changes.finding_list] == ["compare.unknown"]


def test_the_note_names_each_field_once(later):
    def set_grade(node):
        for driver in node[b"Drivers"].values():
            driver[b"Grade"] = b"gold"

    [note] = snapkit.compare(of_2_1(6), later(7, damage.edited("nodes", set_grade), with_new_record)).finding_list
    assert "DriverInfo.Grade" in note.message
    assert (note.message.count("Grade"), note.message.count("unknown_40")) == (1, 1)


@pytest.mark.runs("always")
def test_triage_names_a_table_that_no_rule_has_read(later):
    assert any("unknown_40" in limit for limit in snapkit.triage(of_2_1(6), later(7, with_new_record)).limits)


def test_an_unknown_field_does_not_hide_an_edited_one(later):
    edit = damage.put("node_pools", {"Description": b"edited"}, Name="default")
    assert "compare.altered" in checks_of(of_2_1(6), later(7, damage.stream(upgraded), edit))


@pytest.mark.parametrize("table", ["variables", "acl_tokens", "acl_policies", "namespaces", "scheduler_config"])
def test_a_users_change_of_a_new_setting_is_listed(later, table):
    files = of_2_1(6), later(7, written(table, {"Grade": 7}, 133))
    ran = run("diff", *files, "--reveal")
    assert ran.status == 1
    assert "Grade added: 7 (snapkit does not know this field" in ran.out
    assert list(snapkit.compare(*files).actions.Action) == ["changed"]


def test_triage_lists_a_new_field_of_a_job_without_a_finding(later):
    def set_grade(records):
        for byte, packed in records:
            record = unpack(packed)
            if BY_BYTE[byte].struct == "Job" and (record[b"ID"], record[b"Version"]) == (b"indexer", 1):
                record[b"TaskGroups"][0][b"Grade"] = True
            yield byte, pack(record)

    files = of_2_1(3), later(4, damage.stream(set_grade))
    assert "Grade" in run("triage", *files).out
    assert len(snapkit.triage(*files).finding_list) == len(snapkit.triage(of_2_1(3), of_2_1(4)).finding_list)


def test_a_new_field_of_a_node_is_no_users_change(later):
    def register_again(node):
        node[b"ReservedResources"][b"Grade"] = 7
        node[b"ModifyIndex"] = 133

    assert snapkit.compare(of_2_1(6), later(7, damage.edited("nodes", register_again))).actions.empty


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("was", "now", "paths"),
    [
        ({"Lanes": {"Fifo": None}}, {"Lanes": {"Fifo": {}}}, ["Lanes.Fifo"]),
        ({"Lanes": {"Size": 1}}, {"Lanes": {"Size": 2, "Fifo": None}}, ["Lanes.Size"]),
        ({}, {"Lanes": {"Size": 2, "Fifo": None}}, ["Lanes"]),
        ({}, {"Lanes": False}, []),
    ],
    ids=["an empty block is a setting", "nil is none", "nor in a new block", "a default is none"],
)
def test_empty_values_of_unknown_fields(was, now, paths):
    changes = changes_of("node_pools", pack(was | {"ModifyIndex": 1}), pack(now | {"ModifyIndex": 2}))
    assert [change.path for change in changes] == paths
    assert len(change_lines(changes, None)) == len(paths)


@pytest.mark.runs("always")
def test_a_field_that_servers_set_is_ignored_at_any_depth():
    def job(number):
        task = {"Name": "t", "ScalingPolicies": [{"ModifyIndex": number}], "Env": {"ModifyIndex": str(number)}}
        return pack({"TaskGroups": [{"Name": "g", "HasPerAllocVolumes": number > 1, "Tasks": [task]}]})

    [change] = changes_of("jobs", job(1), job(2))
    assert change.path.endswith("Env.ModifyIndex")


def test_a_new_time_is_shown_and_survives_redaction(later, tmp_path):
    time = forge.go_time(UNIX_EPOCH + 1_798_761_600)
    source = later(7, written("node_pools", {"Reviewed": time, "Pin": "12345678"}, 133, Name="crunch"))
    assert "2027-01-01T00:00:00Z" in run("show", source, "node_pools", "crunch", "--json", "--reveal").out
    assert "12345678" not in run("show", source, "node_pools", "crunch", "--json").out
    assert run("redact", source, tmp_path / "shared.snap").status == 0
    state = forge.state_of((tmp_path / "shared.snap").read_bytes())
    assert b"Reviewed" + pack(time) in state
    assert b"12345678" not in state


@pytest.mark.runs("always")
def test_a_release_that_drops_a_field_is_not_called_old(later):
    def drop(job):
        del job[b"ConsulNamespace"]

    with snapkit.open(later(7, damage.edited("jobs", drop))) as snapshot:
        assert allows(snapshot.meta.version_range, "9.0.0")


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("parent", ["dump", "dump/dispatch-1-a"])
def test_a_periodic_run_in_the_log_is_no_dispatch(parent):
    run_ = {"Namespace": "default", "ID": f"{parent}/periodic-2", "ParentID": parent}
    assert merged({}, {}, {15: ("JobRegister", BY_ADMIN | {"Job": run_})}) == [("forced a run of", 15, "admin")]


# -- policies

NEW_RULES = {
    "lock": 'namespace "*" { variables { path "*" { capabilities = ["lock"] } } }',
    "drain-queue": 'namespace "*" { capabilities = ["drain-queue"] }',
    "raft-poke": 'operator { capabilities = ["raft-poke"] }',
    "operate": 'node_pool "*" { policy = "operate" }',
    "inspect": 'node { policy = "inspect" }',
    "lane": 'lane "x" { policy = "write" }',
}
OPEN = 'namespace "*" { policy = "write" }\nnamespace "*" { capabilities = ["alloc-node-exec"] }\n'


@pytest.mark.parametrize("word", NEW_RULES)
def test_an_unknown_permission_is_named_and_hides_no_known_one(later, word):
    after = later(7, written("acl_policies", {"Rules": OPEN + NEW_RULES[word]}, 133))
    assert word in run("diff", of_2_1(6), after).out
    assert word in run("who", after, "--token", "ci-deploy", columns=1000).out
    assert word in run("who", after, "--against", of_2_1(6), columns=1000).out
    assert "ci-deploy" in run("who", after, "--can", "alloc-node-exec").out
    rules = [finding.check for finding in snapkit.triage(of_2_1(6), after).finding_list]
    known = later(7, written("acl_policies", {"Rules": OPEN}, 133))
    assert set(rules) >= {finding.check for finding in snapkit.triage(of_2_1(6), known).finding_list} != set()


@pytest.mark.runs("always")
@pytest.mark.parametrize("word", NEW_RULES)
def test_only_a_new_policy_is_rejected_for_an_unknown_permission(word):
    assert parse_rules(NEW_RULES[word])["Raw"] == NEW_RULES[word]
    with pytest.raises(RulesError):
        parse_rules(NEW_RULES[word], is_new=True)


def test_an_edit_of_an_unknown_inner_block_is_not_called_harmless(later):
    rules = 'namespace "*" { policy = "read"\nsecrets { level = "%s" } }'
    before = later(6, damage.put("acl_policies", {"Rules": (rules % "low").encode()}))
    text = run("diff", before, later(7, written("acl_policies", {"Rules": rules % "high"}, 133))).out
    assert "block 'secrets'" in text
    assert "the same as before" not in text


# -- a served snapshot


def test_a_served_snapshot_can_be_restored_with_its_own_record_types(later):
    source = later(6, with_new_record)
    with snapkit.serve(later(7, with_new_record)) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        client.restore(source)
        assert not any("tick/periodic-" in job["ID"] for job in client.jobs())
    with snapkit.serve(of_2_1(7)) as cluster, pytest.raises(snapkit.SnapshotError, match="panics"):
        snapkit.Client(cluster.address, token=cluster.token).restore(source)


def test_a_served_job_with_derived_and_unknown_fields_is_unchanged(later):
    with snapkit.serve(later(7, damage.stream(upgraded))) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        job = client.get("/v1/job/ledger").value
        assert job["TaskGroups"][0].pop("HasPerAllocVolumes")
        plan = client.put("/v1/job/ledger/plan", {"Job": job, "Diff": True}).value
        assert plan["Diff"]["Type"] == "None"


# -- a filtered copy


@pytest.mark.parametrize("order", [1, -1], ids=["original first", "copy first"])
def test_a_filtered_copy_is_neither_a_purge_nor_a_restore(order):
    files = [of_2_1(5), of_2_1("filtered-job")][::order]
    assert checks_of(*files) == ["compare.altered"]
    assert snapkit.compare(*files).actions.empty
    ran = run("diff", *files)
    assert (ran.status, ran.err) == (1, "")
    assert ran.out.startswith("No changes by users")
    assert "Job default/shop is in" in ran.out


def test_a_launch_explains_no_difference_in_its_job(tmp_path):
    def with_other_priority(records):
        for byte, packed in records:
            record = unpack(packed)
            is_tick = BY_BYTE[byte].table == "jobs" and record[b"ID"] == b"tick"
            yield byte, pack(record | {b"Priority": 99}) if is_tick else packed

    earlier = tmp_path / "earlier.snap"
    earlier.write_bytes(damage.stream(with_other_priority)(of_2_1(6).read_bytes()))
    assert "Job default/tick differs" in run("diff", earlier, of_2_1(7)).out
