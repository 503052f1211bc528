"""The mark of a copy does not disturb Nomad."""

import pytest
import requests

import snapkit
from snapkit.archive.copy_marks import LACKS_RECORDS, MARK
from snapkit.investigate.redact.redactor import redact_snapshot
from snapkit.snapshot.salvage import write_salvaged
from tests.support.agents import servers


@pytest.mark.runs("ci", cases=1)
def test_a_real_server_restores_a_marked_copy_and_saves_no_mark(each_release, tmp_path):
    with servers(tmp_path, 1, acls=False) as (server,):
        snapshot_url, namespace_url = f"{server.address}/v1/operator/snapshot", f"{server.address}/v1/namespace/shop"
        requests.put(namespace_url, json={"Name": "shop"}, timeout=30).raise_for_status()
        original = requests.get(snapshot_url, timeout=60).content
        redact_snapshot(original, tmp_path / "redacted.snap")
        with snapkit.open(original) as snapshot:
            write_salvaged(snapshot, tmp_path / "salvaged.snap")
        for kind in ("salvaged", "redacted"):
            copy = (tmp_path / f"{kind}.snap").read_bytes()
            requests.delete(namespace_url, timeout=30).raise_for_status()
            requests.put(snapshot_url, data=copy, timeout=60).raise_for_status()
            assert requests.get(namespace_url, timeout=30).json()["Name"] == "shop"
            with snapkit.open(copy) as sent, snapkit.open(requests.get(snapshot_url, timeout=60).content) as saved:
                assert (sent.archive.meta[MARK], MARK in saved.archive.meta) == (kind, False)
                assert (LACKS_RECORDS in sent.archive.meta) == (kind == "salvaged")
                assert LACKS_RECORDS not in saved.archive.meta
