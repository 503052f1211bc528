"""A learner's commands reach the cluster of the game day, and not that of their own environment."""

import builtins
import os
from contextlib import closing
from unittest import mock

import pytest

from snapkit import Client, PracticeCluster
from snapkit.training.real_cluster_guard import NO_CLUSTER
from tests.support.agents import RELEASES, installed, until
from tests.support.shells import paste

NAMES = ("NOMAD_TOKEN", "NOMAD_REGION", "NOMAD_NAMESPACE", "NOMAD_HTTP_AUTH", "SNAPKIT_TOKEN_AFTER")
REAL = dict.fromkeys(NAMES, "production") | {"NOMAD_ADDR": "unix:///production"}


@pytest.fixture(autouse=True)
def _real_cluster():
    with mock.patch.dict(os.environ, REAL):
        yield


@pytest.fixture
def in_cell(monkeypatch):
    monkeypatch.setattr(builtins, "get_ipython", lambda: None, raising=False)


def settings(environment=os.environ):
    return {name: environment[name] for name in REAL if name in environment}


def test_the_kernel_gets_the_token_of_the_restored_cluster(in_cell):
    cluster = PracticeCluster(installed(RELEASES[0]), servers=1, clients=1)
    with closing(cluster):
        cluster.start()
        token = cluster.token
        cluster.cause("total-loss")
        cluster.start_new_servers()
        assert os.environ["NOMAD_TOKEN"] != token
        Client.from_env().restore(cluster.backups / "last-night.snap")
        until(lambda: cluster.token == token)
        cluster.restart_clients()
        assert os.environ["NOMAD_TOKEN"] == token


def test_nomad_reaches_the_game_day_from_a_cell_and_after_the_export_line(in_cell):
    os.environ["NOMAD_TLS_SERVER_NAME"] = "server.production.nomad"
    terminal = dict(os.environ)
    cluster = PracticeCluster(servers=1, clients=1, tls=True)
    try:
        export = cluster.start().details[3].text
        assert "logs" in paste(f"{export}\nnomad job status", env=terminal, check=True).stdout
        assert "logs" in paste('"$NOMAD_BIN" job status', env=os.environ, check=True).stdout
    finally:
        cluster.close()
    assert settings() == NO_CLUSTER
