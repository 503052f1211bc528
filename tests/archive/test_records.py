"""Finding where each record of state.bin starts and ends."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from snapkit.archive import DEFAULT_LIMITS, Limits
from snapkit.archive.format.records import Framer
from snapkit.errors import LimitError, RecordError, SnapshotError
from tests.support import forge
from tests.support.msgpack_trees import TREES

pytestmark = pytest.mark.runs("always")


def frame(data: bytes, step: int = 1 << 20, limits: Limits = DEFAULT_LIMITS) -> Framer:
    framer = Framer(limits)
    for i in range(0, len(data), step):
        framer.write(data[i : i + step])
    framer.close()
    return framer


@pytest.mark.runs("ci")
@given(st.lists(st.tuples(st.integers(0, 255), TREES), max_size=8), st.integers(1, 50))
def test_records_are_found_for_any_chunk_size(records: list[tuple[int, Any]], step: int) -> None:
    packed = [(byte, forge.pack(value)) for byte, value in records]
    data = forge.state(*(forge.record(byte, value) for byte, value in packed))
    framer = frame(data, step)
    assert bytes(framer.index.types) == bytes(byte for byte, _ in packed)
    assert [data[framer.index.value(i)] for i in range(len(packed))] == [value for _, value in packed]
    assert framer.index.end == len(data)
    assert sum(t.count for t in framer.tallies.values()) == len(packed)
    assert sum(t.bytes for t in framer.tallies.values()) == (len(data) if packed else 0)
    for byte in set(framer.index.types):
        assert list(framer.index.of_type(byte)) == [i for i, (b, _) in enumerate(packed) if b == byte]


@pytest.mark.runs("ci")
def test_the_header_s_byte_belongs_to_the_first_record() -> None:
    framer = frame(forge.state(forge.record(2, {"Key": "a"}), forge.record(2, {"Key": "b"}), forge.record(69, None)))
    assert [(b, t.count, t.bytes) for b, t in framer.tallies.items()] == [(2, 2, 17), (69, 1, 2)]
    assert list(framer.index.starts) == [1, 9, 17]


@pytest.mark.parametrize("header", [b"\x80", b"\x81\xa1a\x01", b"\xde\x00\x00", b"\xdf\x00\x00\x00\x00"])
def test_the_header_can_be_any_map(header: bytes) -> None:
    framer = frame(header + forge.record(0, {}), 1)
    assert framer.tallies[0].bytes == len(header) + 2


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("first", [b"\x00", b"\x90", b"\xc0", b"\xa1", b"\x1f", b"\xff"])
def test_a_state_that_does_not_start_with_a_map_is_refused(first: bytes) -> None:
    with pytest.raises(RecordError) as caught:
        frame(first + b"abc")
    assert "not a map" in caught.value.message
    assert caught.value.place == "state.bin header, byte 0"


@pytest.mark.parametrize("data", [b"", b"\x81", b"\x81\xa1a"])
def test_a_state_that_ends_in_its_header_is_an_error(data: bytes) -> None:
    with pytest.raises(RecordError) as caught:
        frame(data)
    assert "ends inside" in caught.value.message
    assert caught.value.place == "state.bin header, byte 0"


def test_a_state_that_ends_inside_a_record_is_an_error_that_names_it() -> None:
    data = forge.state(forge.record(2, {"Key": "a", "Value": 1}), forge.record(0, {"ID": "abc"}))
    second = len(forge.state(forge.record(2, {"Key": "a", "Value": 1})))
    for end in range(second + 1, len(data)):
        with pytest.raises(RecordError) as caught:
            frame(data[:end])
        assert caught.value.place == f"state.bin record 2 (Node), byte {second}"
        assert caught.value.advice


def test_invalid_msgpack_is_an_error_that_names_the_record() -> None:
    with pytest.raises(RecordError, match=r"not msgpack at byte \d+") as caught:
        frame(forge.state(forge.record(2, {}), forge.record(69, b"\xc1")))
    assert caught.value.place == "state.bin record 2 (Unknown(69)), byte 3"


@pytest.mark.parametrize("opener", [b"\x91", b"\x81\x01", b"\xdd\x00\x00\x00\x01"])
def test_a_record_nested_100_000_deep_is_refused(opener: bytes) -> None:
    with pytest.raises(RecordError, match="nested too deeply"):
        frame(forge.state(forge.record(0, opener * 100_000 + b"\xc0")))


@pytest.mark.parametrize("claim", [b"\xdb", b"\xdd", b"\xdf", b"\xc6"])
def test_a_record_that_claims_4_gb_is_refused_as_truncated(claim: bytes) -> None:
    with pytest.raises(SnapshotError) as caught:
        frame(forge.state(forge.record(0, claim + b"\xff\xff\xff\xff" + b"\1" * 100)))
    assert caught.value.place == "state.bin record 1 (Node), byte 1"


@pytest.mark.runs("always", cases=3)
@pytest.mark.parametrize("step", [1, 700, 1 << 20])
@pytest.mark.parametrize(
    "value",
    [{"ID": "x" * 5_000}, {"ID": ["x"] * 3_000}, {"ID": [{}] * 5_000}, {str(i): i for i in range(1000)}],
    ids=["a long string", "many strings", "many maps", "many fields"],
)
def test_a_record_above_the_size_limit_is_refused(value: Any, step: int) -> None:
    data = forge.state(forge.record(2, {}), forge.record(0, value))
    frame(data, step)
    with pytest.raises(LimitError, match=r"longer than 2,000 bytes") as caught:
        frame(data, step, Limits(record=2_000))
    assert caught.value.place == "state.bin record 2 (Node), byte 3"
    assert caught.value.advice


@pytest.mark.runs("ci")
@pytest.mark.parametrize("step", [1, 700, 1 << 20])
def test_records_below_the_size_limit_are_accepted(step: int) -> None:
    data = forge.state(*(forge.record(0, {"ID": "x" * 1_900}) for _ in range(20)))
    assert frame(data, step, Limits(record=2_000)).tallies[0].count == 20


@pytest.mark.runs("ci")
@given(st.binary(max_size=200), st.integers(1, 20))
@example(b"\x80" + b"\0" * 100, 3)
def test_random_bytes_give_the_same_records_or_error_for_any_chunk_size(data: bytes, step: int) -> None:
    def outcome(step: int) -> Any:
        try:
            return frame(b"\x80" + data, step).tallies
        except SnapshotError as error:
            return error.place

    assert outcome(step) == outcome(1000) != ""


def test_too_many_records_are_refused() -> None:
    data = b"\x80" + b"\0\xc0" * 100
    assert frame(data, 7, Limits(records=100)).tallies[0].count == 100
    with pytest.raises(LimitError, match="more than 99 records"):
        frame(data, 7, Limits(records=99))


def test_a_long_record_is_refused_before_its_end() -> None:
    data = forge.state(forge.record(0, {"ID": "x" * 5_000}))
    with pytest.raises(LimitError):
        Framer(Limits(record=2_000)).write(data[:-1])


def test_one_record_with_too_many_values_is_refused_even_if_it_is_not_dense() -> None:
    with pytest.raises(LimitError, match="more than 10 lists and maps"):
        frame(forge.state(forge.record(0, {"Events": [{"Type": "x" * 50}] * 20})), limits=Limits(values=10))
