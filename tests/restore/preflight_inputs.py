"""Builds the inputs of a preflight check, by default with a client whose requests fail."""

from datetime import UTC, datetime
from types import SimpleNamespace
from unittest import mock

from snapkit.client.cluster_errors import ClusterError
from snapkit.restore.options import Options
from snapkit.restore.planning.preflight_inputs import PreflightInputs

NOW = datetime(2030, 1, 1, tzinfo=UTC)


def failing(error):
    """Return a client whose requests all fail."""
    methods = ("get", "put", "delete", "leader", "nodes", "snapshot", "self_token", "regions", "find", "at")
    return mock.Mock(address="http://cluster", region="", **{f"{name}.side_effect": error for name in methods})


def inputs_of(client=None, **fields):
    return PreflightInputs(
        client or failing(ClusterError("No.")), SimpleNamespace(name="backup"), Options(), NOW, **fields
    )
