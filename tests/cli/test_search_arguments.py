"""`snapkit search` tells its text from its files, and does not request the text as a URL."""

import shutil
import tarfile
import threading
from contextlib import suppress
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest

from snapkit.cli.commands.search_arguments import files_and_text
from snapkit.errors import SnapshotError
from tests.conftest import DATA, path_of

from . import failed, run

LOCAL = ["a.snap", "latest", "months", "months/may", "months/*/*", "all.tar", "server", "-", "a.snap latest"]
NAMED = ["typo.snap", "s3://ours/prod", "memory://ours/prod/", "https://ours.invalid/a.snap?key=1"]
URLS = ["https://x.invalid/x.sh", "http://x.invalid/cdn.snapshots/", "ftp://x.invalid/x", "stratum+tcp://x.invalid:1"]
URLS_LIKE_BACKUPS = ["s3://theirs", "ftp://x.invalid/", "https://x.invalid/loot.snap"]


@pytest.fixture(autouse=True)
def evidence(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("months/may").mkdir(parents=True)
    Path("web").mkdir()
    Path("web/sh").write_text("#!/bin/sh\n")
    for name in ("a.snap", "latest", "months/may/b.snap"):
        shutil.copy(path_of("v2.0.5/wednesday"), name)
    shutil.copytree(DATA / "who-did-it/server", "server")
    with tarfile.open("all.tar", "w") as tar:
        tar.add("a.snap")


def split(*words):
    return files_and_text(list(words), has_log=False)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("source", LOCAL + NAMED)
def test_a_url_is_the_text_if_it_is_last_and_is_refused_if_it_is_first(source):
    files = source.split()
    for url in URLS + URLS_LIKE_BACKUPS if source in LOCAL else URLS:
        assert split(*files, url) == (files, url)
        slash = "/" if url.endswith(".snap") and Path(source).is_dir() else ""  # Without it, the word is the text.
        with pytest.raises(SnapshotError, match="put the text last"):
            split(url, *f"{source}{slash}".split())
    assert split(*files, "stratum") == (files, "stratum")
    for word in () if "://" in source else ("stratum", "web"):
        assert split(word, *files) == split(*files, word) == (files, word)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("https://ours.invalid/a.snap", "web/sh"),
        ("https://ours.invalid/a.snap", URLS[0]),
        ("s3://ours/prod/", "other.snap"),
        ("https://ours.invalid/a.snap?key=1", "months"),
        ("s3://ours/a.snap.age", "server"),
        ("latest", "a.snap"),
        ("file:///backups/latest", "stratum"),
        *(("months/may", text) for text in ("a.snap", "", "http://[", "x" * 5000, "\0", "/**/x")),
    ],
    ids=lambda word: ascii(word[:30]),
)
def test_the_documented_order_works_with_a_text_that_looks_like_a_file(file, text):
    assert split(file, text) == ([file], text)


@pytest.mark.parametrize(
    "typed", ["a.snap", "a.snap URL latest", "a.snap URL URL", "x URL a.snap", "monhts/ URL", "a.snap latest months"]
)
def test_other_orders_are_refused(typed):
    with pytest.raises(SnapshotError, match="put the text last"):
        split(*typed.replace("URL", URLS[0]).split())


@pytest.mark.runs("always")
@pytest.mark.parametrize("typo", ["bakups", "bakups/", "bakups/*", "web"])
def test_a_mistyped_directory_does_not_make_a_file_of_a_url(typo):
    orders = [(url, typo) for url in [*URLS, "http://x.invalid:8080", "HTTP://x.invalid/*"]]
    for words in orders + [(typo, url) for url in URLS + URLS_LIKE_BACKUPS]:
        with suppress(SnapshotError):
            assert split(*words)[0] == [typo]


def test_the_address_of_the_cluster_is_a_file(monkeypatch):
    monkeypatch.setenv("NOMAD_ADDR", address := "http://ours.invalid:4646")
    assert split(address, "stratum") == split("stratum", address) == ([address], "stratum")


def test_only_the_file_gets_a_request(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    requested = set()

    class Handler(SimpleHTTPRequestHandler):
        def log_message(self, *_):
            requested.add(self.path)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        try:
            failed(run("search", f"{url}/x.sh", "a.snap"))
            assert "`snapkit search FILE TEXT`" in failed(run("grep", f"{url}/x.sh", "a.snap"))
            assert run("search", f"{url}/x.sh", "--log", "server").status == 1
            failed(run("search", f"{url}/x.sh", "bakups"))
            failed(run("search", "bakups", f"{url}/x.sh"))
            assert "download it first" in failed(run("search", f"{url}/latest", "stratum"))
            assert run("search", f"{url}/a.snap?key=1", f"{url}/x.sh").status == 1
        finally:
            server.shutdown()
    assert requested == {"/a.snap?key=1"}
