"""A request decodes only what it returns, and neither a slow read nor a slow write blocks other reads."""

from __future__ import annotations

import errno
import hashlib
import json
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

import snapkit
from snapkit import archive
from snapkit.emulator.api import ApiError
from snapkit.emulator.api.core import Api, Server, Session
from snapkit.emulator.api.lists import _from_token
from snapkit.emulator.api.table import Table
from snapkit.emulator.cluster import SimulatedCluster
from snapkit.emulator.state import ServedState, chunks
from snapkit.snapshot import Snapshot
from snapkit.snapshot.edit import edited
from tests.conftest import path_of

FRIDAY = path_of("v2.0.5/friday")
TIMEOUT = 60  # seconds; reached only if a test fails


@pytest.fixture
def cluster():
    cluster = SimulatedCluster(FRIDAY, server=Server("id", "127.0.0.1", 0, "2.0.5"), session=Session())
    yield cluster
    cluster.close_state()


def send(cluster, path, method="GET", body=None, **query):
    content = json.dumps(body).encode() if body else b""
    return cluster.answer(method, f"/v1/{path}", {"namespace": "*", **query}, cluster.token, content)[0]


@pytest.fixture
def decoded(monkeypatch):
    """The number of decoded objects, by table."""
    counts = Counter()
    objects = Snapshot.objects

    def counting(self, table, *args, **options):
        for item in objects(self, table, *args, **options):
            counts[table] += 1
            yield item

    monkeypatch.setattr(Snapshot, "objects", counting)
    return counts


@pytest.mark.parametrize(
    ("path", "query", "expected"),
    [
        ("allocations", {}, {"allocs": 2}),
        ("allocations", {"reverse": "true", "next_token": "100.0"}, {"allocs": 2}),
        ("allocations", {"filter": "CreateIndex != 1"}, {"allocs": 3 + 2}),  # the filter also finds the next page
        ("evaluations", {"status": "complete"}, {"evals": 2}),
        ("evaluations/count", {}, {}),
        ("deployments", {}, {"deployments": 2}),
        ("jobs", {}, {"jobs": 2, "job_summaries": 2}),
        ("jobs/statuses", {}, {}),
        ("nodes", {}, {"nodes": 2}),
        ("acl/tokens", {}, {"acl_tokens": 2}),
    ],
)
def test_a_page_decodes_only_its_objects(cluster, decoded, path, query, expected):
    send(cluster, path, per_page="2", **query)
    assert decoded == expected


def test_a_search_decodes_nothing(cluster, decoded):
    assert send(cluster, "search", "POST", {"Context": "all"}).body["Matches"]["allocs"]
    assert not decoded


def test_a_404_computes_no_suggestions(cluster, decoded, monkeypatch):
    monkeypatch.setattr("snapkit.snapshot.snapshot.suggest", lambda *_: pytest.fail("suggested"))
    for path in ("job/missing", "allocation/00000000-0000-0000-0000-000000000000", "var/missing"):
        with pytest.raises(ApiError) as error:
            send(cluster, path, namespace="shop")
        assert error.value.status == 404
    assert not decoded


@pytest.mark.parametrize("reverse", [False, True])
def test_a_page_begins_where_a_scan_finds_its_token(reverse):
    keys = [(namespace, job) for namespace in ("a", "a-b", "a-b-c", "b") for job in ("-", "m", "z")]
    rows = [{"Namespace": namespace, "ID": job} for namespace, job in sorted(keys, reverse=reverse)]
    for hidden in ("", "a", "a-b"):
        visible = [row for row in rows if row["Namespace"] != hidden]
        tokens = [f"{row['Namespace']}.{row['ID']}" for row in visible]
        for token in [*map(".".join, keys), "0", "a", "a-b.n", "zz"]:
            reached = [each <= token if reverse else each >= token for each in tokens]
            start = [*reached, True].index(True)
            page = _from_token(token, rows, visible.__contains__, ("Namespace", "ID"), reverse)
            assert list(page) == visible[start:]


