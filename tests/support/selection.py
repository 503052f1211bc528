"""A pytest plugin that decides which tests `make test` runs, and which only a release needs.

It adds the marker `core` to the notebooks, to the tests in `CORE`, and to all that are marked `essential`, unless they
are marked `slow` or need Nomad or a browser. Without a path, `-k` or `-m`, pytest runs these.
"""

import math
from collections import Counter
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
#: The notebooks, and the tests of fetch, verify, unpack, open, compare and restore.
CORE = [
    ROOT / path
    for path in (
        "notebooks",
        "tests/archive",
        "tests/checks",
        "tests/client",
        "tests/diff",
        "tests/golden",
        "tests/snapshot",
        "tests/cli/test_diff.py",
        "tests/cli/test_restore.py",
        "tests/cli/test_verify.py",
        "tests/restore/planning/test_same_cluster.py",
        "tests/restore/test_checks.py",
        "tests/restore/test_journal.py",
        "tests/restore/test_procedure.py",
        "tests/restore/test_prompts.py",
        "tests/restore/test_restore.py",
        "tests/runbooks/test_contract.py",
    )
]
#: The files in `CORE` that test queries, advice and rare kinds of changes. Only their essential tests count.
DETAILS = [
    ROOT / "tests" / folder / f"test_{name}.py"
    for folder, names in {
        "checks": ("downgrades", "job_settings", "rejected_jobs"),
        "client": ("operator_snapshot",),
        "diff": ("empty_values", "real_edits", "repeats", "schedules", "zero_values"),
        "snapshot": (
            *("actors", "computed_fields", "condition_notes", "conditions", "driver_settings", "edit", "flat_tables"),
            *("questions", "search"),
        ),
    }.items()
    for name in names
]


def pytest_configure(config):
    has_path = config.args_source is config.ArgsSource.ARGS
    if not (has_path or config.option.markexpr or config.option.keyword):
        config.option.markexpr = "core"


def pytest_ignore_collect(collection_path, config):
    """Don't import the modules that have no test of the core. That would take longer than the tests."""
    if config.option.markexpr != "core" or _is_in_core(collection_path) or collection_path in _leading_to_core():
        return None
    return True


@cache
def _is_in_core(path):
    return any(map(path.is_relative_to, CORE)) and path not in DETAILS


@cache
def _leading_to_core():
    """Return the other modules with essential tests, and the directories above these and above `CORE`."""
    modules = [path for path in ROOT.glob("tests/**/test_*.py") if b"mark.essential" in path.read_bytes()]
    return {each for path in (*CORE, *modules) for each in (path, *path.parents)}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    numbers = Counter()
    for item in items:
        function = item.nodeid.partition("[")[0]
        numbers[function] += 1
        essential = item.get_closest_marker("essential")
        if essential and numbers[function] > essential.kwargs.get("cases", math.inf):
            item.add_marker(pytest.mark.slow)
        repeats = item.get_closest_marker("repeats")
        if repeats and numbers[function] > repeats.kwargs["after"]:
            item.add_marker(pytest.mark.exhaustive)
        is_left_out = any(map(item.get_closest_marker, ("slow", "exhaustive", "nomad", "browser")))
        if (essential or _is_in_core(item.path)) and not is_left_out:
            item.add_marker(pytest.mark.core)


def pytest_terminal_summary(terminalreporter, config):
    if config.option.markexpr == "core":
        terminalreporter.write_line("These were the notebooks and the tests of the core. 'make test-all' runs all.")
