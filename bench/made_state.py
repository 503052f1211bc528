"""Builds a snapshot from the sample cluster and any number of further records, which are modelled on the sample's."""

from __future__ import annotations

import hashlib
import struct
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import Any, NamedTuple
from uuid import UUID

import msgpack

import snapkit
from bench import ROOT
from snapkit import archive
from snapkit._internal.schema.types import BY_TABLE
from snapkit._internal.time_units import DAY, HOUR, SECOND

SAMPLE = ROOT / "data/v2.0.5/monday.snap"
INDEXES_PER_DAY = 50_000_000
UNIX_EPOCH_IN_GO = 62_135_596_800  # seconds since the year 1
BINARY = "surrogateescape"  # Nomad encodes bytes as text
COUNTERS = ("Queued", "Complete", "Failed", "Running", "Starting", "Lost", "Unknown")

Record = dict[str, Any]


class Moment(NamedTuple):
    """When something happened."""

    raft_index: int
    time: int  # Unix nanoseconds

    @property
    def created(self) -> Record:
        return {"CreateIndex": self.raft_index, "CreateTime": self.time, **self.modified}

    @property
    def modified(self) -> Record:
        return {"ModifyIndex": self.raft_index + 1, "ModifyTime": self.time + 1_000}

    @property
    def indexes(self) -> Record:
        """The fields of a new record that has no times."""
        return {"CreateIndex": self.raft_index, "ModifyIndex": self.raft_index}


def stable_id(*parts: object) -> str:
    """Return a UUID that depends only on `parts`, so that both days have the same IDs."""
    return str(UUID(bytes=hashlib.blake2b(repr(parts).encode(), digest_size=16).digest()))


def go_time(nanoseconds: int) -> bytes:
    seconds, rest = divmod(nanoseconds, SECOND)
    return struct.pack(">BqIh", 1, seconds + UNIX_EPOCH_IN_GO, rest, -1)


