"""Measure the first page of Nomad's web UI on a served snapshot, against a real server with the same state.

NOMAD_BIN=/usr/local/bin/nomad python -m bench.web_ui --allocations 100000
"""

from __future__ import annotations

import argparse
import random
import statistics
import tempfile
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import snapkit
from snapkit import archive
from snapkit._internal.schema.codec import pack, unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.client.isolated_server import IsolatedServer

SOURCE = Path(__file__).parent.parent / "data" / "v2.0.5" / "friday.snap"
PER_JOB = 100  # allocations
NAME, ID = b"job-00000", b"aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
#: The requests of the UI's first page.
REQUESTS = (
    "/v1/regions", "/v1/agent/members", "/v1/agent/self", "/v1/namespaces", "/v1/node/pools",
    "/v1/jobs/statuses?filter=&namespace=%2A&per_page=25", "/v1/jobs/statuses?filter=&namespace=%2A&per_page=25",
)  # fmt: skip


def write_crowded(target: Path, allocations: int) -> None:
    """Write a snapshot with this number of allocations, 100 for each job."""
    jobs, allocs = BY_TABLE["jobs"].byte, BY_TABLE["allocs"].byte
    with snapkit.open(SOURCE) as snap:
        records = [(byte, bytes(packed)) for byte, packed in snap.raw()]
        job = next(value for byte, packed in records if byte == jobs if (value := unpack(packed))[b"ID"] == b"train")
        group = job[b"TaskGroups"][0]
        job |= {b"ID": NAME, b"Name": NAME, b"Stop": False, b"Status": b"running"}
        alloc = next(unpack(packed) for byte, packed in records if byte == allocs)
        alloc |= {b"ID": ID, b"JobID": NAME, b"Job": job, b"Namespace": job[b"Namespace"], b"TaskGroup": group[b"Name"]}
        alloc |= {b"ClientStatus": b"running", b"DesiredStatus": b"run", b"DeploymentID": b""}
        summary = {b"JobID": NAME, b"Namespace": job[b"Namespace"], b"Summary": {group[b"Name"]: {b"Running": PER_JOB}}}
        templates = {jobs: pack(job), BY_TABLE["job_versions"].byte: pack(job), allocs: pack(alloc)}
        templates[BY_TABLE["job_summaries"].byte] = pack(summary)
        names = [b"job-%05d" % number for number in range(allocations // PER_JOB)]

        def state() -> Iterator[bytes]:
            ids = random.Random(0)
            yield bytes(snap.header)
            for place, (byte, packed) in enumerate(records):
                yield bytes([byte]) + packed
                if byte not in templates or records[place + 1][0] == byte:
                    continue
                for name in names:
                    mine = templates[byte].replace(NAME, name)
                    for _ in range(PER_JOB if byte == allocs else 1):
                        own = str(uuid.UUID(int=ids.getrandbits(128))).encode() if byte == allocs else ID
                        yield bytes([byte]) + mine.replace(ID, own)

        with target.open("wb") as file:
            archive.write_to(file, snap.archive.meta, state(), sum(map(len, state())))


def first_page(client: Any) -> float:
    """Return the seconds for the requests of the first page, as the median of five rounds."""
    rounds = []
    for _ in range(5):
        began = time.perf_counter()
        for path in REQUESTS:
            client.get_bytes(path)
        rounds.append(time.perf_counter() - began)
    return statistics.median(rounds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--allocations", type=int, default=100_000)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "crowded.snap"
        write_crowded(path, options.allocations)
        with snapkit.serve(path) as cluster:
            cluster.prepare()
            ours = first_page(snapkit.Client(cluster.address, token=cluster.token))
        with IsolatedServer() as server:
            server.wait_for_leader()
            server.client.restore(path)
            theirs = first_page(server.client)
    print(f"{options.allocations:,} allocations: {ours:.3f} s, a real server {theirs:.3f} s, ratio {ours / theirs:.1f}")


if __name__ == "__main__":
    main()
