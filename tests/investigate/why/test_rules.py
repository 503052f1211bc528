"""What rules a difference in or out, on hand-made clusters with one job: faults of containers, Vault and tokens."""

from __future__ import annotations

import pytest

import snapkit
from tests.cli import run
from tests.conftest import ROOT
from tests.investigate.why.cluster import (
    EXIT,
    MOUNTS,
    NO_IMAGE,
    NO_MOUNT,
    OUT_OF_MEMORY,
    REFUSED,
    UNREACHABLE,
    VAULT,
    Cluster,
    at,
    blocked,
    driver_failure,
)

TOKEN = "0f0f0f0f-1111-2222-3333-444444444444"


def version(number):
    return f"registered job default/web: version {number}"


@pytest.mark.parametrize(
    ("change", "failure", "role"),
    [
        ({"image": "r/web:2"}, NO_IMAGE, "cause"),
        ({"image": "r/web:2"}, EXIT, "likely cause"),
        ({"image": "r/web:2"}, REFUSED, "trigger"),
        ({"image": "r/web:2"}, UNREACHABLE, "trigger"),
        ({"image": "r/web:2"}, VAULT, "trigger"),
        ({"image": "other/web:1"}, REFUSED, "cause"),
        ({"Env": {"MODE": "x"}}, NO_IMAGE, "trigger"),
        ({"Vault": {"Role": "x"}}, VAULT, "cause"),
        ({"Resources": {"MemoryMB": 16}}, OUT_OF_MEMORY, "cause"),
        ({"Resources": {"MemoryMB": 512}}, OUT_OF_MEMORY, "trigger"),
    ],
)
def test_the_step_that_fails_decides_the_role_of_a_release(change, failure, role):
    cluster = Cluster()
    cluster.release(**change)
    cluster.run(failure)
    assert cluster.rows() == [(role, version(1))]


@pytest.mark.parametrize(
    ("attributes", "failure", "role"),
    [({}, NO_MOUNT, "likely cause"), (MOUNTS, NO_MOUNT, "trigger"), ({}, REFUSED, "trigger"), ({}, EXIT, "trigger")],
)
def test_the_step_that_fails_decides_the_role_of_a_replacement(attributes, failure, role):
    cluster = Cluster()
    cluster.replace_node(attributes)
    cluster.run(failure)
    assert cluster.rows() == [(role, "removed node old")]


@pytest.mark.parametrize(("failure", "evidence"), [(EXIT, "logs"), (REFUSED, "task events")])
def test_only_a_task_that_started_has_logs_to_read_again(failure, evidence):
    cluster = Cluster()
    cluster.run(failure)
    cluster.save()
    cluster.allocs = []
    cluster.versions[-1]["Status"] = "dead"
    cluster.tables["job_summaries"] = [{"Namespace": "default", "JobID": "web", "Summary": {"web": {"Failed": 1}}}]
    assert f"read the new {evidence}" in cluster.why().advice


def test_a_harmful_replacement_is_found_behind_a_later_one_and_a_release():
    cluster = Cluster()
    for _ in range(2):
        cluster.replace_node({})
        cluster.release(f"r/web:{cluster.index}")
        cluster.run(NO_MOUNT)
        cluster.save()
    assert cluster.rows()[0] == ("likely cause", "removed node old")


@pytest.mark.parametrize(("meta", "role"), [({"host": "c"}, "trigger"), ({}, "likely cause")])
def test_metadata_that_differs_on_every_node_matters_only_if_it_is_missing(meta, role):
    cluster = Cluster(meta={"host": "a"}, Env={"HOST": "${meta.host}"})
    cluster.replace_node(MOUNTS, {"host": "b"})
    cluster.run()
    cluster.save()
    cluster.replace_node(MOUNTS, meta)
    cluster.run(EXIT)
    assert [change.role for change in cluster.why().changes] == [role]


def test_a_replacement_after_which_it_worked_is_no_row():
    cluster = Cluster()
    cluster.replace_node({"kernel.version": "7"})
    cluster.run()
    cluster.save()
    cluster.run(EXIT)
    assert cluster.rows() == []