class MadeState:
    """The state on day 1 or 2 after the sample. Each day has `size` moments, in the hour before its backup."""

    def __init__(self, day: int, size: int) -> None:
        self.day = day
        self.size = size
        self.tables: dict[str, list[Record]] = defaultdict(list)
        self.streams: dict[str, Iterable[Record]] = {}  # further records, which are too many to keep in memory
        names = {kind.byte: name for name, kind in BY_TABLE.items()}
        with snapkit.open(SAMPLE) as sample:
            self._meta = dict(sample.archive.meta)
            self._header = bytes(sample.header)
            for byte, packed in sample.raw():
                self.tables[names[byte]].append(msgpack.unpackb(packed, unicode_errors=BINARY))
        self._start = int(self._meta["ID"].rpartition("-")[2]) * 1_000_000
        self.home = self.find("nodes", Name="client2")
        self.system_job = self.find("jobs", ID="node-exporter")
        self._reschedule = self.find("jobs", ID="web")["TaskGroups"][0]["ReschedulePolicy"]
        self._running = self.find("allocs", JobID="node-exporter")
        self._failed = self.find("allocs", ClientStatus="failed", DesiredStatus="run")
        self._metric = self.find("evals", JobID="train", Status="complete")["FailedTGAllocs"]["train"]

    def find(self, table: str, **fields: object) -> Record:
        return next(record for record in self.tables[table] if fields.items() <= record.items())

    def add(self, table: str, record: Record) -> Record:
        self.tables[table].append(record)
        return record

    def moment(self, day: int, number: int) -> Moment:
        """Return a moment of a day. Negative numbers are for what precedes the day's events."""
        first = self._start + day * DAY - HOUR
        return Moment(day * INDEXES_PER_DAY + 4 * number, first + (HOUR - 100 * SECOND) * number // self.size)

    def node(self, at: Moment, down_since: Moment | None = None, **fields: object) -> Record:
        registered = self.home["Events"][0] | {"Timestamp": go_time(at.time)}
        node = self.home | at.indexes | {"ID": stable_id("node", at), "SecretID": stable_id("secret", at)}
        node |= {"Name": f"auto-{at.raft_index}", "Events": [registered], "StatusUpdatedAt": at.time // SECOND}
        if down_since:
            missed = {"Message": "Node heartbeat missed", "Timestamp": go_time(down_since.time)}
            node["Events"].append(registered | missed | {"CreateIndex": down_since.raft_index})
            node |= {"Status": "down", "StatusUpdatedAt": down_since.time // SECOND}
            node["ModifyIndex"] = down_since.raft_index
        return self.add("nodes", node | fields)

    def group(self, name: str = "main", count: int = 1, **task_fields: object) -> Record:
        model = self.system_job["TaskGroups"][0]
        task = model["Tasks"][0] | task_fields
        return model | {"Name": name, "Count": count, "ReschedulePolicy": self._reschedule, "Tasks": [task]}

    def job(self, name: str, at: Moment, like: Record | None = None, **fields: object) -> Record:
        """Add a new job: a service with one task, or a copy of `like`."""
        model = like or self.system_job | {"Type": "service", "TaskGroups": [self.group()]}
        job = model | at.indexes | {"ID": name, "Name": name, "SubmitTime": at.time, "JobModifyIndex": at.raft_index}
        job |= fields
        self.add("job_versions", dict(job))
        return self.add("jobs", job)

    def update(self, job: Record, at: Moment, **fields: object) -> None:
        """Give a job a new version."""
        job |= {"Version": job["Version"] + 1, "SubmitTime": at.time}
        job |= {"ModifyIndex": at.raft_index, "JobModifyIndex": at.raft_index} | fields
        self.add("job_versions", dict(job))

    def evaluation(self, job: Record, at: Moment, status: str = "complete", **fields: object) -> Record:
        """Return an evaluation, without adding it."""
        record = {name: job[name] for name in ("Namespace", "Priority", "Type", "JobModifyIndex")} | at.created
        record |= {"ID": stable_id("eval", job["ID"], at, status), "JobID": job["ID"], "Status": status}
        return record | {"TriggeredBy": "job-register"} | fields

    def block(self, job: Record, at: Moment, groups: Iterable[str], **metric_fields: object) -> None:
        """Add the evaluations of task groups that found no node, by default for lack of memory."""
        reason = metric_fields or {"DimensionExhausted": {"memory": 1}, "NodesExhausted": 1}
        failures = dict.fromkeys(groups, self._metric | {"ConstraintFiltered": None, "NodesFiltered": 0} | reason)
        blocked = self.evaluation(job, at, "blocked", FailedTGAllocs=failures, TriggeredBy="queued-allocs")
        self.add("evals", blocked)
        self.add("evals", self.evaluation(job, at, FailedTGAllocs=failures, BlockedEval=blocked["ID"]))

    def alloc(
        self, job: Record, at: Moment, status: str, node: Record | None = None, slot: int = 0, group_number: int = 0
    ) -> Record:
        """Add an allocation of the job's current version, with its evaluation."""
        node = node or self.home
        group = job["TaskGroups"][group_number]
        model = self._failed if status == "failed" else self._running
        state = next(iter(model["TaskStates"].values()))
        events = [event | {"Time": at.time + number} for number, event in enumerate(state["Events"][-4:])]
        state = state | {"StartedAt": go_time(at.time), "Events": events}
        if status != "running":
            state |= {"State": "dead", "FinishedAt": go_time(at.time + 900)}
        evaluation = self.add("evals", self.evaluation(job, at))
        alloc = self._running | at.created | {"ID": stable_id("alloc", job["ID"], at), "EvalID": evaluation["ID"]}
        alloc |= {"Namespace": job["Namespace"], "JobID": job["ID"], "Job": dict(job), "TaskGroup": group["Name"]}
        alloc |= {"Name": f"{job['ID']}.{group['Name']}[{slot}]", "NodeID": node["ID"], "NodeName": node["Name"]}
        alloc |= {"ClientStatus": status, "ClientDescription": model["ClientDescription"]}
        alloc |= {"TaskStates": {task["Name"]: state for task in group["Tasks"]}, "AllocModifyIndex": at.raft_index}
        return self.add("allocs", alloc | {"DeploymentID": "", "DeploymentStatus": None})

    def replace(self, alloc: Record, successor: Record, description: str) -> None:
        alloc |= {"NextAllocation": successor["ID"], "DesiredStatus": "stop", "DesiredDescription": description}
        alloc |= {"ModifyIndex": successor["CreateIndex"], "ModifyTime": successor["CreateTime"]}
        successor["PreviousAllocation"] = alloc["ID"]

    def lose(self, alloc: Record, at: Moment) -> None:
        alloc |= at.modified | {"ClientStatus": "lost", "DesiredStatus": "stop"}
        alloc["DesiredDescription"] = "alloc is lost since its node is down"

    def register_service(self, alloc: Record, name: str) -> None:
        service = self.tables["services"][0] | {field: alloc[field] for field in ("Namespace", "JobID", "NodeID")}
        service |= {"ID": f"_nomad-task-{alloc['ID']}-{name}", "ServiceName": name, "AllocID": alloc["ID"]}
        self.add("services", service | {"CreateIndex": alloc["ModifyIndex"], "ModifyIndex": alloc["ModifyIndex"]})

    def write(self, path: Path) -> None:
        self.tables["job_summaries"] = list(self._summaries())
        last = self.moment(self.day, self.size + 5).raft_index
        for index in self.tables["indexes"]:
            if index["Key"] != "acl_token_bootstrap":
                index["Value"] = last
        milliseconds = (self._start + self.day * DAY) // 1_000_000
        meta = self._meta | {"Index": last, "ID": f"2-{last}-{milliseconds}"}
        archive.write(path, meta, self._chunks(), overwrite=True)

    def _summaries(self) -> Iterator[Record]:
        counts = Counter((a["JobID"], a["TaskGroup"], a["ClientStatus"].title()) for a in self.tables["allocs"])
        for each in self.tables["evals"]:
            if each["Status"] == "blocked":
                counts.update((each["JobID"], group, "Queued") for group in each.get("FailedTGAllocs") or ())
        runs = Counter((job["ParentID"], job["Status"].title()) for job in self.tables["jobs"])
        for job in self.tables["jobs"]:
            names = [group["Name"] for group in job["TaskGroups"]]
            summary = {name: job[name] for name in ("Namespace", "CreateIndex", "ModifyIndex")}
            summary["JobID"] = job["ID"]
            summary["Summary"] = {name: {each: counts[job["ID"], name, each] for each in COUNTERS} for name in names}
            summary["Children"] = {status: runs[job["ID"], status] for status in ("Pending", "Running", "Dead")}
            yield summary

    def _chunks(self) -> Iterator[bytes]:
        pack = msgpack.Packer(use_bin_type=False, unicode_errors=BINARY).pack
        yield self._header
        for table, records in self.tables.items():
            prefix = bytes([BY_TABLE[table].byte])
            remaining = chain(records, self.streams.get(table, ()))
            while batch := list(islice(remaining, 200)):
                yield b"".join(prefix + pack(record) for record in batch)
