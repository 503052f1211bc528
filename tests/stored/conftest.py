"""Provides the files that a release stored, and serves the state that its cluster had at that time."""

import os
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

import snapkit

from .stored_files import FRIDAY, HERE, unpack

#: A release -> the one whose `backups/` its files refer to.
BACKUPS_OF = {"0.1.0-1": "0.1.0-2", "0.5.0": "0.4.0", "0.6.0": "0.4.0"}


@pytest.fixture
def stored(release, tmp_path, monkeypatch):
    """Work in a copy of `RELEASE/stored`, because some commands write. The test has `release` as a parameter."""
    copy = shutil.copytree(HERE / release / "stored", tmp_path / "stored")
    monkeypatch.chdir(copy)
    if release in BACKUPS_OF:
        shutil.copytree(HERE / BACKUPS_OF[release] / "stored/backups", "backups")
    if release == "0.1.0-2":  # The cluster was that of friday.snap.
        shutil.copy(FRIDAY, "restore-before.snap")
        shutil.copy(FRIDAY, "interrupted-before.snap")
    if release == "0.6.0":  # Its store has this copy among the backups.
        shutil.copy("shared.snap", "backups")
    for restores in ("restores.tar.xz", "killed.tar.xz"):
        if Path(restores).exists():
            unpack(restores)
    for name in list(os.environ):
        if name.startswith(("NOMAD_", "SNAPKIT_")):
            monkeypatch.delenv(name)
    return copy


class Served:
    """A served state, whose server has the ID that a stored plan or journal is valid for."""

    def __init__(self, cluster, confirm):
        self.client = snapkit.Client(cluster.address, token=cluster.token)
        self.parameters = {"address": cluster.address, "confirm": confirm, "timeout": 0}
        self.options = ("--confirm", confirm, "--timeout", "0")
        self.uploads = 0

    def ineligible(self):
        return [node["Name"] for node in self.client.nodes() if node["SchedulingEligibility"] == "ineligible"]

    def jobs(self):
        return {job["ID"] for job in self.client.get("/v1/jobs").value}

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