@pytest.mark.parametrize(("change", "expected"), [({"image": "r/web:2"}, []), ({"User": "nobody"}, [version(1)])])
def test_a_passed_deployment_clears_only_a_routine_release(change, expected):
    cluster = Cluster()
    cluster.release(**change)
    cluster.run()
    cluster.run(EXIT)
    assert [summary for _, summary in cluster.rows()] == expected


def test_a_lower_memory_limit_stays_a_suspect_while_the_job_works():
    cluster = Cluster()
    cluster.release(Resources={"MemoryMB": 64})
    cluster.run()
    cluster.save()
    cluster.release("r/web:2")
    cluster.run()
    cluster.run(OUT_OF_MEMORY)
    assert cluster.rows() == [("likely cause", version(1))]


@pytest.mark.parametrize(("force_pull", "expected"), [(False, ["likely cause", "trigger"]), (True, ["trigger"])])
def test_wrong_credentials_are_dormant_while_the_node_has_the_image(force_pull, expected):
    config = {"image": "r/web:1", "force_pull": force_pull}
    cluster = Cluster(Config=config | {"auth": [{"password": "right"}]})
    cluster.release(Config=config | {"auth": [{"password": "wrong"}]})
    cluster.run()
    cluster.save()
    cluster.replace_node(MOUNTS)
    cluster.run(REFUSED)
    assert [change.role for change in cluster.why().changes] == expected


def test_a_release_is_innocent_if_the_old_version_fails_too():
    cluster = Cluster()
    for image in ("r/web:2", "r/web:1"):
        cluster.release(image)
        cluster.run(EXIT)
        cluster.save()
    assert cluster.rows() == [("trigger", version(1))]


def test_an_attempted_repair_is_no_row():
    cluster = Cluster()
    cluster.release("r/web:2")
    cluster.run(EXIT)
    cluster.save()
    cluster.release(Env={"DEBUG": "1"})
    cluster.run(EXIT)
    assert cluster.rows() == [("likely cause", version(1))]


def test_unusual_fields_come_first():
    cluster = Cluster()
    cluster.release("r/web:2", User="nobody")
    cluster.run(EXIT)
    assert cluster.why().changes[0].summary.startswith(f"{version(1)}, User ")


def test_the_token_of_a_task_loses_a_policy():
    cluster = Cluster(Env={"NOMAD_TOKEN": TOKEN})
    role = {"ID": "r1", "Name": "readers", "Policies": [{"Name": "a"}, {"Name": "b"}], "CreateIndex": 1}
    token = {"AccessorID": "t1", "SecretID": TOKEN, "Roles": [{"ID": "r1"}], "CreateIndex": 1}
    cluster.tables = {"acl_tokens": [token], "acl_roles": [role]}
    cluster.save()
    cluster.tables["acl_roles"] = [role | {"Policies": [{"Name": "a"}], "ModifyIndex": cluster.write()["ModifyIndex"]}]
    cluster.run(EXIT)
    explanation = cluster.why()
    assert [(change.role, change.place) for change in explanation.changes] == [("likely cause", "acl_roles/r1")]
    assert TOKEN not in explanation.to_text()


def test_a_ban_after_a_stop_is_a_further_obstacle():
    cluster = Cluster()
    cluster.stop()
    namespace = {"Name": "default", "CreateIndex": 1, "Capabilities": {"DisabledTaskDrivers": ["docker"]}}
    cluster.tables["namespaces"] = [namespace | {"ModifyIndex": cluster.write()["ModifyIndex"]}]
    explanation = cluster.why()
    assert [(change.role, change.place) for change in explanation.changes] == [
        ("cause", "jobs/default/web"),
        ("further obstacle", "namespaces/default"),
    ]
    assert explanation.command.startswith("nomad job history ")  # Nomad would refuse the revert


def test_a_namespace_refuses_the_driver_of_a_stopped_job():
    cluster = Cluster()
    namespace = {"Name": "default", "CreateIndex": 1, "Capabilities": {"DisabledTaskDrivers": ["docker"]}}
    cluster.tables["namespaces"] = [namespace | {"ModifyIndex": cluster.write()["ModifyIndex"]}]
    cluster.release()
    cluster.versions[-1]["Stop"], cluster.allocs = True, []
    assert [change.place for change in cluster.why().changes] == ["namespaces/default", "jobs/default/web"]


