"""A hand-made cluster with one job, whose history a test writes step by step."""

from __future__ import annotations

import snapkit
from tests.support import forge, samples

SECOND = 10**9
START = 1_800_000_000 * SECOND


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

    def __init__(self, *, meta=None, constraints=None, group=None, **task):
        self.index, self.archives = 1, []
        self.nodes, self.versions, self.allocs, self.tables = [], [], [], {}
        self.task = {"Name": "app", "Driver": "docker", "Config": {"image": "r/web:1"}, "Resources": {"MemoryMB": 256}}
        self.others = []  # further jobs
        update = {"MaxParallel": 1, "MinHealthyTime": 10 * SECOND}
        self.group = {"Name": "web", "Count": 1, "Update": update, "Constraints": constraints}
        self.add_node("old", MOUNTS, meta)
        self.release(group=group, **task)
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

    def copy_version(self, number, **fields):
        """Write a version as Nomad derives it from another one: with its flag Stable, and its SubmitTime."""
        self.write()
        indexes = {"Version": len(self.versions), "ModifyIndex": self.index, "JobModifyIndex": self.index}
        self.versions.append(self.versions[number] | indexes | fields)

    def stop(self):
        self.copy_version(-1, Stop=True, SubmitTime=at(self.index + 1))
        for alloc in self.allocs:
            alloc["DesiredStatus"] = "stop"
        self.allocs = [alloc for alloc in self.allocs if alloc["ClientStatus"] == "failed"]

    def scale(self, count):
        self.group["Count"] = count
        [group] = self.versions[-1]["TaskGroups"]
        self.copy_version(-1, TaskGroups=[group | {"Count": count}], SubmitTime=at(self.index + 1))
        event = {"Count": count, "PreviousCount": group["Count"], "Time": at(self.index), "CreateIndex": self.index + 1}
        self.tables["scaling_events"] = [{"Namespace": "default", "JobID": "web", "ScalingEvents": {"web": [event]}}]
        self.write()
        if not count:
            self.allocs = [alloc for alloc in self.allocs if alloc["ClientStatus"] == "failed"]

    def purge(self):
        self.write()
        self.versions, self.allocs = [], []

    def hang(self, events):
        """Replace the allocation with one that stays pending."""
        self.run([{"Type": "Received"}])
        [alloc] = self.allocs
        is_unhealthy = {"Type": "Alloc Unhealthy"} in events
        task = {"State": "pending", "Events": [event | {"Time": at(self.index)} for event in events]}
        alloc |= {"ClientStatus": "pending", "TaskStates": {"app": task}}
        alloc["DeploymentStatus"] = {"Healthy": False} if is_unhealthy else None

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
        tables = {"nodes": self.nodes, "allocs": self.allocs}
        tables |= {"jobs": self.versions[-1:] + self.others, "job_versions": self.versions + self.others}
        state = forge.state(*(samples.records(name, *values) for name, values in (tables | self.tables).items()))
        self.archives.append(forge.archive(state, forge.meta_json(len(state), Index=self.index)))

    def why(self, **options):
        self.save()
        return snapkit.why("web", *self.archives, **options)

    def rows(self):
        """Return the role of each change, and its summary up to the changed fields."""
        return [(change.role, change.summary.partition(",")[0]) for change in self.why().changes]


def blocked(cluster, reason):
    """Remove the allocation, and record that the scheduler filtered the node."""
    metric = {"web": {"ConstraintFiltered": {reason: 1}}}
    evaluation = {"ID": "e1", "Namespace": "default", "JobID": "web", "Status": "blocked", "FailedTGAllocs": metric}
    cluster.allocs, cluster.tables["evals"] = [], [evaluation | cluster.write()]
