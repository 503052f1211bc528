"""The Snapshot object: tables, single objects, bytes, search, and its representation."""

from __future__ import annotations

import gc
import html
import io
import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import snapkit
from snapkit._internal.schema.types import TYPES, record_type
from snapkit.errors import LimitError, NotInSnapshotError, RecordError, SnapshotError
from snapkit.snapshot.computed_fields import _COMPUTED
from snapkit.snapshot.flat_tables import FLAT_TABLES
from tests.conftest import ARCHIVES, DATA, RAFT_DIRECTORIES, path_of
from tests.support import forge, samples
from tests.support.tables import all_tables

pytestmark = pytest.mark.runs("always")

Open = Callable[..., snapkit.Snapshot]

WEEK = [archive for archive in ARCHIVES if archive.startswith("v2.0.5")]
FRIDAY = "v2.0.5/friday"
HOSTILE = "<script>alert('x')</script>&\"\n"


def no_such(ask: Callable[[], Any]) -> NotInSnapshotError:
    with pytest.raises(NotInSnapshotError) as caught:
        ask()
    assert isinstance(caught.value, SnapshotError)
    assert isinstance(caught.value, KeyError)
    return caught.value


# -- sources


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("archive", ["v0.12.12/monday", FRIDAY])
def test_every_kind_of_source_gives_the_same_tables(archive: str, open_: Open, tmp_path: Path) -> None:
    path = path_of(archive)
    state = forge.untar(path.read_bytes())[1][1]
    (tmp_path / "state.bin").write_bytes(state)
    (tmp_path / "copy").mkdir()
    (tmp_path / "copy" / "state.bin").write_bytes(state)
    (tmp_path / "copy" / "meta.json").write_bytes(forge.meta_json(len(state)))
    sources = [path, str(path), path.read_bytes(), io.BytesIO(path.read_bytes()), memoryview(path.read_bytes())]
    sources += [f"file://{path}", tmp_path / "state.bin", state, tmp_path / "copy"]
    first, *rest = (all_tables(open_(source)) for source in sources)
    assert len(first) > 10
    assert all(tables == first for tables in rest)


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("folder", RAFT_DIRECTORIES)
def test_a_raft_directory_equals_its_state_bin(folder: str, open_: Open) -> None:
    copy, bare = open_(DATA / folder), open_(DATA / folder / "state.bin")
    assert all_tables(copy) == all_tables(bare)
    assert (copy.archive.kind, bare.archive.kind) == ("raft directory", "state file")
    assert (bare.meta.id, bare.meta.created, bare.meta.servers) == ("", None, ())
    last_write = bare.table("indexes", ["Value"])["Value"].max()
    assert bare.meta.index == last_write <= copy.meta.index


@pytest.mark.runs("ci")
def test_progress_is_reported(open_: Open) -> None:
    path = path_of(FRIDAY)
    told: list[tuple[int, int | None]] = []
    open_(path, progress=lambda done, total: told.append((done, total)))
    assert told[-1] == (path.stat().st_size, path.stat().st_size)
    assert told == sorted(told)


@pytest.mark.parametrize("milliseconds", ["999999999999999", "9223372036855", "0", "x", "9" * 400])
def test_an_impossible_creation_time_is_shown_as_unknown(milliseconds: str, open_: Open) -> None:
    state = forge.state()
    snap = open_(forge.archive(state, forge.meta_json(len(state), ID=f"2-77-{milliseconds}")))
    assert snap.meta.created is None
    assert "Taken unknown" in repr(snap)


# -- tables by name