def test_the_scheduler_outranks_the_checks_that_are_repeated():
    unknown = {"LTarget": "${meta.rack}", "Operand": "future_operator", "RTarget": "a"}
    cluster = Cluster(meta={"rack": "a"}, constraints=[unknown])
    cluster.nodes[0] |= {"Meta": {"rack": "b"}, "ModifyIndex": cluster.write()["ModifyIndex"]}
    blocked(cluster, "${meta.rack} future_operator a")
    assert cluster.rows() == [("likely cause", "changed node old: Meta.rack changed")]


@pytest.mark.parametrize(
    ("group", "is_suspect"),
    [
        ({}, False),
        ({"Constraints": [{"LTarget": "${meta.rack_row}", "Operand": "is_not_set"}]}, False),
        ({"Constraints": [{"LTarget": "${meta.rack}", "Operand": "is_set"}]}, True),
        ({"Constraints": [{"LTarget": "c", "Operand": "!=", "RTarget": "${meta.rack}"}]}, True),
        ({"Networks": [{"DynamicPorts": [{"Label": "p", "HostNetwork": "${meta.rack}"}]}]}, True),
    ],
    ids=["unused", "other key", "attribute", "value", "host network"],
)
def test_node_metadata_is_a_suspect_only_if_the_job_refers_to_it(group, is_suspect):
    cluster = Cluster(meta={"rack": "a"}, group=group)
    cluster.nodes[0] |= {"Meta": {"rack": "b"}, "ModifyIndex": cluster.write()["ModifyIndex"]}
    blocked(cluster, "computed class ineligible")  # which names no constraint
    summaries = [summary for _, summary in cluster.rows()]
    assert summaries == (["changed node old: Meta.rack changed"] if is_suspect else [])


def test_a_credential_in_a_constraint_stays_masked():
    constraint = {"LTarget": "${meta.join_token}", "Operand": "=", "RTarget": "Tok-zq01aa"}
    cluster = Cluster(meta={"join_token": "Tok-zq01aa"}, constraints=[constraint])
    cluster.replace_node(MOUNTS, {"join_token": "Tok-zq02bb"})
    blocked(cluster, "${meta.join_token} = Tok-zq01aa")
    assert cluster.rows() == [("cause", "removed node old")]
    assert "zq0" not in cluster.why().to_text()


def test_a_canary_needs_the_port_of_the_old_version():
    cluster = Cluster()
    cluster.release(group={"Networks": [{"ReservedPorts": [{"Label": "p", "Value": 80}]}], "Update": {"Canary": 1}})
    cluster.run()
    cluster.save()
    old = cluster.allocs
    cluster.release("r/web:2")
    blocked(cluster, "network: reserved port collision p=80")
    cluster.allocs = old
    assert cluster.rows()[0] == ("cause", version(2))


def test_an_unhealthy_driver_is_no_setting_to_restore():
    cluster = Cluster()
    cluster.nodes[0]["Drivers"] = {"docker": {"Detected": True, "Healthy": True}}
    cluster.save()
    cluster.run()
    cluster.save()
    cluster.nodes[0] |= {"Drivers": {"docker": {"Detected": True}}, "ModifyIndex": cluster.write()["ModifyIndex"]}
    cluster.run(driver_failure("Cannot connect to the Docker daemon"))
    answer = cluster.why()
    assert "lacks a healthy docker driver" in answer.cause.link
    assert answer.command == "nomad node status -verbose old"


def test_a_task_that_crashed_before_its_node_was_disconnected_needs_no_other_node():
    explanation = snapkit.why("data/etl-refunds", ROOT / "tests/analysis/health/tuesday-noon.snap")
    assert explanation.notes[-1].startswith("nomad alloc logs")


@pytest.mark.parametrize("events", [[], [{"Type": "Received"}], [{"Type": "Received"}, {"Type": "Alloc Unhealthy"}]])
def test_a_task_that_never_started_is_not_explained_by_its_environment(events):
    cluster = Cluster()
    for mode in ("a", "b"):
        cluster.release(f"r/web:{mode}", Env={"MODE": mode})
        cluster.hang(events)
        cluster.save()
    explanation = cluster.why()
    assert {change.role for change in explanation.changes} == {"trigger"}
    assert explanation.command.startswith("nomad alloc status ")


