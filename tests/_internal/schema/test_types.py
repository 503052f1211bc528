"""The schema: all record types with their tables, keys and fields."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from bench.dating import UNTRUSTED
from snapkit._internal.nomad_releases import KNOWN_SERIES
from snapkit._internal.schema import types
from snapkit._internal.schema.types import (
    BY_BYTE,
    BY_TABLE,
    STREAM_ORDER,
    TYPES,
    RecordType,
    Type,
    fields,
    parse_type,
    record_type,
    releases,
    table_type,
    type_name,
)
from snapkit.analysis.actions.clock import INDEX_TIME_PAIRS
from snapkit.investigate.redact.profiles import kept_fields
from snapkit.snapshot.release import parse
from tests.conftest import ROOT

KEPT_BY_SHARE = "tests/investigate/redact/kept_by_share.txt"


def page(name: str) -> str:
    """Return a page of the documentation."""
    return (ROOT / "docs" / name).read_text(encoding="utf-8")


@pytest.mark.parametrize("kind", TYPES, ids=lambda kind: kind.table)
def test_every_type_has_a_struct_with_its_key(kind: RecordType) -> None:
    known = fields(kind.struct)
    assert known
    assert set(kind.key) <= known.keys()
    assert not any(known[name].type.nested or known[name].secret for name in kind.key)
    assert any(not field.type.nested and not field.last for field in fields(kind.struct).values())


#: Tables without events in the timeline. The Index table and TimeTable are about other tables. The others change with
#: nearly every write, or have their own events.
WITHOUT_EVENTS = {
    *("indexes", "time_table", "job_summaries", "job_submissions", "scaling_events", "cluster_metadata"),
}
#: Tables that need a function in analysis/timeline/events.py for their events, because a single sentence is not enough.
WITH_A_READER = {"nodes", "jobs", "evals", "allocs", "periodic_launches", "job_versions", "deployments", "acl_tokens"}


def missing(kind: RecordType) -> Iterator[str]:
    """Yield what the definition of a record type lacks, and how to add it."""
    known = fields(kind.struct)
    if not known:
        yield f"schema/nomad_types.json lacks the struct {kind.struct!r}: add its fields with their Go types"
    if not kind.position and kind.table != "event_sinks":  # Only pre-releases of 1.0 wrote it.
        yield "position: say where servers write it in the stream (nomad/fsm.go, nomadSnapshot.Persist)"
    if not kind.event and kind.table not in WITHOUT_EVENTS:
        yield "event: say the word that its events in the timeline begin with, such as `node`"
    if kind.event and not kind.label and kind.table not in WITH_A_READER:
        yield "label: say what the timeline calls a record, such as `Namespace {Name}`"
    if (kind.settable or kind.only_people_write or kind.api_path) and not kind.preflight:
        yield "preflight: name the check that reports what a restore does to it, such as preflight.others"
    if (kind.settable or kind.only_people_write or kind.api_path) and not kind.write_right:
        yield "write_right: name the capability that people need to write it, such as `submit-job`"
    if kind.settable and not kind.api_path:
        yield "api_path: say where Nomad's API has one record"
    shown = (*kind.key, *kind.description, *kind.past_times, *kind.settable, *kind.belongs_to.values())
    for name in (*shown, *re.findall(r"{(\w+)", kind.label)):
        if name not in known:
            yield f"{kind.struct} has no field {name}"
    for name in kind.named_by:
        struct, _, field = name.rpartition(".")
        if struct and field not in fields(struct):
            yield f"named_by: {struct} has no field {field}"
    for table in kind.belongs_to:
        if table not in BY_TABLE:
            yield f"belongs_to: there is no table {table}"
    dated = {(stamp.table, stamp.time) for stamp in (*INDEX_TIME_PAIRS, *UNTRUSTED)}
    for index, time in (("CreateIndex", "CreateTime"), ("ModifyIndex", "ModifyTime")):
        if index in known and time in known and (kind.table, time) not in dated and kind.table != "csi_plugins":
            where = "INDEX_TIME_PAIRS (analysis/actions/clock.py) or UNTRUSTED (bench/dating.py)"
            yield f"say in {where} whether one write sets {index} and {time}"
    begin, end = f"| `{kind.table}` | {', '.join(kind.key)} | ", f" | {kind.name} | {kind.byte} | {kind.since} |"
    if not any(row.startswith(begin) and row.endswith(end) for row in page("reference/tables.md").splitlines()):
        yield f"docs/reference/tables.md: add the row {begin}CONTENT{end}"
    if parse(kind.since)[:2] not in KNOWN_SERIES:
        yield f"_internal/nomad_releases.py: add Nomad {kind.since} to KNOWN_SERIES"
    [order] = re.findall(r"^5, 2, 0, .+$", page("reference/format.md"), re.MULTILINE)
    if kind.position and str(kind.byte) not in re.findall(r"\d+", order):
        yield f"docs/reference/format.md: add {kind.byte} to the order of the types"
    kept: dict[str, list[str]] = {}
    for place in sorted(kept_fields(kind, "share")):
        struct, _, field = place.rpartition(".")
        kept.setdefault(struct, []).append(field)
    for line in (f"{struct}: {', '.join(names)}" for struct, names in kept.items()):
        if line not in (ROOT / KEPT_BY_SHARE).read_text(encoding="utf-8").splitlines():
            yield f"{KEPT_BY_SHARE}: add this line, in place of any other for its struct: {line}"


@pytest.mark.parametrize("kind", TYPES, ids=lambda kind: kind.table)
def test_the_definition_of_each_record_type_is_complete(kind: RecordType) -> None:
    if lines := list(missing(kind)):
        pytest.fail("\n".join(lines), pytrace=False)


def test_an_incomplete_definition_is_explained() -> None:
    new = RecordType(200, "Invented", "invented", "IndexEntry", ("Key", "Kye"), "99.0")
    assert [line.partition(":")[0] for line in missing(new)] == [
        "position",
        "event",
        "IndexEntry has no field Kye",
        "docs/reference/tables.md",
        "_internal/nomad_releases.py",
    ]


def test_each_position_in_the_stream_is_used_once() -> None:
    assert [BY_BYTE[byte].position for byte in STREAM_ORDER] == list(range(1, len(TYPES)))


def test_the_marks_of_fields_are_parsed() -> None:
    assert fields("Job")["SubmitTime"].time_unit == "ns"
    assert fields("Node")["StatusUpdatedAt"].time_unit == "s"
    assert fields("ACLToken")["ExpirationTTL"].text_duration
    assert [fields("Task")[name].sensitivity for name in ("Env", "User", "Name")] == ["may", "identifies", ""]
    assert [name for name, field in fields("Node").items() if field.secret] == ["Meta", "SecretID"]
    assert fields("ACLToken")["ExpirationTime"].nilable
    assert not fields("ACLToken")["CreateTime"].nilable


def test_nomad_types_json_has_only_known_marks() -> None:
    known = r"(since [\d.]+)?( ?last in [\d.]+)?|was \S+( \(in JSON: \w+\))?|time in n?s|text in JSON|names the item"
    known = rf"{known}|sensitive: (always|may|url|identifies|free)|content: \w+"
    known = rf"{known}|(added|removed) in (,?\d+\.\d+\.\d+)+|set by server: (age|rewrite|state|identity)"
    definitions = json.loads((Path(types.__file__).parent / "nomad_types.json").read_text(encoding="utf-8"))["structs"]
    for struct, known_fields in definitions.items():
        for name, definition in known_fields.items():
            for mark in definition.split("; ")[1:]:
                assert re.fullmatch(known, mark), f"{struct}.{name}: {mark}"


def test_each_newer_or_removed_field_has_its_exact_release():
    """Without `added in`, neither `verify` nor `recover` would warn about a release that drops the field."""
    unmarked = []
    # its Token is in no supported release
    for struct in types._load_definitions()["structs"].keys() - {"VaultAccessor"}:
        for field in fields(struct).values():
            if (field.since and not field.added) or (field.last and not field.removed):
                unmarked.append(f"{struct}.{field.name}")
    assert unmarked == []


def test_every_type_that_the_schema_names_exists() -> None:
    scalar = r"string|bytes|bool|time|duration|any|u?int(8|16|32|64)?|float64|struct"
    for struct in types._load_definitions()["structs"]:
        for field in types.fields(struct).values():
            inner = field.type
            while inner.element:
                inner = inner.element
            assert re.fullmatch(scalar, inner.kind), f"{struct}.{field.name}"


def test_an_unknown_type_has_a_name_and_a_table() -> None:
    assert type_name(69) == "Unknown(69)"
    assert record_type(69).table == "unknown_69"
    assert table_type("unknown_69") == record_type(69)
    assert table_type("unknown_255") is not None
    for name in ("unknown_256", "unknown_0", "unknown_64", "unknown_", "unknown_-1", "unknown_6a", "Jobs", ""):
        assert table_type(name) is None, name


def test_each_type_byte_and_table_name_is_unique() -> None:
    assert len(BY_BYTE) == len(BY_TABLE) == len(TYPES)


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("string", Type("string")),
        ("string?", Type("string")),
        ("[]string", Type("list", Type("string"))),
        ("map[string]any", Type("map", Type("any"))),
        ("map[string][]ScalingEvent?", Type("map", Type("list", Type("struct", struct="ScalingEvent")))),
        ("map[string]map[string]JobDescription", Type("map", Type("map", Type("struct", struct="JobDescription")))),
        ("ACLAuthMethodConfig?", Type("struct", struct="ACLAuthMethodConfig")),
        ("v2.BlobInfo?", Type("struct", struct="v2.BlobInfo")),
    ],
)
def test_type_definitions_are_parsed(text: str, kind: Type) -> None:
    assert parse_type(text) == kind


def test_fields_have_their_releases_and_json_names() -> None:
    assert releases()[0] == "0.12.12"
    assert list(releases()) == sorted(releases(), key=parse)
    assert parse(releases()[-1])[:2] == max(KNOWN_SERIES)
    drain, pool = fields("Node")["Drain"], fields("Node")["NodePool"]
    assert (drain.since, drain.last) == ("", "1.0.18")
    assert (pool.since, pool.last) == ("1.6.2", "")
    assert fields("v2.BlobInfo")["Hmac"].json == "hmac"
    assert fields("CSIVolume")["WriteClaims"].json is None
    assert fields("no such struct") == {}
