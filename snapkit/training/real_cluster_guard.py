"""Keeps a real cluster out of the training, whose screens print commands that write to the cluster in NOMAD_ADDR."""

from __future__ import annotations

import builtins
import os
from collections.abc import Mapping, MutableMapping

from snapkit.client.connection import NO_CLUSTER_ADDRESS

NO_CLUSTER = {"NOMAD_ADDR": NO_CLUSTER_ADDRESS, "NOMAD_TOKEN": ""}
#: The certificates stay: they select no cluster, and a runbook for a real incident needs them.
OF_REAL_CLUSTER = ("NOMAD_REGION", "NOMAD_NAMESPACE", "NOMAD_HTTP_AUTH", "SNAPKIT_TOKEN_AFTER")
_practice_addresses: set[str] = set()  # those that this module has given to the kernel


def leave_real_cluster(environment: MutableMapping[str, str]) -> None:
    for name in OF_REAL_CLUSTER:
        environment.pop(name, None)
    environment.update(NO_CLUSTER)


def redirect_kernel(variables: Mapping[str, str] | None = None) -> None:
    """In a cell, leave a real cluster, and set the variables of a practice cluster. A script keeps its environment."""
    if not hasattr(builtins, "get_ipython"):  # IPython defines it there only while it runs a cell.
        return
    if os.environ.get("NOMAD_ADDR") not in _practice_addresses:
        leave_real_cluster(os.environ)
    os.environ.update(variables or {})
    _practice_addresses.add(os.environ["NOMAD_ADDR"])
