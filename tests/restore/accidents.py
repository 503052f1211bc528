"""Nightly backups of two real Nomad 2.0.5 clusters. Everything works in each `1.snap`.

| in `ACCIDENTS` | 2.snap | 3.snap |
| --- | --- | --- |
| job shop/api | purged | |
| variable shop/shared/db | rotated | deleted |
| job shop/web, which reads shared/db through the policy shop-web | runs | deleted, with the policy and the namespace |
| namespace blog | intact | deleted, and created again empty |
| variables pay/nomad/jobs/till, pay/nomad/jobs/mail and pay/tls, policy pay-read | wrong values | the same |
| role devs | created again with a new ID | the same |
| role audit | intact | deleted |
| job ops/zero | scaled from 2 to 0 | purged |

`STAGING` is a later backup of another cluster, which also has a job pay/bank.

| in `RELEASES` | 2.snap | 3.snap |
| --- | --- | --- |
| job store/basket | the canary of version 1 has failed | purged |
| job store/catalog | the canary of version 1 awaits promotion | purged |
| job store/exporter | a service | purged, and registered as a system job, which crashes |
| job store/payout | a batch job that runs | finished, and garbage-collected |
| job store/gateway | runs | runs |
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import snapkit
from tests.support import forge, samples

ACCIDENTS = Path(__file__).parent / "snapshots" / "accidents"
STAGING = ACCIDENTS.with_name("accidents-staging.snap")
RELEASES = ACCIDENTS.with_name("releases")


@contextmanager
def live(file: Path) -> Iterator[snapkit.Client]:
    """Serve a snapshot as the cluster at NOMAD_ADDR."""
    with (
        snapkit.serve(file) as cluster,
        mock.patch.dict(os.environ, NOMAD_ADDR=cluster.address, NOMAD_TOKEN=cluster.token),
    ):
        yield snapkit.Client(cluster.address, token=cluster.token)


def night(
    folder: Path,
    number: int,
    jobs: dict[str, int],
    server: str = "a",
    cluster: str = "1",
    hours: int = 24,
    **fields: int,
) -> Path:
    """Write a backup with some jobs, each with its priority. Backups are `hours` apart. `fields` go into meta.json."""
    records = [{"Namespace": "shop", "ID": name, "Type": "service", "Priority": jobs[name]} for name in jobs]
    state = forge.state(
        samples.records("jobs", *records), samples.records("cluster_metadata", {"ClusterID": cluster * 8})
    )
    configuration = {"Servers": [{"Suffrage": 0, "ID": server, "Address": "127.0.0.1:4647"}]}
    snapshot_id = f"2-{100 + number}-{1_800_000_000_000 + number * hours * 3_600_000}"
    meta = forge.meta_json(len(state), ID=snapshot_id, Index=100 + number, Configuration=configuration, **fields)
    path = folder / f"{number}.snap"
    path.write_bytes(forge.archive(state, meta))
    return path
