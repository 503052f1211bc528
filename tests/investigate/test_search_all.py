"""`snapkit search` and `Backups.search()` on several backups and a Raft log."""

import io
import json
import re
import shutil
import warnings
from pathlib import Path

import cramjam
import pytest

import snapkit
from snapkit._internal.raftlog.entries import COMMAND, Entry, write_entries
from snapkit._internal.schema.codec import pack
from snapkit.snapshot import series
from snapkit.snapshot.series_arguments import SeriesWarning
from tests.cli import failed, run
from tests.conftest import DATA

SERVER = DATA / "who-did-it/server"
FILES = [f"week/{day}.snap" for day in ("monday", "wednesday", "friday")]


@pytest.fixture(autouse=True)
def week(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("week").mkdir()
    for file in FILES:
        shutil.copy(DATA / "nightly/intrusion" / Path(file).name, file)


def rows_of(*arguments):
    return json.loads(run("search", *arguments, "--json").out)


def log_rows(*arguments, log=SERVER):
    return [row for row in rows_of(*arguments, "--log", log) if row["Table"] == "log"]


def log_with(request):
    write_entries(Path("raft.db"), [Entry(7, 1, COMMAND, request, None)])
    return "raft.db"


def test_several_files_have_the_rows_of_each():
    wanted = [{"File": file, **row} for file in FILES for row in rows_of(file, "payments")]
    assert rows_of(*FILES, "payments") == wanted
    assert {row["File"] for row in rows_of("week/w*.snap", "stratum")} == {FILES[1]}
    assert rows_of("week", "payments") == wanted
    with snapkit.Backups("week") as backups:
        found = backups.search("payments")
    assert json.loads(found[list(wanted[0])].to_json(orient="records")) == wanted


@pytest.mark.filterwarnings("ignore:Not read")  # when they are opened
def test_a_damaged_file_hides_no_match_in_python():
    Path(FILES[2]).write_bytes(Path(FILES[2]).read_bytes()[:5000])
    backups = snapkit.Backups("week", allow_incomplete=True)
    with backups, pytest.warns(SeriesWarning, match=f"Not read: {FILES[2]}"):
        assert set(backups.search("stratum").File) == {FILES[1]}


@pytest.mark.filterwarnings("ignore:Not read")  # when they are opened
def test_older_backups_copies_and_unpacked_snapshots_are_named():
    assert run("redact", FILES[0], "week/shared.snap").status == 0
    snapkit.unpack(FILES[1], "week/unpacked")
    with snapkit.Backups("week", newest=1) as backups, pytest.warns(SeriesWarning, match="^Not read: ") as caught:
        assert backups.search("stratum").empty
    said = " ".join(str(warning.message) for warning in caught)
    for part in (*FILES[:2], "newest=3", "week/shared.snap", "week/unpacked"):
        assert part in said


def test_a_server_beside_the_backups_is_named_until_it_is_searched():
    with snapkit.Backups(SERVER.parent) as backups:
        with pytest.warns(SeriesWarning, match="^Not read: ") as caught:
            assert backups.search("stratum").empty
        assert any("log=" in str(warning.message) for warning in caught)
        with warnings.catch_warnings(action="error"):
            assert set(backups.search("stratum", log=SERVER).KeyText) == {"35"}


def test_a_list_of_texts_repeats_no_secret():
    with snapkit.Backups(DATA / "who-did-it/*.snap") as backups, snapkit.open_log(SERVER) as log:
        secret = log.get(35, reveal=True)["Body"]["AuthToken"]
        found = backups.search(["nothing like that", secret, re.compile("strat.m")], log=log)
        assert set(found.TextIndex[found.KeyText == "35"]) == {1, 2}
        assert secret not in found.to_csv()
        assert secret in backups.search(secret, log=SERVER, reveal=True).to_csv()
        with pytest.raises(snapkit.SnapshotError, match="empty"):
            backups.search([])


def test_a_search_leaves_a_long_series_compressed(monkeypatch):
    monkeypatch.setattr(series, "MAX_WHOLE_BYTES", 0)
    with snapkit.Backups("week") as backups:
        for _ in range(2):
            assert set(backups.search("stratum").File) == {FILES[1]}
            assert backups[1]._whole is None


@pytest.mark.parametrize("arguments", [["stratum"], ["METRICS-agent", "-i"], [r"svc-\w+|payments", "--regex"]])
def test_the_hits_in_a_log_are_those_in_its_entries(arguments):
    with snapkit.open_log(SERVER) as log:
        bodies = {index: log.get(index, reveal=True).get("Body") for index in range(log.first, log.last + 1)}
    wanted = {index for index, body in bodies.items() if re.search(arguments[0], json.dumps(body), re.IGNORECASE)}
    assert {row["Key"][0] for row in log_rows(*arguments)} == wanted != set()


def test_a_raft_snapshot_is_searched_once():
    assert sorted(map(str, rows_of(SERVER, "shop", "--log", SERVER))) == sorted(
        map(str, rows_of("shop", "--log", SERVER))
    )


def test_variables_in_a_log_are_decrypted():
    with snapkit.open(SERVER) as snapshot:
        value = max(snapshot.unlock()["Items"].iloc[0].values(), key=len)
    assert {(row["Path"][:9], row["Context"][:7]) for row in log_rows(value)} == {("Var.Items", "masked:")}


@pytest.mark.parametrize(
    "body",
    [
        {"Job": {"Payload": bytes(cramjam.snappy.compress_raw(b"a/b" * 40))}},
        {"Submission": {"VariableFlags": {"url": "a%2Fb" * 40}}},
        {"Alloc": [{"TaskStates": {"web": {"Events": [{"DisplayMessage": "a/b" * 40}]}}}]},
        {"NewField": "a/b" * 40},
    ],
)
def test_encoded_and_quoted_secrets_in_a_log_are_found_and_masked(body):
    [row] = log_rows("a/b" * 40, log=log_with(b"\x04" + pack(body)))
    assert (row["Key"], row["Context"][:7]) == ([7], "masked:")


def test_the_jobs_of_a_garbage_collection_are_found():
    jobs = b"\x81" + pack({"ID": "miner", "Namespace": "shop"}) + pack({"Purge": True})
    [row] = log_rows("miner", log=log_with(b"\x1a\x81" + pack("Jobs") + jobs))
    assert row["Context"] == "shop/miner"


def test_damage_in_a_data_directory_is_named():
    shutil.copytree(SERVER / "raft/snapshots", "snapshots")
    state = min(Path("snapshots").glob("*/state.bin"))
    state.write_bytes(state.read_bytes()[:100])
    write_entries(Path("raft.db"), [Entry(1, 1, COMMAND, b"\x04\x80", None), Entry(2, 1, COMMAND, b"\x04\xc1", None)])
    ran = run("search", "stratum", "--log", "raft.db")
    assert ran.status == 2
    assert "Not searched: the entries that raft.db has lost" in ran.err
    assert f"Not searched: {state.parent}" in ran.err


def test_a_log_has_no_tables():
    assert "--table" in failed(run("search", "stratum", "--log", SERVER, "--table", "jobs"))


INDICATORS = "\ufeffstratum\r\n\r\n  \r\nsvc-backup\r\n"


@pytest.mark.parametrize(
    ("encoding", "read"),
    [
        ("utf-8", lambda path: path.read_text(encoding="utf-8").splitlines(keepends=True)),
        ("utf-8", lambda path: path.read_text(encoding="cp1252").splitlines()),
        ("utf-8", lambda path: path.read_bytes().decode().split("\n")),
        ("utf-8", lambda path: path.read_bytes().splitlines(keepends=True)),
        ("utf-8", lambda path: io.StringIO(path.read_text(encoding="utf-8"))),
        ("utf-16-le", lambda path: io.BytesIO(path.read_bytes())),
    ],
    ids=["readlines", "Windows", "CR", "bytes", "open file", "UTF-16"],
)
def test_the_lines_of_a_file_find_the_same_as_a_list(encoding, read):
    Path("iocs.txt").write_bytes(INDICATORS.encode(encoding))
    with snapkit.Backups("week") as backups:
        plain, found = backups.search(["stratum", "svc-backup"]), backups.search(read(Path("iocs.txt")))
    assert set(found.TextIndex) == {0, 3}
    assert found.drop(columns="TextIndex").equals(plain.drop(columns="TextIndex"))


@pytest.mark.parametrize("space", [" ", "\t", "\N{NO-BREAK SPACE}", "\N{IDEOGRAPHIC SPACE}"])
def test_spaces_around_a_line_of_a_file_hide_no_hit(space):
    file = io.BytesIO(f"{space}stratum\nsvc-backup{space}\r\n".encode())
    with snapkit.Backups("week") as backups:
        assert backups.search(file).equals(backups.search(["stratum", "svc-backup"]))


def test_other_forms_of_a_file_get_a_warning_or_an_error():
    Path("iocs.txt").write_bytes(INDICATORS.encode("utf-16-le"))
    with snapkit.Backups("week") as backups, Path("iocs.txt").open(encoding="utf-8") as file:
        for texts, warning in (("stratum\nsvc-backup\n", "line break"), (["stratum \n"], "space")):
            with pytest.warns(SeriesWarning, match=warning):
                backups.search(texts)
        for texts, error in ((Path("iocs.txt"), r"open\(FILE\)"), (file, '"rb"'), (["\n", ""], "is empty")):
            with pytest.raises(snapkit.SnapshotError, match=error):
                backups.search(texts)
