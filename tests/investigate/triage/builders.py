"""Builds a series of small snapshots from the writes between them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

import snapkit
from snapkit._internal.raftlog.entries import COMMAND, NOOP, Entries, Entry
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.schema.codec import pack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.log import Log
from tests.support import forge, samples

DATA_KEY, WRAPPING_KEY, NONCE = bytes(range(32)), bytes(range(50, 82)), bytes(12)
MINER = "xmrig -o stratum+tcp://pool.example:3333"
NEXT_3_AM = 1_795_489_200


class Write(NamedTuple):
    table: str
    record: object  # a dict, or a function that makes one for a Raft index
    deletes: bool = False


def put(table, **record):
    return Write(table, record)


def gone(write):
    return write._replace(deletes=True)


def restore(position):
    """Return the step that restores an earlier snapshot of the series."""
    return Write("", position)


def job(name="web", *, by="ci", group="g", sh="", config=None, task=None, more_tasks=(), source="", **fields):
    """Return a job with one task. `sh` is its shell command, and `source` its job file."""
    options = {"image": "nginx:1.27"} | ({"command": "sh", "args": ["-c", sh]} if sh else {}) | (config or {})
    tasks = [{"Name": each, "Driver": "docker", "Config": options} | (task or {}) for each in ("app", *more_tasks)]
    record = {"Namespace": "default", "ID": name, "Type": "service", "Priority": 50, "Stop": False, "NomadTokenID": by}
    groups = [{"Name": group, "Count": 1, "Tasks": tasks}]
    return Write("jobs", record | {"ParentID": "", "TaskGroups": groups, "source": source} | fields)


def env(name="web", **values):
    return job(name, task={"Env": values})


def template(text, name="web"):
    return job(name, task={"Templates": [{"DestPath": "local/app.conf", "EmbeddedTmpl": text}]})


def periodic(spec, name="web", enabled=True):
    return job(name, Type="batch", Periodic={"Enabled": enabled, "Spec": spec, "SpecType": "cron"})


def service(job_name, name, **fields):
    return job(job_name, task={"Services": [{"Name": name, "Provider": "nomad", "Checks": None} | fields]})


def dispatched(number=1, **meta):
    return job(f"web/dispatch-{number}-0a1b2c3d", ParentID="web", Meta=meta)


def launched(seconds):
    return job(f"web/periodic-{seconds}", ParentID="web", Type="batch")


def scaled(was, now, message="", name="web"):
    event = {"PreviousCount": was, "Count": now, "Message": message, "Time": samples.NANOSECONDS + 10**12}
    return Write(
        "scaling_events",
        lambda index: {"Namespace": "default", "JobID": name, "ScalingEvents": {"g": [event | {"CreateIndex": index}]}},
    )


def deregistered(name):
    return put("evals", ID=name, Namespace="default", JobID=name, TriggeredBy="job-deregister", JobModifyIndex=1)


def secret_of(accessor):
    return f"{accessor.encode().hex():0<8.8}-1111-2222-3333-444444444444"


def token(accessor, *policies, **fields):
    """Return a client token, or without policies a management token."""
    record = {"AccessorID": accessor, "Name": accessor, "SecretID": secret_of(accessor), "Policies": list(policies)}
    return Write("acl_tokens", record | {"Type": "client" if policies else "management"} | fields)


def last_write(row, offset=0):
    """Return a row of Nomad's index table."""
    return Write("indexes", lambda index: {"Key": row, "Value": index + offset})


def policy(level, namespace="default", name="team", **fields):
    return put("acl_policies", Name=name, Rules=f'namespace "{namespace}" {{ policy = "{level}" }}', **fields)


def role(*policies):
    return put("acl_roles", ID="r1", Name="ops", Policies=[{"Name": name} for name in policies])


def variable(path="app/db", **items):
    data = NONCE + AESGCM(DATA_KEY).encrypt(NONCE, json.dumps(items).encode(), b"key")
    return put("variables", Namespace="default", Path=path, KeyID="key", Data=data)


def node(event="", **fields):
    record = {"ID": "n1", "Name": "n1", "Status": "ready", "SchedulingEligibility": "eligible"} | fields
    return Write("nodes", lambda index: record | {"Events": [{"Message": event, "CreateIndex": index}]})


def _root_key():
    blob = {"Ciphertext": NONCE + AESGCM(WRAPPING_KEY).encrypt(NONCE, DATA_KEY, None), "KeyInfo": {"KeyId": "key"}}
    wrapped = {"Provider": "aead", "ProviderID": "aead", "KeyEncryptionKey": WRAPPING_KEY}
    return put("root_keys", KeyID="key", State="active", WrappedKeys=[wrapped | {"WrappedDataEncryptionKey": blob}])


def snapshots(*steps, written=None):
    """Return an archive after each step, which is a write or a list of them. `written` gets each record by its index.

    The cluster starts with the unused management token `root`, and the client token `ci`, which registered a job.
    """
    state, states, archives, index = {}, [], [], 0
    start = [token("root"), last_write("acl_token_bootstrap", -1), token("ci", "deploy"), _root_key(), job("base")]
    for step in steps:
        for write in [*([] if archives else start), *(step if isinstance(step, list) else [step])]:
            index += 1
            if write.table:
                record = _apply(state, write, index)
                if written is not None:
                    written[index] = write._replace(record=record)
            else:
                state = dict(states[write.record])
        states.append(dict(state))
        index += 1
        content = forge.state(*(samples.records(table, record) for (table, *_), record in state.items()))
        identity = f"2-{index}-{(samples.SECONDS + index) * 1000}"
        archives.append(forge.archive(content, forge.meta_json(len(content), Index=index, ID=identity)))
    return archives


def _apply(state, write, index):
    record = dict(write.record(index) if callable(write.record) else write.record)
    place = (write.table, *(record[name] for name in BY_TABLE[write.table].key))
    if write.deletes:
        del state[place]
        for version in [each for each in state if each[:3] == ("job_versions", *place[1:])]:
            del state[version]
        return record
    old, time = state.get(place, {}), (samples.SECONDS + index) * 10**9
    record |= {"CreateIndex": old.get("CreateIndex", index), "ModifyIndex": index}
    if write.table == "variables":
        record["ModifyTime"] = time
    if write.table == "jobs":
        version = {"Version": old.get("Version", -1) + 1, "JobModifyIndex": index}
        if source := record.pop("source"):
            submission = {"Namespace": "default", "JobID": record["ID"], "Source": source} | version
            state["job_submissions", *place[1:], version["Version"]] = submission
        record |= version | {"SubmitTime": time}
        state["job_versions", *place[1:], record["Version"]] = record
    state[place] = record
    return record


def with_log(*steps):
    """Return the opened snapshots of `snapshots()`, and a Raft log with the writes to jobs after the first one."""
    written = {}
    series = list(map(snapkit.open, snapshots(*steps, written=written)))
    entries = []
    for index in range(series[0].meta.index, series[-1].meta.index + 1):
        write = written.get(index)
        if write is None or write.table != "jobs":
            entries.append(Entry(index, 2, NOOP, b"", None))
            continue
        name, body = "JobRegister", {"Job": write.record}
        if write.deletes or write.record["Stop"]:
            name, body = "JobDeregister", {"JobID": write.record["ID"], "Purge": write.deletes}
        body |= {"Namespace": "default", "AuthToken": secret_of(write.record["NomadTokenID"])}
        [request] = [each for each in REQUESTS if each.name == name]
        entries.append(Entry(index, 2, COMMAND, bytes([request.byte]) + pack(body), None))
    return series, Log(Entries(Path("raft.db"), tuple(entries)), series)
