"""Builds the nightly backups of a tiny cluster, whose content tells from which night each is.

Each night has a new version of the job `web`, and a job `night-NN` that no other night has.
"""

from datetime import UTC, datetime, timedelta

from tests.support import forge, samples

START = datetime(2025, 11, 1, tzinfo=UTC)
CLUSTER = "11111111-1111-4111-8111-111111111111"


def job(name, index, time, **fields):
    task = {"Name": "main", "Driver": "docker", "Config": {"image": f"{name}:{index}"}, "Resources": {"CPU": 100}}
    return {
        "Namespace": "default",
        "ID": name,
        "Name": name,
        "Region": "global",
        "Type": "service",
        "Status": "pending",
        "Priority": 50,
        "Version": 0,
        "NodePool": "default",
        "Datacenters": ["*"],
        "TaskGroups": [{"Name": "main", "Count": 1, "Tasks": [task]}],
        "SubmitTime": int(time.timestamp()) * 10**9,
        **dict.fromkeys(["CreateIndex", "ModifyIndex", "JobModifyIndex"], index),
        **fields,
    }


def night(number, *, index=None, taken=None, servers="a", cluster=CLUSTER, **web):
    """Return the backup of a night. Each letter of `servers` is the ID of one. `web` has fields of that job."""
    index = index or 100 * number
    time = START + timedelta(days=number)
    noon = time - timedelta(hours=12)
    jobs = [
        job("web", index - 2, noon, CreateIndex=98, Version=number - 1, **web),
        job(f"night-{number:02}", index - 1, noon),
    ]
    summaries = [{"Namespace": "default", "JobID": each["ID"], "Summary": {"main": {}}} for each in jobs]
    state = forge.state(
        samples.records("indexes", *({"Key": key, "Value": index - 1} for key in ("jobs", "job_version"))),
        samples.records("jobs", *jobs),
        samples.records("job_versions", *jobs),
        samples.records("job_summaries", *summaries),
        samples.records("namespaces", {"Name": "default"}),
        samples.records("node_pools", {"Name": "default"}),
        samples.records("scheduler_config", {"SchedulerAlgorithm": "binpack"}),
        samples.records("cluster_metadata", {"ClusterID": cluster, "CreateTime": int(START.timestamp()) * 10**9}),
    )
    configuration = {"Servers": [{"Suffrage": 0, "ID": server, "Address": "127.0.0.1:4647"} for server in servers]}
    snapshot_id = f"2-{index}-{int((taken or time).timestamp()) * 1000}"
    return forge.archive(state, forge.meta_json(len(state), ID=snapshot_id, Index=index, Configuration=configuration))


def write_night(path, data):
    path.write_bytes(data)
    path.chmod(0o600)
    return path