@pytest.mark.runs("ci")
def test_a_table_is_available_as_attribute_and_as_item(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    for kind in TYPES:
        assert getattr(snap, kind.table).equals(snap[kind.table])
        assert snap.table(kind.table).equals(snap[kind.table])


def test_table_names_are_completed(open_: Open) -> None:
    snap = open_(forge.archive(forge.state(forge.record(200, {"a": 1}), forge.record(2, {"Key": "a"}))))
    names = {kind.table for kind in TYPES} | {"unknown_200", *FLAT_TABLES}
    assert names | {"tables", "meta", "get", "search"} <= set(dir(snap))
    assert set(snap._ipython_key_completions_()) == names
    assert list(snap.tables.index) == ["unknown_200", "indexes"] or set(snap.tables.index) == {"unknown_200", "indexes"}


@pytest.mark.parametrize("name", ["job", "Jobs", "unknown_0", "unknown_256", "nonsense"])
def test_an_unknown_attribute_is_an_attribute_error(name: str, open_: Open) -> None:
    snap = open_(forge.archive(forge.state()))
    assert not hasattr(snap, name)
    with pytest.raises(AttributeError, match=f"'{name}'"):
        getattr(snap, name)


def test_an_attribute_with_another_name_for_a_table_suggests_the_table(open_: Open) -> None:
    with pytest.raises(AttributeError, match="acl_tokens"):
        _ = open_(forge.archive(forge.state())).token


def test_special_methods_of_notebooks_are_not_taken_for_tables(open_: Open) -> None:
    snap = open_(forge.archive(forge.state()))
    assert not hasattr(snap, "_repr_png_")
    assert not hasattr(snap, "_ipython_canary_method_should_not_exist_")


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("wanted", "advice"),
    [
        ("job", "jobs"),
        ("alloc", "allocs"),
        ("acl_token", "acl_tokens"),
        ("variable", "variables"),
        ("zzz", "Choose one of:"),
    ],
)
def test_an_unknown_table_is_an_error_with_suggestions(wanted: str, advice: str, open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    for ask in (snap.table, snap.__getitem__, snap.columns, snap.arrow, snap.record_bytes, snap.get):
        error = no_such(lambda ask=ask: ask(wanted))  # type: ignore[misc]
        assert f"no table {wanted!r}" in error.message
        assert advice in error.advice
    with pytest.raises(NotInSnapshotError):
        list(snap.objects(wanted))


@pytest.mark.runs("ci")
def test_columns_have_the_requested_order(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    frame = snap.table("jobs", ["TaskGroups", "Stop", "Priority", "Stop", "ID", "Meta"])
    assert list(frame.columns) == ["TaskGroups", "Stop", "Priority", "Meta"]
    assert list(frame.index.names) == ["Namespace", "ID"]
    web: Any = frame.loc[("shop", "web")]
    assert isinstance(web.TaskGroups, list)
    assert isinstance(web.TaskGroups[0], dict)
    assert web.TaskGroups == snap.get("jobs", "shop", "web")["TaskGroups"]
    assert list(snap.table("jobs", []).columns) == []
    assert len(snap.table("jobs", [])) == len(snap.jobs)
    assert len(snap.table("scheduler_config", [])) == 1


@pytest.mark.runs("ci")
def test_an_unknown_column_is_an_error_with_a_suggestion(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    error = no_such(lambda: snap.table("jobs", ["Priorty"]))
    assert str(error) == "Table jobs has no column 'Priorty'. Did you mean Priority?"
    assert list(snap.table("jobs", ["VaultToken"]).VaultToken.isna()), "older releases have it"


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize("archive", ARCHIVES)
def test_all_columns_of_all_tables_can_be_read(archive: str, open_: Open) -> None:
    snap = open_(path_of(archive))
    for table in snap.tables.index:
        frame = snap.table(table, snap.columns(table))
        assert set(snap[table].columns) <= set(frame.columns)
        arrow = snap.arrow(table, nested=True)
        assert arrow.column_names == snap.columns(table)
        assert len(arrow) == len(frame)


@pytest.mark.runs("ci")
def test_changing_a_table_does_not_change_the_snapshot(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    before = snap.jobs
    for changed in (snap.jobs, snap["jobs"], snap.table("jobs")):
        changed["Priority"] = 1
        changed.iloc[0, changed.columns.get_loc("Name")] = "changed"  # type: ignore[index]
        changed["New"] = "x"
        del changed["Status"]
        assert snap.jobs.equals(before)
    tables = snap.tables
    tables["Count"] = 0
    assert snap.tables.Count.sum() > 0


# -- single objects


@pytest.mark.runs("ci")
def test_get_accepts_the_key_as_arguments_or_as_a_tuple(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    job = snap.get("jobs", "shop", "web")
    assert (job["Namespace"], job["ID"]) == ("shop", "web")
    assert snap.get("jobs", ("shop", "web")) == snap.get("jobs", "shop/web") == job
    version = snap.job_versions.index[0]
    assert snap.get("job_versions", *version) == snap.get("job_versions", version)
    assert snap.get("job_versions", version)["Version"] == version[2]
    assert snap.get("scheduler_config")["SchedulerAlgorithm"]
    assert json.loads(json.dumps(job)) == job


@pytest.mark.runs("ci")
def test_a_missing_object_is_an_error_with_suggestions(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    error = no_such(lambda: snap.get("jobs", "shop", "wbe"))
    assert str(error) == "Table jobs has no record 'shop/wbe'. Did you mean shop/web?"
    messages: dict[str, tuple[str, ...]] = {
        "A key of jobs has 2 parts (Namespace, ID), but got 1. Did you mean shop/web?": ("jobs", "web"),
        "A key of scheduler_config has no parts, but got 1.": ("scheduler_config", "x"),
        "Table csi_volumes is empty.": ("csi_volumes", "a", "b"),
        "Table unknown_200 is empty.": ("unknown_200",),
    }
    for message, (table, *key) in messages.items():
        assert str(no_such(partial(snap.get, table, *key))) == message


def test_get_returns_the_last_of_several_records_with_one_key(open_: Open) -> None:
    rows = [{"ID": "a", "Name": name} for name in ("first", "second", "last")]
    snap = open_(samples.archive({"nodes": [*rows, {"ID": "b", "Name": "other"}]}))
    assert snap.get("nodes", "a")["Name"] == "last"
    assert list(snap.nodes.Name) == ["first", "second", "last", "other"], "the table has all of them"
    assert list(snap.nodes.loc["a"].Name) == ["first", "second", "last"]


@pytest.mark.runs("ci")
def test_objects_returns_all_records_in_order(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    for table in snap.tables.index:
        found = list(snap.objects(table))
        assert len(found) == snap.tables.Count[table]
        if table == "deployments":
            assert found == [snap.get(table, key) for key in snap.deployments.index]


@pytest.mark.runs("ci")
def test_objects_can_return_selected_fields(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    whole = list(snap.objects("allocs"))
    part = list(snap.objects("allocs", {"ID": None, "Job": ["ID", "Meta"], "Metrics": None, "NoSuch": None}))
    assert part == [
        {"ID": a["ID"], "Job": a["Job"] and {"ID": a["Job"]["ID"], "Meta": a["Job"]["Meta"]}, "Metrics": a["Metrics"]}
        for a in whole
    ]
    assert list(snap.objects("allocs", {})) == [{}] * len(whole)


def test_an_object_that_can_not_be_decoded_is_named(open_: Open) -> None:
    deep: Any = "needle"
    for _ in range(250):
        deep = [deep]
    snap = open_(forge.archive(forge.state(forge.record(2, {"Key": "a"}), forge.record(0, {"ID": "n", "Meta": deep}))))
    place = "state.bin record 2 (Node), byte 9"
    for ask in (lambda: snap.get("nodes", "n"), lambda: list(snap.objects("nodes")), lambda: snap.search("needle")):
        with pytest.raises(RecordError, match="nested more than 200 levels deep") as caught:
            ask()
        assert caught.value.place == place
    for table in (lambda: snap.table("nodes", ["Meta"]), lambda: snap.arrow("nodes", nested=True)):
        with pytest.raises(RecordError, match="nested more than 200 levels deep") as caught:
            table()
        assert caught.value.place == "Node records, field Meta"
    assert len(snap.nodes) == 1


# -- bytes and Arrow


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize("archive", ARCHIVES)
def test_the_sizes_of_records_add_up_to_the_state(archive: str, open_: Open) -> None:
    snap = open_(path_of(archive))
    first = record_type(next(snap.raw())[0]).table
    for table in snap.tables.index:
        sizes = snap.record_bytes(table)
        assert (sizes.name, str(sizes.dtype)) == ("Bytes", "Int64")
        header = len(snap.header) if table == first else 0
        assert sizes.sum() + header == snap.tables.Bytes[table]
        if table != "time_table":
            assert sizes.index.equals(snap[table].index)
    assert sum(snap.record_bytes(table).sum() for table in snap.tables.index) + len(snap.header) == snap.meta.size
    assert snap.tables.Bytes.sum() == snap.meta.size


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("archive", ARCHIVES)
def test_header_records_and_chunks_equal_state_bin(archive: str, open_: Open) -> None:
    state = forge.untar(path_of(archive).read_bytes())[1][1]
    snap = open_(path_of(archive))
    assert snap.header == b"\x80"
    assert b"".join(snap.chunks()) == state
    assert b"".join(snap.chunks(1_000)) == state
    assert [len(chunk) for chunk in snap.chunks(len(state) - 1)] == [len(state) - 1, 1]
    assert snap.header + b"".join(bytes([byte]) + value for byte, value in snap.raw()) == state


@pytest.mark.parametrize("header", [b"\x80", b"\x81\xa1a\x01", b"\xde\x00\x01\xa1a\x01"])
def test_a_header_with_content_is_separate_from_the_records(header: bytes, open_: Open) -> None:
    snap = open_(forge.archive(header + forge.record(2, {"Key": "a"})))
    assert snap.header == header
    assert [byte for byte, _ in snap.raw()] == [2]
    assert open_(forge.archive(header)).header == header


@pytest.mark.runs("ci")
def test_arrow_has_the_columns_of_the_table(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    flat, nested = snap.arrow("jobs"), snap.arrow("jobs", nested=True)
    assert set(flat.column_names) == {*snap.jobs.columns, "Namespace", "ID"}
    assert set(nested.column_names) == set(snap.columns("jobs"))
    groups = [json.loads(text) for text in nested["TaskGroups"].to_pylist()]
    assert groups == [snap.get("jobs", key)["TaskGroups"] for key in snap.jobs.index]
    assert flat["CreateIndex"].to_pylist() == list(snap.jobs.CreateIndex)
    assert snap.arrow("csi_volumes").num_rows == 0


# -- search


@pytest.mark.runs("ci")
def test_a_search_returns_table_key_path_and_context(open_: Open) -> None:
    group = {
        "Name": "front",
        "Tasks": [{"Name": "a"}, {"Name": "b", "KillSignal": "x" * 50 + "needle" + "y" * 50}],
    }
    jobs = [{"Namespace": "shop", "ID": "web", "TaskGroups": [group]}, {"Namespace": "shop", "ID": "needle"}]
    snap = open_(samples.archive({"jobs": jobs, "acl_policies": [{"Name": "p", "Rules": 'a = "needle"'}]}))
    found = snap.search("needle")
    assert [*found.drop(columns="KeyText").itertuples(index=False, name=None)] == [
        ("jobs", ("shop", "web"), "TaskGroups[0].Tasks[1].KillSignal", "…" + "x" * 40 + "needle" + "y" * 40 + "…"),
        ("jobs", ("shop", "needle"), "ID", "needle"),
        ("acl_policies", ("p",), "Rules", 'a = "needle"'),
    ]
    assert {name: str(kind) for name, kind in found.dtypes.items()} == {
        "Table": "str",
        "Key": "object",
        "Path": "str",
        "Context": "str",
        "KeyText": "str",
    }
    assert [*snap.search(b"needle").itertuples()] == [*found.itertuples()]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("length", "ellipsis"), [(0, ""), (1, ""), (40, ""), (41, "…")])
@pytest.mark.parametrize("letter", ["x", "é", "\N{HOT BEVERAGE}", "\N{SNOWMAN}"])
def test_the_context_has_40_characters_on_each_side(length: int, ellipsis: str, letter: str, open_: Open) -> None:
    snap = open_(samples.archive({"nodes": [{"ID": "n", "Name": letter * length + "needle" + letter * length}]}))
    around = letter * min(length, 40)
    assert list(snap.search("needle").Context) == [f"{ellipsis}{around}needle{around}{ellipsis}"]


def test_a_search_finds_keys_of_maps(open_: Open) -> None:
    snap = open_(samples.archive({"nodes": [{"ID": "n", "Attributes": {"the needle": "x", "b": "y"}}]}))
    assert [*snap.search("needle").drop(columns="KeyText").itertuples(index=False, name=None)] == [
        ("nodes", ("n",), "Attributes.the needle", "the needle")
    ]


@pytest.mark.runs("ci")
@pytest.mark.filterwarnings("ignore:Not searched")  # The variable is made up.
def test_a_search_finds_bytes(open_: Open) -> None:
    snap = open_(samples.archive({"variables": [{"Namespace": "a", "Path": "b", "Data": b"\xff\x00needle\xfe"}]}))
    assert list(snap.search(b"\xff\x00").Path) == ["Data"]
    assert list(snap.search(b"\x00need").Context) == ["\N{REPLACEMENT CHARACTER}\0needle\N{REPLACEMENT CHARACTER}"]


@pytest.mark.runs("ci")
def test_a_search_finds_all_places_in_a_record(open_: Open) -> None:
    row = {"ID": "n", "Name": "needle needle", "Links": {"a": "needle", "b": "needle"}}
    # The type byte 64 is "@", so "@\x81" is only found across two records.
    rows = forge.record(64, {"Name": "x"}), forge.record(0, {"ID": "a@n"}), forge.record(0, row)
    snap = open_(forge.archive(forge.state(*rows)))
    assert list(snap.search("needle").Path) == ["Name", "Links.a", "Links.b"]
    assert list(snap.search(b"@\x81").Path) == []
    assert list(snap.search("@n").Key) == [("a@n",)]
    assert list(snap.search(b"\x80@").Path) == [], "in the header"


@pytest.mark.runs("ci")
def test_a_search_is_case_sensitive_and_can_be_empty(open_: Open) -> None:
    snap = open_(path_of(FRIDAY))
    for nothing in ("NOMAD-NOWHERE", b"\xde\xad\xbe\xef\x99", "JobModifyIndex"):
        found = snap.search(nothing)
        assert len(found) == 0
        assert list(found.columns) == ["Table", "Key", "Path", "Context", "KeyText"]
        assert str(found.Context.dtype) == "str"


@pytest.mark.parametrize("nothing", ["", b""])
def test_an_empty_search_text_is_refused(nothing: str | bytes, open_: Open) -> None:
    with pytest.raises(SnapshotError, match="The text to search for is empty"):
        open_(forge.archive(forge.state())).search(nothing)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("archive", WEEK)
def test_every_job_is_found_by_its_id(archive: str, open_: Open) -> None:
    snap = open_(path_of(archive))
    for namespace, job in snap.jobs.index:
        found = snap.search(job)
        ids = found[(found.Table == "jobs") & (found.Path == "ID")]
        assert (namespace, job) in list(ids[ids.Context == job].Key)


# -- representation


@pytest.mark.runs("ci")
@pytest.mark.parametrize("archive", ARCHIVES)
def test_repr_and_html_describe_the_snapshot(archive: str, open_: Open) -> None:
    snap = open_(path_of(archive))
    for shown in (repr(snap), snap._repr_html_()):
        assert str(path_of(archive)) in shown
        assert snap.meta.cluster_id is None or snap.meta.cluster_id in shown
        assert f"index {snap.meta.index}" in shown
        assert f"{snap.meta.size:,} bytes" in shown
        assert snap.tables.Type.iloc[0] in shown
    assert "\n" not in repr(snap)


def test_hostile_text_is_escaped_in_html(open_: Open, tmp_path: Path) -> None:
    state = forge.state(forge.record(14, {"ClusterID": HOSTILE}))
    source = io.BytesIO(forge.archive(state, forge.meta_json(len(state), ID=HOSTILE, Configuration={"Servers": []})))
    source.name = HOSTILE  # type: ignore[misc]
    snap = open_(source)
    assert snap.meta.cluster_id == HOSTILE
    shown = snap._repr_html_()
    assert "<script" not in shown
    assert html.unescape(shown).count(HOSTILE.strip()) == 2, "source and cluster"


def test_an_empty_snapshot_has_a_representation(open_: Open) -> None:
    snap = open_(forge.archive(forge.state()))
    assert "0 records in 0 tables" in repr(snap)
    assert "no records" in snap._repr_html_()
    assert len(snap.tables) == 0
    assert snap.meta.cluster_id is None
    assert snap.meta.version_range == ""


def test_warnings_are_shown(open_: Open) -> None:
    snap = open_(forge.archive(forge.state()) + bytes(16))
    (warning,) = snap.archive.warnings
    assert warning.message in repr(snap)
    assert "Note" in snap._repr_html_()


# -- closing


@pytest.mark.runs("ci")
def test_tables_remain_usable_after_close(open_: Open) -> None:
    with snapkit.open(path_of(FRIDAY)) as snap:
        jobs, tables = snap.jobs, snap.tables
        whole = snap.table("jobs", ["TaskGroups"])
        arrow = snap.arrow("jobs")
        copies = jobs.copy(deep=True), whole.copy(deep=True)
        raw = next(snap.raw())[1]
    gc.collect()
    assert jobs.equals(copies[0])
    assert whole.equals(copies[1])
    assert len(tables) > 10
    assert arrow.num_rows == len(jobs)
    assert bytes(raw)
    asks: list[Callable[[], Any]] = [
        lambda: snap.jobs,
        lambda: snap["evals"],
        lambda: snap.table("evals", ["ID"]),
        lambda: snap.arrow("jobs"),
        lambda: snap.columns("jobs"),
        lambda: snap.get("jobs", "shop", "web"),
        lambda: list(snap.objects("jobs")),
        lambda: list(snap.raw()),
        lambda: list(snap.chunks()),
        lambda: snap.header,
        lambda: snap.search("web"),
        lambda: snap.record_bytes("jobs"),
        lambda: snap.unlock(),
    ]
    for ask in asks:
        with pytest.raises(SnapshotError, match="is closed"):
            ask()
    snap.close()


def test_an_exception_closes_the_snapshot() -> None:
    with pytest.raises(ZeroDivisionError), snapkit.open(path_of(FRIDAY)) as snap:
        _ = 1 / 0
    with pytest.raises(SnapshotError, match="is closed"):
        _ = snap.jobs


def test_an_empty_table_has_no_record_sizes(open_: Open) -> None:
    sizes = open_(forge.archive(forge.state())).record_bytes("jobs")
    assert len(sizes) == 0
    assert isinstance(sizes, pd.Series)
    assert list(sizes.index.names) == ["Namespace", "ID"]


@pytest.mark.runs("ci")
@pytest.mark.parametrize("archive", ["every-table/every-table", "v1.4.14/monday"])
def test_at_returns_the_object_of_a_row(archive: str, opened: Callable[[str], snapkit.Snapshot]) -> None:
    snapshot = opened(archive)
    for table in snapshot.tables.index:
        frame = snapshot.table(table, [])
        expected: Any = list(snapshot.objects(table))
        if table == "time_table":  # one record has all rows
            expected = expected[0]
        assert len(expected) == len(frame)
        for position in range(0, len(frame), len(frame) // 100 + 1):
            found = snapshot.at(table, position)
            computed = {path.partition(".")[0] for paths in _COMPUTED.get(table, {}).values() for path in paths}
            assert found | dict.fromkeys(computed) == expected[position] | dict.fromkeys(computed)
        for position in (-1, len(frame)):
            with pytest.raises(NotInSnapshotError, match="has no row"):
                snapshot.at(table, position)


def test_the_limit_on_records_applies() -> None:
    with pytest.raises(LimitError):
        snapkit.open(forge.LITTLE, limits=snapkit.Limits(records=2))
