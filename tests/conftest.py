"""Shared fixtures: the real archives, Nomad's recorded answers about them, and ways to open them."""

from __future__ import annotations

import gc
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import hypothesis
import pytest

import snapkit
from snapkit.errors import SnapshotError
from tests.client.raw import Raw, listening
from tests.support import agents

# pytest shows the values of a failed assertion only in test modules, and in these.
pytest.register_assert_rewrite(
    "tests.client.snapshot_endpoint",
    "tests.investigate.fleet.bucket_contract",
    "tests.investigate.fleet.prefix_contract",
    "tests.jupyter.recover_rows",
    "tests.restore.nomad_api",
    "tests.restore.whole_restores",
    "tests.support.html_tables",
    "tests.support.html_tags",
    "tests.support.odd_input",
)

ROOT = Path(__file__).resolve().parent.parent
DATA = ROOT / "data"
ORACLES = ROOT / "tests" / "oracles"

#: Every real archive, as `<cluster>/<day>`. `who-did-it` and `outage` have no recorded answers.
#: `larger` and `edits` have other kinds of answers.
ARCHIVES = sorted(
    str(path.relative_to(DATA).with_suffix(""))
    for path in DATA.glob("*/*.snap")
    if path.parent.name not in ("who-did-it", "outage", "larger", "edits")
)
#: Every copy that a server kept under its data directory.
RAFT_DIRECTORIES = sorted(str(path.parent.relative_to(DATA)) for path in DATA.rglob("raft-snapshots/*/meta.json"))

# Hypothesis tries the same examples on every machine, without a time limit: a test that fails here fails everywhere.
# Because they never change, a few of them protect as well as many.
hypothesis.settings.register_profile(
    "snapkit",
    max_examples=40,
    deadline=None,
    derandomize=True,
    database=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow, hypothesis.HealthCheck.function_scoped_fixture],
)
hypothesis.settings.load_profile("snapkit")


@pytest.fixture(scope="module", autouse=True)
def _frozen_heap() -> None:
    """Keep the garbage collector from visiting the collected tests, and what earlier modules left, again and again."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    """Give all browser tests to one worker, so that JupyterLab and the browser start only once."""
    from xdist.scheduler import LoadFileScheduling

    class Scheduling(LoadFileScheduling):
        def _split_scope(self, nodeid: str) -> str:
            return "browser" if nodeid.startswith("tests/browser/") else super()._split_scope(nodeid)

    return Scheduling(config, log) if config.getoption("dist") == "loadfile" else None


def path_of(archive: str) -> Path:
    """Return the file of one of `ARCHIVES`."""
    return DATA / f"{archive}.snap"


@cache
def oracle(archive: str, kind: str) -> Any:
    """Return Nomad's recorded answer about an archive (`inspect`, `state` or `api`), or None if there is none."""
    path = ORACLES / f"{archive}.{kind}.json"
    return json.loads(path.read_text(encoding="utf-8")) if path.exists() else None


def with_oracle(kind: str) -> list[str]:
    """Return the archives for which Nomad's answer is recorded."""
    return [archive for archive in ARCHIVES if (ORACLES / f"{archive}.{kind}.json").exists()]


def error_of(kind: type[SnapshotError], do: Callable[[], object]) -> Any:
    """Return the error that `do` raises. It must have exactly this type, and a single line with message and advice."""
    with pytest.raises(kind) as caught:
        do()
    error = caught.value
    assert type(error) is kind
    assert error.message
    assert error.advice
    assert "\n" not in str(error)
    return error


@pytest.fixture(scope="module")
def opened() -> Iterator[Callable[[str], snapkit.Snapshot]]:
    """Open one of `ARCHIVES`. Each test module opens it only once."""
    with ExitStack() as stack:
        yield cache(lambda archive: stack.enter_context(snapkit.open(path_of(archive))))


@pytest.fixture
def open_() -> Iterator[Callable[..., snapkit.Snapshot]]:
    """Call `snapkit.open()`, and close the snapshot when the test ends."""
    with ExitStack() as stack:
        yield lambda *args, **kwargs: stack.enter_context(snapkit.open(*args, **kwargs))


@pytest.fixture
def public_path() -> Iterator[Path]:
    """Return an empty directory that other users can enter. `tmp_path` is private, and the checkout may be."""
    with TemporaryDirectory(dir="/tmp") as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture
def nomad_bin(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let snapkit find the same Nomad binary as the test agents. Skip the test if there is none."""
    monkeypatch.setenv("NOMAD_BIN", agents.binary())


@pytest.fixture(params=agents.RELEASES)
def each_release(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Run a test once with each release that `make nomad` installs."""
    monkeypatch.setenv("NOMAD_BIN", agents.installed(request.param))
    return request.param


@pytest.fixture
def raw() -> Iterator[Callable[..., Raw]]:
    """Call `listening()`, and stop its server when the test ends."""
    with ExitStack() as stack:
        yield lambda *args, **kwargs: stack.enter_context(listening(*args, **kwargs))


@pytest.fixture(autouse=True, scope="module")
def _display_options() -> Iterator[None]:
    """Undo the settings of pandas that notebooks make when a test runs their cells in this process."""
    yield
    if pandas := sys.modules.get("pandas"):
        for name in ("max_colwidth", "max_rows", "min_rows", "max_columns", "width"):
            pandas.reset_option(f"display.{name}")
