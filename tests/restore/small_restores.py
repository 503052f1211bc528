"""Restores that end with their upload, between states of one policy each. They take a fraction of the usual time."""

from dataclasses import replace
from functools import lru_cache

import pytest

import snapkit
from snapkit.restore import procedure
from snapkit.restore.journal import Journal
from tests.restore.restoring import CONFIRM, Runs, client_of, failing
from tests.support import forge, samples


def small_state(policy, index, cluster=CONFIRM, **tables):
    written = {"CreateIndex": index, "ModifyIndex": index}
    tables = {
        "acl_policies": [{"Name": policy, "Rules": ""} | written],
        "indexes": [{"Key": "acl_policy", "Value": index}],
        "cluster_metadata": [{"ClusterID": cluster}],
    } | tables
    state = forge.LITTLE + b"".join(samples.records(table, *records) for table, records in tables.items())
    return forge.archive(state, forge.meta_json(len(state), ID=f"2-{index}-1795471701682", Index=index))


BACKUP = small_state("backup", 10)
OTHER = small_state("other", 15)
LIVE = small_state("live", 20)


def upload_only(session, confirm=None):
    """Stand in for `carry_out()`."""
    if procedure.replace_state(session, confirm) == "nothing":
        return session.run.outcome()
    return session.run.end("rolled back" if session.is_rollback else "restored", "")


@lru_cache(maxsize=1)
def _plan(cluster):
    return snapkit.plan_restore(client_of(cluster), BACKUP)


class SmallRuns(Runs):
    """Restores `BACKUP` into a cluster with the state `LIVE`."""

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.client = client_of(cluster)
        self.journal = folder / "j.jsonl"
        self.safety = folder / "j-before.snap"
        self.backup = folder / "backup.snap"
        self.backup.write_bytes(BACKUP)
        self.plan = _plan(cluster)

    def apply(self, src=None, **options):
        return super().apply(src or self.backup, **options)

    def roll_back(self, **options):
        return self.resume(**{"rollback": True, "confirm": CONFIRM} | options)

    def interrupt(self, *, is_applied, **options):
        """Leave the journal of a process that ended during its upload."""
        with pytest.raises(KeyboardInterrupt):
            self.apply(client=failing(self, KeyboardInterrupt(), is_applied), **options)

    def planned_for(self, **live):
        return replace(self.plan, live=self.plan.live | live)

    def record(self, step, event, **details):
        with Journal(self.journal, new=False) as journal:
            journal.write(step, event, **details)

    def write(self, policy="late"):
        self.client.put(f"/v1/acl/policy/{policy}", {"Name": policy, "Rules": 'node { policy = "read" }'})

    @property
    def policies(self):
        """The names of those in the cluster, which tell its state."""
        return {policy["Name"] for policy in self.client.get("/v1/acl/policies").value}
