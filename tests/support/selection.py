"""A pytest plugin that selects tests by the marker `runs`, and orders them.

`runs("always")` is for `make test`, and `runs("release")` for `.ci/run --all`. A test without the marker has `"ci"`.
Without a path, `-k` or `-m`, pytest runs the notebooks and the tests that always run.
"""

import math
from argparse import ArgumentTypeError
from collections import Counter
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
#: From the most frequent run to the rarest.
RUNS = ("always", "ci", "release")


def pytest_addoption(parser):
    parser.addoption("--runs", type=_runs, help=f"select by the marker runs: one or more of {','.join(RUNS)}")


def _runs(text):
    names = set(text.split(","))
    if not names.issubset(RUNS):
        raise ArgumentTypeError(f"use one or more of {','.join(RUNS)}")
    return names


def pytest_configure(config):
    has_path = config.args_source is config.ArgsSource.ARGS
    if not config.option.runs:
        config.option.runs = set(RUNS) if has_path or config.option.markexpr or config.option.keyword else {"always"}


def pytest_ignore_collect(collection_path, config):
    """Don't import the modules in which no test is selected. That would take longer than the tests."""
    if config.option.runs == {"always"} and collection_path.resolve().is_relative_to(TESTS):
        return collection_path.resolve() not in _paths_that_always_run() or None
    return None


@cache
def _paths_that_always_run():
    """Return the modules that have such a test, and the directories above them."""
    modules = [path for path in TESTS.rglob("test_*.py") if b'runs("always"' in path.read_bytes()]
    return {each for path in modules for each in (path, *path.parents)}


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session):
    """Let each worker compile a share of the modules first. In a new checkout, each would compile them all."""
    config = session.config
    if hasattr(config, "workerinput") and config.option.runs == {"always"}:
        number, count = int(config.workerinput["workerid"].removeprefix("gw")), config.workerinput["workercount"]
        for path in sorted(filter(Path.is_file, _paths_that_always_run()))[number::count]:
            with suppress(Exception, pytest.skip.Exception):  # The collection reports it.
                import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))


def when(item, case):
    """Return the run of a test. `case` counts the cases of its function, from 1."""
    if item.path.suffix == ".ipynb":
        return "always"
    # The marker of a single case follows that of its function.
    markers = [marker for marker in reversed(item.own_markers) if marker.name == "runs"]
    marker = markers[0] if markers else item.get_closest_marker("runs", pytest.mark.runs("ci").mark)
    if len(marker.args) != 1 or marker.args[0] not in RUNS or marker.kwargs.keys() - {"cases"}:
        raise pytest.UsageError(f"{item.nodeid}: the marker runs takes one of {RUNS}, and optionally cases=NUMBER")
    is_further_case = case > marker.kwargs.get("cases", math.inf)
    return RUNS[min(RUNS.index(marker.args[0]) + is_further_case, len(RUNS) - 1)]


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    cases = Counter()
    selected, others = [], []
    for item in items:
        function = item.nodeid.partition("[")[0]
        cases[function] += 1
        (selected if when(item, cases[function]) in config.option.runs else others).append(item)
    config.hook.pytest_deselected(items=others)
    items[:] = selected
    yield  # pytest applies `-k` and `-m`
    # Notebooks and large files start first, so that no worker is left alone with one at the end.
    sizes = Counter(item.path for item in items)
    items.sort(key=lambda item: (item.path.suffix != ".ipynb", -sizes[item.path], item.path))


def pytest_terminal_summary(terminalreporter, config):
    if config.option.runs == {"always"}:
        terminalreporter.write_line("These were the tests that always run. 'make test-all' runs all.")
