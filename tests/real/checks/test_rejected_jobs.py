"""Real servers reject the jobs that the known rules name."""

import pytest

import snapkit
from snapkit.checks.backup.retired_job_settings import REJECTED, retired_settings
from snapkit.restore.objects.job_validation import validate_jobs
from snapkit.snapshot.release import parse
from tests.checks.job_examples import (
    INVALID,
    VALID,
)
from tests.support import samples
from tests.support.agents import installed, servers


@pytest.mark.parametrize("release", ["1.7.7", "1.9.7", "1.11.3"])
def test_a_real_server_rejects_the_same_jobs(release, tmp_path):
    jobs = VALID | {name: body for name, (body, _, _) in INVALID.items()}
    with servers(tmp_path, 1, acls=False, nomad=installed(release)) as (server,):
        client = snapkit.Client(server.address)
        for name, body in jobs.items():
            error = client.put("/v1/validate/job", {"Job": body | {"ID": name}}).value["Error"]
            effects = [setting.effect for _, setting in retired_settings(body, parse(release))]
            assert effects == [REJECTED] * bool(error), (name, error)

        # A rehearsal sends jobs as a server has stored them, and its server lacks the cluster's configuration.
        stored = {name: body for name, body in VALID.items() if name != "hosts"}  # a gateway needs Consul
        for name, body in stored.items():
            client.put("/v1/jobs", {"Job": body | {"ID": name, "Stop": True}})
        with client.snapshot() as snapshot:
            assert validate_jobs(client, snapshot, release) == ([], len(stored))
        configured = client.get("/v1/job/literal").value | {"Priority": 150, "Region": "eu"}
        configured["TaskGroups"][0]["Tasks"][0]["Vault"] = {
            "Policies": ["db"],
            "Cluster": "default",
            "ChangeMode": "noop",
        }
        with snapkit.open(samples.archive({"jobs": [configured]})) as snapshot:
            assert validate_jobs(client, snapshot, release) == ([], 1)
