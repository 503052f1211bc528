"""A download has no limit on its records, and its other limits come with advice that a user can follow."""

import pytest

import snapkit
from snapkit.archive.format.records import Framer
from snapkit.archive.model import DEFAULT_LIMITS
from snapkit.errors import LimitError, RecordError
from tests.cli import failed, run
from tests.client.raw import http, listening
from tests.conftest import path_of
from tests.support import samples

pytestmark = pytest.mark.runs("always")

SAMPLE = path_of("v2.0.5/monday").read_bytes()


@pytest.fixture
def lower(tmp_path, monkeypatch):
    """Yield a function that lowers one of the default limits. Functions have them as default arguments."""
    monkeypatch.chdir(tmp_path)
    before = {}

    def lower(name, value):
        before[name] = getattr(DEFAULT_LIMITS, name)
        object.__setattr__(DEFAULT_LIMITS, name, value)

    yield lower
    for name, value in before.items():
        object.__setattr__(DEFAULT_LIMITS, name, value)


def test_a_backup_with_many_records_is_saved(lower, tmp_path, monkeypatch):
    lower("records", 3)
    with listening(*[http(SAMPLE)] * 4) as server:
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        assert [run(command, f"{command}.snap").status for command in ("save", "fetch")] == [0, 0]
        snapkit.fetch("python.snap")
        snapkit.Client.from_env().snapshot().close()
    assert [path.read_bytes() == SAMPLE for path in tmp_path.iterdir()] == [True] * 3
    with pytest.raises(LimitError):
        snapkit.open("save.snap")


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("limit", ["members", "name", "document", "total", "record", "ratio"])
def test_another_limit_names_the_command_of_nomad(limit, lower, tmp_path, monkeypatch):
    content = samples.archive({"jobs": [{"ID": "x" * (65 << 20)}]}) if limit == "ratio" else SAMPLE
    lower(limit, 2)
    with listening(http(content)) as server:
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        error = failed(run("save", "a.snap"))
    assert ("`nomad operator snapshot save FILE`" in error, "Limits" in error) == (True, False)
    assert not list(tmp_path.iterdir())


def test_the_check_keeps_no_index_and_still_counts_the_records():
    framer = Framer(only_checks=True)
    for part in (b"\x80", *[b"\3\x80" * 100] * 10, b"\3\x81"):
        framer.write(part)
    assert len(framer.index) <= 2
    with pytest.raises(RecordError, match="record 1,001 "):
        framer.close()
