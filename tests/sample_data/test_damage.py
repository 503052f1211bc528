"""The catalogue of damaged archives is complete, reproducible, and has a recorded verdict for each."""

from __future__ import annotations

import gzip
import json
import re
from collections import Counter

import pytest

import snapkit
from snapkit._internal.schema.codec import unpack
from tests.support import damage as catalogue
from tests.support.damage import DAMAGES, VERDICTS, Damage, damaged, valid_archive, verdict_of


def test_there_are_enough_damages_with_unique_names() -> None:
    assert len(DAMAGES) >= 65
    assert [name for name, count in Counter(damage.name for damage in DAMAGES).items() if count > 1] == []


def test_each_verdict_belongs_to_a_damage() -> None:
    """Tests that need a missing verdict are skipped. They name the command that records it."""
    assert list(VERDICTS) == [damage.name for damage in DAMAGES if damage.name in VERDICTS]


def test_a_missing_verdict_skips_the_test_with_a_reason() -> None:
    with pytest.raises(pytest.skip.Exception, match=r"No server's verdict on 'a new one' is recorded\. `SNAPKIT_VERD"):
        verdict_of("a new one")


@pytest.mark.parametrize("damage", DAMAGES, ids=lambda damage: damage.name)
def test_a_damaged_archive_is_reproducible_and_differs_from_its_base(damage: Damage) -> None:
    base = valid_archive(damage.base)
    assert damage.build(base) == damaged(damage) != base


def test_the_expected_checks_have_valid_ids() -> None:
    ids = re.compile(r"|(archive|state|refs)\.[a-z]+(-[a-z]+)*")
    assert [damage.name for damage in DAMAGES if not ids.fullmatch(damage.expects)] == []


def test_verdict_and_status_agree() -> None:
    statuses = {"accepts": {200}, "refuses": {500}, "swapped": {500}, "locked": {200, 500}, "dies": {0}}
    for name, found in VERDICTS.items():
        assert found["status"] in statuses[found["verdict"]], name
        assert bool(found["words"]) is (found["status"] != 200), name


def test_a_harmless_damage_is_accepted_by_a_server() -> None:
    harmless = {damage.name for damage in DAMAGES if not damage.expects}
    assert {VERDICTS[name]["verdict"] for name in harmless & VERDICTS.keys()} == {"accepts"}


@pytest.mark.parametrize("base", sorted({damage.base for damage in DAMAGES}))
def test_rebuilding_an_archive_without_damage_gives_the_original(base: str) -> None:
    """So each damage changes only what its name says."""
    data = valid_archive(base)
    files = catalogue.members(data)
    assert gzip.decompress(catalogue.gzipped(catalogue.tarred(data, files.items()))) == gzip.decompress(data)
    assert catalogue.gzipped(b"")[:10] == data[:10]
    with snapkit.open(data) as snap, snapkit.open(catalogue.stream(list)(data)) as rebuilt:
        assert list(rebuilt.raw()) == list(snap.raw())
        assert json.loads(catalogue.dumps(snap.archive.meta)) == dict(rebuilt.archive.meta)
    packed_again = catalogue.records(catalogue.edited("jobs", lambda job: None)(data))
    assert [(byte, unpack(packed)) for byte, packed in packed_again] == [
        (byte, unpack(packed)) for byte, packed in catalogue.records(data)
    ]
