"""Tests which case a view continues, what its bar writes, and the export."""

import shutil
from pathlib import Path

import pytest

import snapkit
from tests.conftest import path_of

pytest.importorskip("anywidget")

from snapkit.jupyter.viewer import show
from tests.jupyter.controls import select

PROD, STAGING = "case-prod-5bce230d.jsonl", "case-staging-69bd93f6.jsonl"


@pytest.fixture(autouse=True)
def backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "backups").mkdir()
    monkeypatch.chdir(tmp_path / "backups")
    for folder, week in {"prod": "intrusion", "staging": "outage"}.items():
        Path(folder).mkdir()
        for day in ("tuesday", "wednesday"):
            shutil.copyfile(path_of(f"nightly/{week}/{day}"), f"{folder}/{day}.snap")


def case_of(name: str) -> str:
    case = show(name).case.path
    if not name.endswith("cut.snap"):
        assert snapkit.browse(name).case.path == case, "a notebook in the same directory continues it"
    return str(case)


def cite(*files: str, case: str = "case.jsonl") -> None:
    for file in files:
        with snapkit.open(file) as snapshot:
            snapkit.Case(case).add(snapshot, "namespaces", "default")


def test_each_directory_and_each_cluster_has_its_own_case() -> None:
    shutil.copytree("prod", "clone")
    shutil.copyfile("staging/tuesday.snap", "clone/stray.snap")
    files = [
        "prod/tuesday.snap",
        "prod/wednesday.snap",
        "staging/tuesday.snap",
        "clone/tuesday.snap",
        "clone/stray.snap",
    ]
    assert list(map(case_of, files)) == [PROD, PROD, STAGING, "case-clone-5bce230d.jsonl", "case-clone-69bd93f6.jsonl"]
    browser = show("prod", view="first")
    assert f">{PROD}<" in browser.case_name.value
    with snapkit.Backups("staging") as chosen:  # as in the notebook on forensics
        timeline = snapkit.browse(chosen.timeline, chosen)
    assert (str(timeline.case.path), timeline.has_case) == (STAGING, True)


@pytest.mark.parametrize("first", ["prod/cut.snap", "prod/tuesday.snap"])
def test_a_damaged_file_shares_the_case_of_its_neighbours(first: str) -> None:
    Path("prod/cut.snap").write_bytes(Path("prod/tuesday.snap").read_bytes()[:2_000])
    case = case_of(first)
    snapkit.Case(case).note("begun")
    assert [case_of("prod/cut.snap"), case_of("prod/wednesday.snap")] == [case, case]


@pytest.mark.parametrize("cited", [["prod/tuesday.snap"], ["prod/tuesday.snap", "staging/tuesday.snap"]])
@pytest.mark.parametrize("event", ["none", "pruned", "moved"])
def test_case_jsonl_is_continued_only_by_the_investigation_that_began_it(cited, event, monkeypatch) -> None:
    cite(*cited)
    if event == "pruned":
        Path("prod/tuesday.snap").unlink()
    if event == "moved":
        monkeypatch.chdir(Path.cwd().rename(Path.cwd().with_name("archive")))
    assert [case_of("prod/wednesday.snap"), case_of("staging/wednesday.snap")] == ["case.jsonl", STAGING]


def test_another_cluster_in_the_same_directory_does_not_continue_case_jsonl() -> None:
    cite("prod/tuesday.snap")
    shutil.copyfile("staging/tuesday.snap", "prod/stray.snap")
    assert case_of("prod/stray.snap") == "case-prod-69bd93f6.jsonl"


def test_a_case_with_only_notes_is_continued_if_it_can_be_of_no_other_directory() -> None:
    snapkit.Case().note("Called the on-call engineer")
    assert case_of("prod/tuesday.snap") == PROD
    shutil.rmtree("staging")
    assert case_of("prod/tuesday.snap") == "case.jsonl"


def test_a_case_that_cannot_be_written_is_reported_and_keeps_the_note() -> None:
    browser = snapkit.browse("prod/tuesday.snap", case="no/such/case.jsonl")
    browser.note.value = "suspicious"
    browser.add_button.click()
    assert ('role="alert"' in browser.case_message.value, browser.note.value) == (True, "suspicious")


def export(*notes: str) -> str:
    """Add notes, export the case from a new view, and return the message."""
    browser = show("prod/tuesday.snap")
    for note in notes:
        browser.case.note(note)
    browser.export_button.click()
    return str(browser.case_message.value)


def pages() -> dict[str, str]:
    return {path.name.removeprefix(Path(PROD).stem): path.read_text() for path in Path().glob("*.html")}


@pytest.mark.runs("always")
def test_the_main_name_has_the_current_export_and_an_edited_one_is_kept() -> None:
    assert "has no entries" in export()
    assert pages() == {}
    export("first")
    export("second")
    assert list(pages()) == [".html"]
    edited = pages()[".html"].replace("second", "edited")
    Path(PROD).with_suffix(".html").write_text(edited)
    assert "-earlier.html" in export("third")
    assert (pages()["-earlier.html"], "third" in pages()[".html"], len(pages())) == (edited, True, 2)


@pytest.mark.parametrize("other", ["text", "case", "link"])
def test_an_export_never_replaces_another_file(other: str) -> None:
    page = Path(PROD).with_suffix(".html")
    if other == "case":
        snapkit.Case("other.jsonl").note("other")
        snapkit.Case("other.jsonl").save(page)
    elif other == "link":
        Path("mine.txt").write_text("mine")
        page.symlink_to("mine.txt")
    else:
        page.write_text("mine")
    before = page.read_text()
    export("first")
    assert "left as it is" in export("second")
    assert (pages()[".html"], "second" in pages()["-2.html"], len(pages())) == (before, True, 2)


@pytest.mark.parametrize("note", ["", "suspicious"])
def test_an_entry_whose_answer_was_lost_with_the_kernel_is_not_written_again(note: str) -> None:
    draft = {"id": "a", "text": note, "after": 0}
    for is_new_kernel in (False, True):
        browser = show("prod", view="first")
        select(browser, 0)
        if is_new_kernel and note:
            browser._receive_note(None, {"ask": "check", **draft}, None)
            assert "Your last note is entry 1" in browser.case_message.value
        for _ in range(2):
            browser._receive_note(None, {"ask": "add", **draft}, None)
            browser.add_button.click()
    assert [entry["note"] for entry in snapkit.Case(PROD).entries] == [note]
