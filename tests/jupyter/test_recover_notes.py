"""The button Recover shows each note and warning that `snapkit recover --to` prints."""

from pathlib import Path

import pytest

import snapkit
from snapkit.jupyter.recover_button import StoredObject, recovered_files, recovery_form
from tests._internal.raftlog.disks import unpacked
from tests.cli import run
from tests.conftest import ROOT
from tests.jupyter.controls import text_of
from tests.restore.accidents import live

pytest.importorskip("ipywidgets")
pytestmark = pytest.mark.filterwarnings("ignore::snapkit._internal.source_notes.SeriesWarning")

THURSDAY = ROOT / "data/nightly/intrusion/thursday.snap"
VARIABLE = ("variables", ("payments", "psp/credentials"))


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def redacted():
    run("redact", THURSDAY, "<b>copy.snap")
    return "<b>copy.snap"


def salvaged():
    content = THURSDAY.read_bytes()
    Path("cut.snap").write_bytes(content[: len(content) * 9 // 10])
    run("verify", "cut.snap", "--salvage", "saved.snap")
    return "saved.snap"


def data_directory():
    return str(unpacked("1.11.3", Path("disk").absolute()))


def shown_by_button(file, table, key):
    with snapkit.open(file) as snapshot:
        return text_of(recovered_files(StoredObject(snapshot, table, key)))


@pytest.mark.parametrize(
    ("source", "words"), [(redacted, "are made up"), (salvaged, "salvaged copy"), (data_directory, "Raft log")]
)
def test_the_files_come_with_each_note_of_the_command(source, words):
    file = source()
    with snapkit.open(file) as snapshot:
        key = min(snapshot.records("jobs"))
    printed = run("recover", file, "/".join(["jobs", *key]), "--to", "files").err
    notes = [line.split(": ", 2)[2] for line in printed.splitlines()]
    above_result = shown_by_button(file, "jobs", key).partition("Wrote ")[0]
    assert words in printed
    assert [note for note in notes if note not in above_result] == []


@pytest.mark.runs("always")
def test_only_an_original_comes_with_the_advice_to_replace_a_variable():
    original = shown_by_button(THURSDAY, *VARIABLE)
    assert (original.startswith("Wrote "), "-force" in original) == (True, True)
    assert "-force" not in shown_by_button(redacted(), *VARIABLE)


def test_a_warning_about_the_written_files_is_shown(monkeypatch):
    monkeypatch.setattr("snapkit._internal.file_privacy.mode_if_shared", lambda _: 0o644)
    assert "is readable by other users" in shown_by_button(THURSDAY, *VARIABLE)


def test_the_form_for_a_cluster_keeps_the_note_on_a_copy():
    with live(THURSDAY) as client, snapkit.open(redacted()) as copy:
        assert "are made up" in text_of(recovery_form(StoredObject(copy, *VARIABLE), client, "12345678", list))
