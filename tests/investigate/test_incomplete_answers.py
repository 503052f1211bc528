"""`search` and `report` read all backups of a directory, and say so if they could not read a part."""

import html
import json
import re
import shutil
from pathlib import Path

import fsspec
import pyrage
import pytest

import snapkit
from snapkit._internal.raftlog.entries import read_entries, write_entries
from snapkit.snapshot.series_arguments import SeriesWarning
from tests.cli import failed, run
from tests.conftest import DATA

WEEK, SERVER, OLD = DATA / "nightly/intrusion", DATA / "who-did-it/server", DATA / "v1.8.4"
MINER = "Job metrics-agent looks like a cryptominer."
INCOMPLETE = "snapkit: The search is incomplete, so matches may be missing."
#: Ways in which a backup can't be read -> a function that writes it, and a part of the reason.
FAULTS = {
    "truncated.snap": (lambda path, content: path.write_bytes(content[:9000]), "ends unexpectedly"),
    "empty.snap": (lambda path, content: path.touch(), "empty"),
    "dangling.snap": (lambda path, content: path.symlink_to("gone"), "can't be read"),
    "encrypted.snap.age": (lambda path, content: path.write_bytes(encrypted(content)), "identity"),
}


def encrypted(content):
    return pyrage.encrypt(content, [pyrage.x25519.Identity.generate().to_public()])


