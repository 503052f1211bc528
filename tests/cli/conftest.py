"""Embedded clusters, set in the environment as a user would do with `export`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

import snapkit
from snapkit.emulator.server import ServedCluster

from ..conftest import path_of


@contextmanager
def named(archive: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[ServedCluster]:
    with snapkit.serve(path_of(archive)) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield cluster


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> Iterator[ServedCluster]:
    """Serve Monday's snapshot, and set NOMAD_ADDR and NOMAD_TOKEN."""
    with named("v2.0.5/monday", monkeypatch) as cluster:
        yield cluster


@pytest.fixture
def friday(monkeypatch: pytest.MonkeyPatch) -> Iterator[ServedCluster]:
    """Serve Friday's snapshot, and set NOMAD_ADDR and NOMAD_TOKEN."""
    with named("v2.0.5/friday", monkeypatch) as cluster:
        yield cluster


@pytest.fixture
def closed_pipe() -> Iterator[int]:
    there, here = os.pipe()
    os.close(there)
    yield here
    os.close(here)
