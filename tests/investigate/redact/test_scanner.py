"""The scanner: it reports the same strings and paths as a plain walk, and does no work twice."""

from __future__ import annotations

import random

import msgpack
import pytest

import snapkit
from snapkit._internal.schema.codec import MAX_DEPTH, pack, unpack, walk
from snapkit._internal.schema.credentials import FORMS
from snapkit._internal.schema.types import BY_TABLE, record_type
from snapkit.errors import RecordError
from snapkit.investigate.redact import forms, scanner
from snapkit.investigate.redact import leaks as leaks_module
from tests.conftest import path_of
from tests.support import samples

ALLOCATION = BY_TABLE["allocs"].type
KEYS = (b"", b"Job", b"Env", b"Meta", b"image", b"password", b"\xff\xfe", b"a.b", 7, None, True, 1.5)
VALUES = (b"", b"x", b"\xff", 0, 3, True, None, 2.5, msgpack.ExtType(3, b"x"), [b"x", [b"y"]], {b"": {b"k": b"v"}})


def describe(plan, value):
    return ((value, plan.secret, plan.field, plan.type.kind in ("time", "bytes") and plan.type.kind),)


def scanned(instance, packed, type_):
    try:
        return [(scanner.format_path(steps), match) for steps, match in instance.scan_record(packed, type_)]
    except RecordError as error:
        return str(error)


def walked(packed, type_):
    try:
        leaves = [leaf for leaf in walk(unpack(packed), type_) if isinstance(leaf.value, bytes) and leaf.value]
    except RecordError as error:
        return str(error)
    return [(leaf.path, *describe(leaf, leaf.value)) for leaf in leaves]


def mutated(value, rng):
    """Return a value with some wrong types, unknown fields and invalid UTF-8."""
    if rng.random() < 0.03:
        return rng.choice(VALUES)
    if isinstance(value, list):
        return [mutated(item, rng) for item in value]
    if isinstance(value, dict):
        extra = {rng.choice(KEYS): rng.choice(VALUES)} if rng.random() < 0.2 else {}
        return {key: mutated(item, rng) for key, item in value.items()} | extra
    return value


def test_real_and_malformed_records_give_the_strings_of_a_plain_walk():
    rng = random.Random(1)
    instance = scanner.Scanner(describe)
    with snapkit.open(path_of("every-table/every-table")) as snapshot:
        records = [(record_type(byte).type, bytes(packed)) for byte, packed in snapshot.raw()]
    assert any(type_ == ALLOCATION for type_, _ in records)
    for type_, packed in records:
        for variant in (packed, *(pack(mutated(unpack(packed), rng)) for _ in range(3))):
            assert scanned(instance, variant, type_) == walked(variant, type_)


@pytest.mark.parametrize("field", [b"Job", b"Other"])
@pytest.mark.parametrize("innermost", [b"\xa1x", b"\x01", b"\x90"])
@pytest.mark.parametrize("depth", [MAX_DEPTH - 2, MAX_DEPTH - 1, MAX_DEPTH, 1023, 1024])
def test_the_depth_limit_is_that_of_a_plain_walk(field, innermost, depth):
    packed = b"\x81" + pack(field) + b"\x91" * depth + innermost
    result = scanned(scanner.Scanner(describe), packed, ALLOCATION)
    assert result == walked(packed, ALLOCATION)
    assert isinstance(result, str) == (depth >= MAX_DEPTH - 1)


@pytest.mark.parametrize("shadowed", [pack({"ID": "first"}), b"\x81\x90\x01"], ids=["valid", "list as key"])
def test_a_duplicate_job_is_read_as_in_a_plain_walk(shadowed):
    packed = b"\x82" + pack("Job") + shadowed + pack("Job") + pack({"ID": "second"})
    assert scanned(scanner.Scanner(describe), packed, ALLOCATION) == walked(packed, ALLOCATION)


def test_a_shared_job_is_scanned_once_and_reported_for_each_allocation(monkeypatch):
    jobs = [{"ID": name, "VaultToken": f"the token of {name}"} for name in ("web", "api")]
    archive = samples.archive({"allocs": [{"ID": f"a{number}", "Job": jobs[number % 2]} for number in range(20)]})
    structs, paths = [], []
    scan = scanner.Scanner._scan

    def counting_scan(self, value, plan, depth):
        if isinstance(value, dict) and b"ID" in value:  # the search for known secrets scans only the secret fields
            structs.append(plan.type.struct)
        return scan(self, value, plan, depth)

    monkeypatch.setattr(scanner.Scanner, "_scan", counting_scan)
    monkeypatch.setattr(leaks_module, "format_path", lambda steps: paths.append(steps) or scanner.format_path(steps))
    frame = leaks_module.leaks(archive)
    tokens = frame[frame["Path"] == "Job.VaultToken"]
    assert tokens["Key"].tolist() == [(f"a{number}",) for number in range(20)]
    assert tokens["Value"].nunique() == 2
    assert structs.count("Job") == 2
    assert len(paths) == len(frame)


def test_no_form_matches_a_string_that_is_skipped():
    rng = random.Random(1)
    parts = [*"\"'`,-./@#&;()[]\n\t1aZ", "token", "Key", "pass", "-u", "Bearer", "hooks", "bot", "s.", "a1B2c3D4e5"]
    strings = ("".join(rng.choices(parts, k=rng.randint(2, 8))) for _ in range(20_000))
    skipped = [string for string in (*strings, "Header(`X-Api-Key`,`abc`)") if not forms._CANDIDATE.search(string)]
    assert len(skipped) > 10_000
    assert [string for string in skipped if any(form.pattern.search(string) for form in FORMS)] == []
