"""A small file with millions of values is refused before they are decoded."""

import io
import random

import pytest

import snapkit
from snapkit.archive.format.records import Framer
from snapkit.archive.format.value_limits import ValueCount, count_values
from snapkit.archive.io.object_storage import NamedStream
from snapkit.client.transfer import check_archive
from snapkit.errors import LimitError
from tests.cli import run
from tests.conftest import DATA
from tests.support import forge

pytestmark = pytest.mark.runs("always")

NIL, EMPTY_MAP = b"\xc0", b"\x80"


def packed_list(item, length):
    return b"\xdd" + length.to_bytes(4) + item * length


def jobs(meta, count=1):
    return forge.archive(EMPTY_MAP + (b"\x01\x82\xa2ID\xa3web\xa4Meta" + meta) * count)


def between_samples():
    """An ordinary record lies on each MiB boundary."""
    dense = b"\x01\x81\xa4Meta" + packed_list(EMPTY_MAP, 990_000)
    length = (1 << 20) - len(dense) - 12
    ordinary = b"\x01\x81\xa4Name\xdb" + length.to_bytes(4) + b"x" * length
    return forge.archive(EMPTY_MAP + ordinary + (dense + ordinary) * 4)


def behind_text():
    """Short dense records lie between ordinary ones, whose text has only bytes that can begin a map."""
    dense = b"\x01\x81\xa4Meta" + packed_list(EMPTY_MAP, 500)
    length = 1024 - len(dense) - 10  # so that each MiB ends in the same ordinary byte
    ordinary = b"\x01\x81\xa4Name\xda" + length.to_bytes(2) + EMPTY_MAP * length
    return forge.archive(EMPTY_MAP + (dense + ordinary) * 6000)


FILES = {
    "behind text": behind_text,
    "between samples": between_samples,
    "short records": lambda: jobs(packed_list(EMPTY_MAP, 35), 50_000),
    "one list": lambda: jobs(packed_list(NIL, 2_000_001)),
    "many lists": lambda: jobs(packed_list(packed_list(NIL, 3_000), 1_000)),
    "empty maps": lambda: jobs(packed_list(EMPTY_MAP, 1_000_001)),
    "one key, repeated": lambda: jobs(b"\xdf" + (2_000_001).to_bytes(4) + b"\xa0\xc0" * 2_000_001),
    "many records": lambda: jobs(packed_list(NIL, 50_000), 80),
    "many records with maps": lambda: jobs(packed_list(EMPTY_MAP, 5_000), 300),
}


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize("name", FILES)
def test_too_many_values_are_refused(name):
    data = FILES[name]()
    with pytest.raises(LimitError, match=r"Limits\.values"):
        snapkit.open(data)
    assert "state.limit" in {finding.check for finding in snapkit.verify(data).finding_list}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ["between samples", "short records", "one list"])
def test_inspect_refuses_too_many_values(name, tmp_path):
    (tmp_path / "a.snap").write_bytes(FILES[name]())
    ran = run("show", tmp_path / "a.snap")
    assert ran.status == 2
    assert "Limits.values" in ran.err


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("name", ["one list", "many lists", "empty maps", "many records", "behind text"])
def test_each_count_of_values_has_a_limit(name):
    with pytest.raises(LimitError, match=r"Limits\.values"):
        snapkit.open(FILES[name]())


def test_no_record_is_parsed_after_the_refusal():
    framer = Framer()
    framer.write(EMPTY_MAP + (b"\x01" + EMPTY_MAP) * 3_000_000)
    assert len(framer.index) < 1_100_000
    with pytest.raises(LimitError, match=r"Limits\.values"):
        framer.close()


@pytest.mark.runs("ci")
def test_few_encrypted_variables_are_counted(monkeypatch):
    noise = random.Random(0)
    state = EMPTY_MAP + b"".join(b"\x16\x81\xa4Data\xda\x03\xe8" + noise.randbytes(1000) for _ in range(4000))
    counted = []
    monkeypatch.setattr("snapkit.archive.format.records.count_values", lambda *_: counted.append(1) or ValueCount())
    framer = Framer()
    framer.write(state)
    framer.close()
    assert 10 < len(counted) < 400


def test_a_save_or_restore_has_no_limit_on_values():
    source = NamedStream(io.BytesIO(FILES["one list"]()), "a.snap")
    assert check_archive(source).kind == "archive"


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ["one list", "many records"])
def test_the_limit_can_be_raised(name):
    with snapkit.open(FILES[name](), limits=snapkit.Limits(values=4_000_000)) as snapshot:
        assert snapshot.tables.Count["jobs"] > 0


@pytest.mark.runs("ci")
def test_the_nightly_check_reports_the_file(tmp_path):
    (tmp_path / "night.snap").write_bytes(FILES["one list"]())
    ran = run("fleet", "check", tmp_path)
    assert ran.status == 1
    assert "2,000,000 items" in ran.out


@pytest.mark.runs("ci")
@pytest.mark.parametrize("file", ["every-table/every-table.snap", "v0.12.12/tuesday.snap", "v2.0.5/friday.snap"])
def test_no_record_of_nomad_is_dense(file):
    dense = []

    def judge(_, records):
        dense.extend(count_values(record, snapkit.Limits()).is_dense(len(record)) for record in records)

    snapkit.verify(DATA / file, on_records=judge)
    assert set(dense) == {False}


@pytest.mark.parametrize("command", [["verify"], ["fleet", "check", "--workers", "1"]])
def test_a_lack_of_memory_is_one_error(command, monkeypatch):
    def fail(*_):
        raise MemoryError

    monkeypatch.setattr("snapkit.checks.decoding.Decoding.take", fail)
    ran = run(*command, DATA / "v2.0.5/friday.snap")
    assert ran.status == 2
    assert "Out of memory" in ran.out + ran.err
