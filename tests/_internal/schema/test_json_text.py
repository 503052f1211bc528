"""The JSON encoder with a cache gives the same text as converting each value on its own."""

import json
import random

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from snapkit._internal.schema import json_text
from snapkit._internal.schema.codec import MAX_DEPTH, JsonPlan, json_plan, pack, to_json, unpack
from snapkit._internal.schema.json_text import JsonEncoder
from snapkit._internal.schema.masking import MetadataShown
from snapkit._internal.schema.types import BY_TABLE, Type, record_type
from snapkit.errors import RecordError
from snapkit.snapshot.secrets import masker
from tests.conftest import ARCHIVES
from tests.support import samples

MASK = masker("key")
JOB = BY_TABLE["jobs"].type
KEYS = st.sampled_from(["TaskGroups", "Tasks", "Env", "Config", "image", "Meta", "Payload", "New", "é\n", b"\xff", 7])
SCALARS = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats()
    | st.binary(max_size=16)
    | st.sampled_from(["", "password=hunter22", samples.GO_TIME, msgpack.ExtType(5, b"x"), msgpack.Timestamp(1)])
)
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=4))


def without_cache(packed, type_, mask):
    return json.dumps(to_json(unpack(packed), type_, mask), ensure_ascii=False, sort_keys=True)


@pytest.mark.parametrize("mask", [None, MASK, MetadataShown(MASK)], ids=["revealed", "masked", "metadata"])
def test_every_sample_record_is_encoded_as_without_a_cache(opened, mask):
    encoder = JsonEncoder(mask)
    records = dict.fromkeys((byte, bytes(packed)) for name in ARCHIVES for byte, packed in opened(name).raw())
    assert len(records) > 1000
    for byte, packed in records:
        type_ = record_type(byte).type
        assert encoder.encode(json_plan(type_), packed) == without_cache(packed, type_, mask)


@given(st.lists(st.dictionaries(KEYS, VALUES), max_size=5))
def test_values_of_any_type_are_encoded_as_without_a_cache(tasks):
    packed = pack({"TaskGroups": [{"Tasks": tasks}], "Meta": tasks})
    assert JsonEncoder(MASK).encode(json_plan(JOB), packed) == without_cache(packed, JOB, MASK)


def test_a_value_is_masked_although_it_was_shown_in_another_field():
    packed = pack(
        {"TaskGroups": [{"Tasks": [{"Name": "same", "Config": {"image": "same"}, "Env": {"image": "same"}}]}]}
    )
    [task] = json.loads(JsonEncoder(MASK).encode(json_plan(JOB), packed))["TaskGroups"][0]["Tasks"]
    assert task == {"Name": "same", "Config": {"image": "same"}, "Env": {"image": MASK(b"same")}}


def test_copies_of_a_job_with_maps_in_another_order_convert_no_value_again(monkeypatch):
    variables = [(f"NAME_{number}", f"value {number}") for number in range(20)]
    job = samples.struct("Job")
    copies = []
    for seed in range(5):
        job["TaskGroups"][0]["Tasks"][0]["Env"] = dict(random.Random(seed).sample(variables, 20))
        copies.append(pack(job))
    expected = [without_cache(packed, JOB, MASK) for packed in copies]
    assert (len(set(copies)), len(set(expected))) == (5, 1)

    encoder = JsonEncoder(MASK)
    encoder.encode(json_plan(JOB), copies[0])
    monkeypatch.delattr(JsonPlan, "convert")
    assert [encoder.encode(json_plan(JOB), packed) for packed in copies] == expected


def test_the_cache_is_bounded(monkeypatch):
    monkeypatch.setattr(json_text, "MAX_CACHE_BYTES", 10 * json_text.ENTRY_BYTES)
    encoder = JsonEncoder(MASK)
    for salt in "abc":
        packed = pack(samples.struct("Job", salt))
        assert encoder.encode(json_plan(JOB), packed) == without_cache(packed, JOB, MASK)
        assert sum(map(len, encoder._caches.values())) <= 10


def test_the_depth_limit_counts_the_levels_that_were_split():
    type_ = Type("list", Type("list", Type("any")))
    deepest = b"\x91" * (MAX_DEPTH - 1) + b"\x01"
    assert JsonEncoder(None).encode(json_plan(type_), deepest) == without_cache(deepest, type_, None)
    with pytest.raises(RecordError, match="nested more than"):
        JsonEncoder(None).encode(json_plan(type_), b"\x91" + deepest)