def test_a_task_that_never_started_is_explained_by_a_new_volume():
    cluster = Cluster()
    cluster.release(group={"Volumes": {"data": {"Type": "csi", "Source": "data"}}})
    cluster.hang([{"Type": "Received"}, {"Type": "Alloc Unhealthy"}])
    assert cluster.rows() == [("likely cause", version(1))]


@pytest.mark.parametrize(("user", "role"), [("nobody", "trigger"), ("${MODE}", "likely cause")])
@pytest.mark.parametrize("failure", [NO_MOUNT, [{"Type": "Setup Failure", "SetupError": "claim: timed out"}]])
def test_a_failed_start_depends_only_on_variables_that_are_interpolated(failure, user, role):
    cluster = Cluster(Env={"MODE": "a"}, User=user)
    cluster.release(Env={"MODE": "b"})
    cluster.run(failure)
    assert cluster.rows() == [(role, version(1))]


def test_a_job_that_was_purged_is_compared_with_its_earlier_self():
    cluster = Cluster(meta={"rack": "a"})
    cluster.purge()
    cluster.release(group={"Constraints": [{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "b"}]})
    blocked(cluster, "${meta.rack} = b")
    assert cluster.rows() == [("cause", version(0))]


def test_an_automatic_revert_is_neither_blamed_nor_said_to_have_passed():
    cluster = Cluster()
    cluster.release(User="nobody")
    cluster.run()
    cluster.save()
    cluster.copy_version(0)
    cluster.run(EXIT)
    explanation = cluster.why()
    assert [change for change in explanation.changes if change.verb == "rolled back"] == []
    assert "already rolled" not in explanation.advice
    assert "revert" not in explanation.command


def test_a_failed_release_has_not_passed_because_its_automatic_revert_is_stable():
    cluster = Cluster()
    cluster.release("r/web:2")
    cluster.copy_version(0)
    cluster.run(EXIT)
    assert not any("passed the deployment" in note for note in cluster.why().notes)


def other_job(cluster, name, task, **fields):
    indexes = cluster.write()
    job = {"Namespace": "default", "ID": name, "Type": "service", "JobModifyIndex": cluster.index} | indexes
    return job | {"SubmitTime": at(cluster.index), "TaskGroups": [{"Name": "g", "Count": 1, "Tasks": [task]}]} | fields


@pytest.mark.parametrize(("tag", "places"), [("primary", {"jobs/default/db"}), ("replica", set())])
def test_a_service_needs_the_tag_that_is_read(tag, places):
    cluster = Cluster(Templates=[{"EmbeddedTmpl": '{{ range nomadService "primary.db" }}{{ end }}'}])
    cluster.others = [other_job(cluster, "db", {"Name": "db", "Services": [{"Name": "db", "Tags": [tag]}]})]
    cluster.save()
    cluster.others = []
    cluster.run(EXIT)
    assert {change.place for change in cluster.why().changes} == places


@pytest.mark.parametrize(("priority", "expected"), [(60, ["jobs/default/web"]), (59, [])])
def test_a_job_preempts_only_with_a_margin_of_ten(priority, expected):
    cluster = Cluster()
    cluster.nodes[0]["NodeResources"] = {"Memory": {"MemoryMB": 300}}
    cluster.versions[0]["Priority"] = priority
    memory = {"Tasks": {"app": {"Memory": {"MemoryMB": 200}}}}
    holder = cluster.allocs[0] | {"ID": "other", "JobID": "db", "Job": {"Priority": 50}, "AllocatedResources": memory}
    cluster.archives.clear()
    cluster.save()
    cluster.release()
    cluster.versions[1]["Priority"] = 10
    blocked(cluster, "memory")
    cluster.allocs = [holder]
    assert [change.place for change in cluster.why().changes if "priority" in change.link] == expected


def test_a_volume_that_was_deleted_while_the_job_was_stopped_is_the_cause():
    cluster = Cluster(group={"Volumes": {"data": {"Type": "host", "Source": "data"}}})
    cluster.nodes[0]["HostVolumes"] = {"data": {"ID": "v1", "Name": "data"}}
    volume = {"ID": "v1", "Name": "data", "Namespace": "default", "NodeID": "old", "CreateIndex": 1}
    cluster.tables["host_volumes"] = [volume]
    cluster.archives.clear()
    cluster.save()
    cluster.stop()
    cluster.save()
    cluster.tables["host_volumes"], cluster.nodes[0]["HostVolumes"] = [], {}
    cluster.release()
    blocked(cluster, "missing compatible host volumes")
    explanation = cluster.why()
    assert [(change.role, change.verb) for change in explanation.changes] == [("cause", "deleted")]
    assert explanation.first_failed == explanation.moments[-1]