def test_rows_tolerate_invalid_utf8():
    with snapkit.open(FRIDAY) as snapshot:
        state = b"".join(edited(snapshot, {"allocs": lambda alloc: not alloc.update({b"JobID": b"\xff"})}))
    with snapkit.open(state) as snapshot:
        table = Table(snapshot, "allocs")
        assert len(table.where(JobID="\N{REPLACEMENT CHARACTER}")) == len(snapshot.allocs)


@contextmanager
def paused(monkeypatch, owner, method, request):
    """Run a request in a thread, and hold it at the first call of a method until the block ends."""
    reached, resume = threading.Event(), threading.Event()
    original = getattr(owner, method)

    def waiting(*args, **options):
        if not reached.is_set():
            reached.set()
            assert resume.wait(TIMEOUT), "the block waited for the paused request"
        return original(*args, **options)

    monkeypatch.setattr(owner, method, waiting)
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(request)
        try:
            assert reached.wait(TIMEOUT)
            yield future
        finally:
            resume.set()


def test_a_slow_read_blocks_nothing_and_keeps_its_state(cluster, monkeypatch):
    old_state = cluster._state
    with paused(monkeypatch, Table, "decode", lambda: send(cluster, "jobs")) as slow:
        assert send(cluster, "acl/tokens").body
        cluster.sleep()
        send(cluster, "job/web", "DELETE", namespace="shop", purge="true")
        assert "web" not in [job["ID"] for job in send(cluster, "jobs", namespace="shop").body]
        assert old_state.is_loaded
    assert ("shop", "web") in [(job["Namespace"], job["ID"]) for job in slow.result().body]
    file, _ = old_state.archive()
    assert file.closed


def put_variable(cluster, path, **query):
    return send(cluster, f"var/{path}", "PUT", {"Items": {"a": "b"}}, namespace="shop", **query)


def test_a_write_is_archived_only_for_a_download_or_before_unloading(cluster, monkeypatch):
    archived = []
    write_to = archive.write_to
    monkeypatch.setattr(archive, "write_to", lambda *arguments: archived.append(write_to(*arguments)))
    put_variable(cluster, "new/a")
    index = put_variable(cluster, "new/b").index
    assert archived == []

    cluster.sleep()
    assert (cluster._state.is_loaded, len(archived)) == (False, 1)
    assert len(send(cluster, "vars", prefix="new").body) == 2
    file, digest = cluster.archive()
    with file:
        content = b"".join(chunks(file))
    assert (hashlib.sha256(content).digest(), len(archived)) == (digest, 1)
    with snapkit.open(content) as downloaded:
        assert downloaded.meta.index == index


def test_a_write_that_can_not_be_archived_stays_in_memory(cluster, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    put_variable(cluster, "new")
    monkeypatch.setattr(archive, "write_to", fail)
    cluster.sleep()
    assert len(send(cluster, "vars", prefix="new").body) == 1


def test_a_slow_write_does_not_block_reads(cluster, monkeypatch):
    with paused(monkeypatch, ServedState, "changed", lambda: put_variable(cluster, "new")) as write:
        assert send(cluster, "vars", prefix="new").body == []
    assert send(cluster, "vars", prefix="new").body[0]["ModifyIndex"] == write.result().index


def test_an_overtaken_write_loses_no_update(cluster, monkeypatch):
    with paused(monkeypatch, Api, "put", lambda: put_variable(cluster, "new/slow")) as slow:
        fast = put_variable(cluster, "new/fast")
    assert slow.result().index == fast.index + 1
    assert [variable["Path"] for variable in send(cluster, "vars", prefix="new").body] == ["new/fast", "new/slow"]


def test_an_overtaken_check_and_set_conflicts(cluster, monkeypatch):
    with paused(monkeypatch, Api, "put", lambda: put_variable(cluster, "new", cas="0")) as slow:
        assert put_variable(cluster, "new", cas="0").status == 200
    assert slow.result().status == 409