@pytest.fixture(autouse=True)
def week(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("all/prod").mkdir(parents=True)
    for day in ("tuesday", "wednesday", "friday"):
        shutil.copy(WEEK / f"{day}.snap", "all/prod")


def add_fault(name):
    write, reason = FAULTS[name]
    write(Path("all/prod", name), (WEEK / "thursday.snap").read_bytes())
    return reason


def files_with_hits(ran):
    return {Path(row["File"]).name for row in json.loads(ran.out)}


def first_screen(page):
    return html.unescape(re.sub("<[^>]+>", " ", page.partition("<header>")[2].partition("</header>")[0]))


def damaged_server():
    """Return a copy of the server whose log has lost the registration of the miner."""
    shutil.copytree(SERVER, "server")
    with Path("server/raft/raft.db").open("r+b") as file:
        file.seek(19 * 4096)
        file.write(bytes(2 * 4096))
    return "server"


@pytest.mark.parametrize("name", ["all/prod", "all/prod/", "all/*", "all/*/"])
def test_search_reads_all_backups_of_a_directory(name):
    ran = run("search", name, "stratum", "--json")
    assert (ran.status, ran.err, files_with_hits(ran)) == (0, "", {"wednesday.snap"})


def test_search_and_report_read_all_backups_in_a_bucket(tmp_path):
    url = f"memory://{tmp_path.name}/"
    bucket = fsspec.filesystem("memory")
    for file in Path("all/prod").iterdir():
        bucket.pipe(url + file.name, file.read_bytes())
    bucket.pipe(url + "cut.snap", (WEEK / "monday.snap").read_bytes()[:9000])
    try:
        found, report = run("search", url, "stratum", "--json"), run("report", url, "-o", "report.html")
    finally:
        bucket.rm(url, recursive=True)
    assert (found.status, files_with_hits(found)) == (2, {"wednesday.snap"})
    assert (report.status, MINER in report.out) == (2, True)


@pytest.mark.parametrize("name", FAULTS)
def test_a_bad_file_hides_no_match_and_is_no_file_without_one(name):
    reason = add_fault(name)
    ran = run("search", "all/prod", "stratum", "--json")
    assert (ran.status, files_with_hits(ran)) == (2, {"wednesday.snap"})
    assert re.search(f"Not searched: all/prod/{name}: .*{reason}", ran.err)
    ran = run("search", "all/prod", "no-such-text")
    assert (ran.status, ran.out, ran.err.splitlines()[-1]) == (2, "", INCOMPLETE)


def test_an_encrypted_file_that_is_only_named_like_the_backups_counts_too():
    Path("dated").mkdir()
    shutil.copy(WEEK / "tuesday.snap", "dated/2026-11-10.snap")
    Path("dated/2026-11-11.age").write_bytes(encrypted((WEEK / "wednesday.snap").read_bytes()))
    for ran in (run("search", "dated", "stratum"), run("report", "dated", "--json")):
        assert (ran.status, ran.err.count("dated/2026-11-11.age: The snapshot is encrypted")) == (2, 1)


def test_an_argument_without_files_hides_no_match():
    ran = run("search", "all/prod", "all/none-*.snap", "stratum", "--json")
    assert (ran.status, files_with_hits(ran)) == (2, {"wednesday.snap"})
    assert "No file matches" in ran.err


def test_each_of_several_bad_files_is_named_and_a_log_is_still_searched():
    for name in FAULTS:
        add_fault(name)
    ran = run("search", *(f"all/prod/{name}" for name in FAULTS), "stratum", "--log", SERVER, "--json")
    assert (ran.status, files_with_hits(ran)) == (2, {"raft.db"})
    assert all(f"Not searched: all/prod/{name}" in ran.err for name in FAULTS)


def test_a_misspelled_table_is_one_error_for_all_files():
    assert "Did you mean jobs" in failed(run("search", "all/prod", "stratum", "--table", "jbos"))


def test_variables_without_their_key_are_not_taken_for_no_match():
    files = OLD / "*.snap"
    ran = run("search", files, "rotated")
    assert (ran.status, ran.out) == (2, "")
    [note, error] = ran.err.splitlines()
    assert all(part in note for part in ("can't be decrypted", "monday.snap", "tuesday.snap", "--keystore DIR"))
    assert "--table" in error
    assert run("search", files, "rotated", "--table", "jobs") == (1, "0 rows\n", "")
    ran = run("search", files, "rotated", "--keystore", OLD / "keystore", "--json")
    assert (ran.status, ran.err, files_with_hits(ran)) == (0, "", {"tuesday.snap"})
    assert "The keystore can't be read" in failed(run("search", files, "rotated", "--keystore", "none"))


def test_a_data_directory_is_searched_with_its_own_keystore():
    shutil.copytree(max((OLD / "raft-snapshots").iterdir()), "server/raft/snapshots/2-132-1795471921572")
    assert run("search", "server", "rotated").status == 2
    shutil.copytree(OLD / "keystore", "server/keystore")
    assert run("search", "server", "rotated").status == 0


def test_a_log_is_searched_with_the_root_keys_of_its_entries_or_of_the_backups():
    with snapkit.open(SERVER) as snapshot:
        value = max(snapshot.unlock()["Items"].iloc[0].values(), key=len)
    shutil.copy(SERVER / "raft/raft.db", "raft.db")
    assert files_with_hits(run("search", value, "--log", "raft.db", "--json")) == {"raft.db"}
    without_keys = [entry for entry in read_entries(Path("raft.db")).entries if b"WrappedKeys" not in entry.data]
    Path("raft.db").unlink()
    write_entries(Path("raft.db"), without_keys)
    ran = run("search", value, "--log", "raft.db")
    assert (ran.status, ran.out) == (2, "")
    assert re.search("can't be decrypted: the items of .* variable writes? in raft.db", ran.err)
    ran = run("search", SERVER.parent / "*.snap", value, "--log", "raft.db", "--json")
    assert (ran.status, "raft.db" in files_with_hits(ran)) == (0, True)


@pytest.mark.runs("always")
def test_a_damaged_log_is_not_taken_for_no_match():
    server = damaged_server()
    assert run("search", "no-such-text", "--log", SERVER).status == 1
    ran = run("search", "stratum", "--log", server)
    assert (ran.status, ran.out, ran.err.splitlines()[-1]) == (2, "", INCOMPLETE)
    backups = snapkit.Backups(SERVER.parent / "*.snap", allow_incomplete=True)
    with backups, pytest.warns(SeriesWarning) as caught:
        backups.search("stratum", log=server)
    assert any(re.match("Not searched: .*raft.db has lost", str(each.message)) for each in caught)


@pytest.mark.parametrize("name", ["all/prod", "all/*"])
def test_the_report_on_a_directory_names_the_miner_in_its_headline(name):
    ran = run("report", name, "-o", "report.html")
    assert (ran.status, ran.err) == (0, "")
    assert ran.out.startswith(f"report.html: {MINER}")


def test_the_report_on_the_sample_names_the_miner_in_its_headline():
    assert re.search(f"<h1[^>]*>{MINER}", run("report", WEEK).out)


@pytest.mark.parametrize("name", FAULTS)
def test_a_report_is_written_from_the_other_files_and_is_not_ok(name):
    add_fault(name)
    ran = run("report", "all/prod", "-o", "report.html", "--json")
    assert (ran.status, json.loads(ran.out)["ok"]) == (2, False)
    assert name in ran.err
    screen = first_screen(Path("report.html").read_text("ascii"))
    assert all(part in screen for part in (MINER, name, "1 of 4 files"))


def test_the_report_of_backups_is_not_ok_if_one_was_skipped():
    add_fault("truncated.snap")
    with pytest.warns(SeriesWarning, match="truncated.snap"), snapkit.Backups("all/prod") as backups:
        page = backups.handout()
    assert not page.ok
    assert "truncated.snap: DAMAGED" in page.headline


def test_a_report_that_lacks_a_file_says_so_first():
    add_fault("encrypted.snap.age")
    assert repr(snapkit.handout("all/prod")).startswith("<Handout INCOMPLETE: ")


def test_a_report_that_leaves_out_a_cluster_is_not_ok():
    shutil.copy(DATA / "nightly/outage/friday.snap", "all/prod/other.snap")
    ran = run("report", "all/prod", "-o", "report.html")
    assert (ran.status, MINER in ran.out) == (2, True)
    assert "all/prod/other.snap, from another cluster" in first_screen(Path("report.html").read_text("ascii"))


def test_a_report_does_not_vouch_for_a_damaged_log():
    server = damaged_server()
    ran = run("report", SERVER.parent / "*.snap", "--log", server, "-o", "report.html", "--json")
    assert (ran.status, json.loads(ran.out)["ok"]) == (2, False)
    screen = first_screen(Path("report.html").read_text("ascii"))
    assert "The Raft log has lost entries." in screen
    assert not re.search("No errors or warnings|No change was flagged for review|files are intact", screen)


@pytest.mark.runs("always")
def test_a_salvaged_copy_gives_no_complete_answer():
    Path("cut.snap").write_bytes((DATA / "nightly/outage/friday.snap").read_bytes()[:-1500])
    run("verify", "cut.snap", "--salvage", "part.snap")
    for ran in (run("search", "part.snap", "no-such-text"), run("report", "part.snap", "--json")):
        assert (ran.status, "the salvage of part.snap has lost" in ran.err) == (2, True)


@pytest.mark.runs("always")
def test_a_report_refuses_the_log_of_another_cluster():
    assert "cluster" in failed(run("report", "all/prod", "--log", SERVER, "-o", "report.html"))
    assert not Path("report.html").exists()


def test_a_report_replaces_none_of_its_inputs(monkeypatch, tmp_path):
    shutil.copytree(SERVER, "server")
    first, *_, last = sorted(SERVER.parent.glob("*.snap"))
    snapkit.unpack(first, "unpacked")
    Path("cut").write_bytes(last.read_bytes()[:5])
    Path("sealed").write_bytes(encrypted(b"no backup"))
    page = snapkit.handout("unpacked", "cut", "sealed", log="server")
    monkeypatch.chdir("all")
    inputs = [tmp_path / "cut", tmp_path / "sealed", *(tmp_path / "unpacked").iterdir()]
    for file in (*inputs, tmp_path / "server/raft/raft.db", *tmp_path.glob("server/raft/snapshots/*/*")):
        before = file.read_bytes()
        with pytest.raises(snapkit.SnapshotError, match="overwrite the input"):
            page.save(file, overwrite=True)
        assert file.read_bytes() == before
    for _ in range(2):
        page.save(tmp_path / "unpacked/report.html", overwrite=True)