@pytest.mark.parametrize(("runs_on_own_node", "is_blamed"), [(True, False), (False, True)])
def test_a_csi_plugin_matters_only_where_the_job_runs(runs_on_own_node, is_blamed):
    cluster = Cluster(group={"Volumes": {"data": {"Type": "csi", "Source": "data"}}})
    cluster.tables["csi_volumes"] = [{"Namespace": "default", "ID": "data", "PluginID": "disk", "CreateIndex": 1}]
    cluster.nodes[0]["CSINodePlugins"] = {"disk": {"Healthy": True}}
    cluster.add_node("far", {})
    plugin = other_job(cluster, "plugin", {"Name": "app", "CSIPluginConfig": {"ID": "disk"}}, Type="system")
    cluster.others = [plugin]
    running = cluster.allocs[0] | {"JobID": "plugin", "TaskGroup": "g", "Job": plugin}
    near, far = running | {"ID": "near"}, running | {"ID": "far", "NodeID": "far"}
    cluster.allocs += [near, far]
    cluster.save()
    cluster.nodes[1] |= {"Status": "down", "ModifyIndex": cluster.write()["ModifyIndex"]}
    blocked(cluster, "CSI volume data is unschedulable")
    cluster.allocs = [far | {"ClientStatus": "lost"}] + [near] * runs_on_own_node
    links = [change.link for change in cluster.why().changes if change.place == "nodes/far"]
    assert any("plugin" in link for link in links) is is_blamed


def test_a_healthy_canary_that_awaits_its_promotion_works():
    file = ROOT / "data/v2.0.5/friday.snap"
    explanation = snapkit.why("web", file)
    assert (explanation.works, explanation.needs_attention, explanation.first_failed) == (True, False, None)
    assert explanation.last_worked == explanation.moments[-1]
    assert explanation.command.startswith("nomad deployment promote -namespace=shop ")
    assert run("why", "web", file).status == 0


def test_any_version_that_left_no_record_may_have_made_the_change():
    cluster = Cluster(Env={"POOL": "1"})
    cluster.release(Env={"POOL": "0"})
    cluster.release("r/web:2")
    cluster.release("r/web:3")
    del cluster.versions[1:3]
    cluster.run(EXIT)
    answer = cluster.why()
    assert answer.cause.reason == "one of versions 1 to 3 changed Env.POOL"
    assert "everything since version 0" in answer.advice


def test_a_long_difference_is_kept():
    name = "A_VERY_LONG_NAME_" * 4
    cluster = Cluster(Env={name: "1"})
    cluster.release(Env={name: "2"})
    cluster.run(EXIT)
    assert name in cluster.why().cause.difference


def _reads(name):
    return {"Templates": [{"EmbeddedTmpl": f'{{{{ range nomadService "{name}" }}}}{{{{ end }}}}'}]}


@pytest.mark.parametrize(
    "providers",
    [
        [("a", "db", ""), ("b", "db", ""), ("c", "db", ""), ("last", "db", "")],
        [("a", "db", "b"), ("b", "b", "c"), ("c", "c", "last"), ("last", "last", "")],
    ],
    ids=["side by side", "in a chain"],
)
def test_a_provider_beyond_the_limits_of_the_search_is_named(providers):
    cluster = Cluster(**_reads("db"))
    for name, provided, needed in providers:
        task = {"Name": "app", "Services": [{"Name": provided}]} | (_reads(needed) if needed else {})
        cluster.others.append(other_job(cluster, name, task))
    cluster.run(EXIT)
    failed = cluster.allocs[0] | {"TaskGroup": "g"}
    for job in cluster.others:
        cluster.allocs.append(failed | {"ID": job["ID"], "JobID": job["ID"], "Name": f"{job['ID']}.g[0]", "Job": job})
    assert "were not examined: default/last." in " ".join(cluster.why().caveats)
