"""What rules a difference in or out, on hand-made clusters with one job: faults of containers, Vault and tokens."""

from __future__ import annotations

import pytest

import snapkit
from tests.conftest import ROOT
from tests.support import forge, samples

SECOND = 10**9
START = 1_800_000_000 * SECOND
TOKEN = "0f0f0f0f-1111-2222-3333-444444444444"


def at(index):
    """Return the time of a Raft index. The cluster has one write a minute."""
    return START + index * 60 * SECOND


def driver_failure(message):
    return [{"Type": "Driver Failure", "DriverError": message}]


EXIT = [{"Type": "Started"}, {"Type": "Terminated", "ExitCode": 1}]
OUT_OF_MEMORY = [{"Type": "Started"}, {"Type": "Terminated", "ExitCode": 137, "Details": {"oom_killed": "true"}}]
NO_IMAGE = driver_failure("Failed to pull `r/web`: manifest unknown")
REFUSED = driver_failure("Failed to pull `r/web`: unauthorized")
UNREACHABLE = driver_failure("Failed to pull `r/web`: dial tcp: connection refused")
NO_MOUNT = driver_failure("Failed to create container configuration: volumes are not enabled")
VAULT = [{"Type": "Killing", "DisplayMessage": "Vault: failed to derive token", "Details": {"fails_task": "true"}}]
MOUNTS = {"driver.docker.volumes.enabled": "true"}


class Cluster:
    """Each method is one write. It starts with the job `web`, which has worked on the node `old` in a snapshot."""

    def __init__(self, *, meta=None, constraints=None, **task):
        self.index, self.archives = 1, []
        self.nodes, self.versions, self.allocs, self.tables = [], [], [], {}
        self.task = {"Name": "app", "Driver": "docker", "Config": {"image": "r/web:1"}, "Resources": {"MemoryMB": 256}}
        self.group = {"Name": "web", "Count": 1, "Update": {"MinHealthyTime": 10 * SECOND}, "Constraints": constraints}
        self.add_node("old", MOUNTS, meta)
        self.release(**task)
        self.run()
        self.save()

    def write(self):
        self.index += 1
        return {"CreateIndex": self.index, "ModifyIndex": self.index}

    def add_node(self, name, attributes, meta=None):
        node = {"ID": name, "Name": name, "Status": "ready", "Datacenter": "dc1", "Meta": meta}
        node["SchedulingEligibility"] = "eligible"
        self.nodes.append(node | {"Attributes": {"driver.docker": "1"} | attributes} | self.write())

    def replace_node(self, attributes, meta=None):
        self.nodes, self.allocs = [], []
        self.add_node(f"new{self.index}", attributes, meta)

    def release(self, image=None, group=None, **task):
        self.task |= task | ({"Config": {"image": image}} if image else {})
        self.group |= group or {}
        self.write()
        created = self.versions[0]["CreateIndex"] if self.versions else self.index
        self.versions.append({
            "Namespace": "default", "ID": "web", "Type": "service", "Version": len(self.versions),
            "CreateIndex": created, "ModifyIndex": self.index, "JobModifyIndex": self.index,
            "SubmitTime": at(self.index), "TaskGroups": [self.group | {"Tasks": [dict(self.task)]}],
        })  # fmt: skip

    def run(self, failure=None):
        """Replace the allocation with one that passes its deployment, or that fails with some events."""
        indexes = self.write()
        events = failure or [{"Type": "Started"}]
        events = [event | {"Time": at(self.index) + number * SECOND} for number, event in enumerate(events)]
        if failure is None:
            self.versions[-1]["Stable"] = True
        task = {"State": "dead" if failure else "running", "Failed": bool(failure), "Events": events}
        self.allocs = [indexes | {
            "ID": f"alloc{self.index}", "Namespace": "default", "JobID": "web", "TaskGroup": "web",
            "Name": "web.web[0]", "NodeID": self.nodes[-1]["ID"], "Job": dict(self.versions[-1]),
            "DesiredStatus": "run", "ClientStatus": "failed" if failure else "running", "TaskStates": {"app": task},
        }]  # fmt: skip

    def save(self):
        self.write()
        for alloc in self.allocs:
            alloc["ModifyTime"] = at(self.index)  # which dates the snapshot
        tables = {"nodes": self.nodes, "jobs": self.versions[-1:], "job_versions": self.versions, "allocs": self.allocs}
        state = forge.state(*(samples.records(name, *values) for name, values in (tables | self.tables).items()))
        self.archives.append(forge.archive(state, forge.meta_json(len(state), Index=self.index)))

    def why(self, **options):
        self.save()
        return snapkit.why("web", *self.archives, **options)

    def rows(self):
        """Return the role of each change, and its summary up to the changed fields."""
        return [(change.role, change.summary.partition(",")[0]) for change in self.why().changes]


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


def test_a_namespace_refuses_the_driver_of_a_stopped_job():
    cluster = Cluster()
    namespace = {"Name": "default", "CreateIndex": 1, "Capabilities": {"DisabledTaskDrivers": ["docker"]}}
    cluster.tables["namespaces"] = [namespace | {"ModifyIndex": cluster.write()["ModifyIndex"]}]
    cluster.release()
    cluster.versions[-1]["Stop"], cluster.allocs = True, []
    assert [change.place for change in cluster.why().changes] == ["namespaces/default", "jobs/default/web"]


def blocked(cluster, reason):
    """Remove the allocation, and record that the scheduler filtered the node."""
    metric = {"web": {"ConstraintFiltered": {reason: 1}}}
    evaluation = {"ID": "e1", "Namespace": "default", "JobID": "web", "Status": "blocked", "FailedTGAllocs": metric}
    cluster.allocs, cluster.tables["evals"] = [], [evaluation | cluster.write()]


def test_the_scheduler_outranks_the_checks_that_are_repeated():
    unknown = {"LTarget": "${meta.rack}", "Operand": "future_operator", "RTarget": "a"}
    cluster = Cluster(meta={"rack": "a"}, constraints=[unknown])
    cluster.nodes[0] |= {"Meta": {"rack": "b"}, "ModifyIndex": cluster.write()["ModifyIndex"]}
    blocked(cluster, "${meta.rack} future_operator a")
    assert cluster.rows() == [("likely cause", "changed node old: Meta.rack changed")]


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
    *_, step, command = cluster.why().notes
    assert "task driver on old" in step
    assert command == "nomad node status -verbose old"


def test_a_task_that_crashed_before_its_node_was_disconnected_needs_no_other_node():
    explanation = snapkit.why("data/etl-refunds", ROOT / "tests/analysis/health/tuesday-noon.snap")
    assert explanation.notes[-1].startswith("nomad alloc logs")
