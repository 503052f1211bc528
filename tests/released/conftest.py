"""Serves the state of a cluster as it was when a release stored a plan or a journal."""

from contextlib import ExitStack
from dataclasses import replace

import pytest

import snapkit


class Served:
    """A served state, whose server has the ID that a stored plan or journal is valid for."""

    def __init__(self, cluster, confirm):
        self.client = snapkit.Client(cluster.address, token=cluster.token)
        self.parameters = {"address": cluster.address, "confirm": confirm, "timeout": 0}
        self.options = ("--confirm", confirm, "--timeout", "0")
        self.uploads = 0

    def ineligible(self):
        return [node["Name"] for node in self.client.nodes() if node["SchedulingEligibility"] == "ineligible"]

    def tokens(self):
        return {token["AccessorID"] for token in self.client.get("/v1/acl/tokens").value}


@pytest.fixture
def serve(monkeypatch):
    upload = snapkit.Client.restore

    def start(state, plan=None):
        with snapkit.open(state) as snapshot:
            confirm = snapshot.meta.cluster_id[:8]
        cluster = stack.enter_context(snapkit.serve(state, version="2.0.5"))
        if plan is not None:
            cluster.server = replace(cluster.server, id=plan["live"]["server_ids"][0])
        served = Served(cluster, confirm)

        def counted_upload(*args, **options):
            served.uploads += 1
            return upload(*args, **options)

        monkeypatch.setattr(snapkit.Client, "restore", counted_upload)
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        return served

    with ExitStack() as stack:
        yield start
