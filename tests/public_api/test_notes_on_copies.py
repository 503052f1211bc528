"""Each answer on a redacted or salvaged copy says so first, once, and in the same words. Originals get no note."""

import html
import re
import shutil
import warnings

import pytest

import snapkit
from snapkit.snapshot.series_arguments import SeriesWarning
from tests.cli import run
from tests.conftest import DATA

ORIGINALS = [DATA / "nightly/outage" / name for name in ("thursday.snap", "friday.snap")]
REDACTED = "is a redacted copy: its secrets, and many other values, are made up. Answers can miss"
SALVAGED = "is a salvaged copy: it may lack records. Jobs can look down"
KINDS = {"redacted": [REDACTED], "salvaged": [SALVAGED], "both": [REDACTED, SALVAGED], "repacked": [], "original": []}

COMMANDS = ["overview B", "inspect B", "show B jobs", "search A B web", "sizes B --against A", "who B --against A"]
COMMANDS += ["diff A B", "timeline A B", "triage A B", "why A B", "history jobs/shop/web A B", "report A B --json"]
FUNCTIONS = {
    "open": lambda _, b: snapkit.open(b).close(),
    "health": lambda _, b: snapkit.health(b),
    "cluster_overview": lambda _, b: snapkit.cluster_overview(b),
    "who_could": lambda a, b: snapkit.who_could(b, "submit-job", since=a),
    "compare": snapkit.compare,
    "actions": snapkit.actions,
    "timeline": snapkit.timeline,
    "triage": snapkit.triage,
    "why": lambda a, b: snapkit.why(None, a, b),
    "handout": snapkit.handout,
    "serve": lambda _, b: snapkit.serve(b).close(),
    "Backups": lambda a, b: snapkit.Backups([a, b]).close(),
}
WIDGETS = {
    "explorer": lambda _, b: snapkit.browse(b),
    "changes": snapkit.browse,
    "timeline": lambda a, b: snapkit.browse([a, b]),
}


@pytest.fixture(scope="module", params=KINDS)
def series(request, tmp_path_factory):
    """Return two files, and the sentences that an answer on them has."""
    kind, folder = request.param, tmp_path_factory.mktemp("series")
    files = []
    for original in ORIGINALS:
        file = shutil.copy(original, folder / f"0-{original.name}")
        if kind in ("salvaged", "both"):
            file.write_bytes(original.read_bytes()[:-1500])
        if kind in ("salvaged", "both", "repacked"):
            run("verify", file, "--salvage", file := folder / f"1-{original.name}")
        if kind in ("redacted", "both"):
            snapkit.redact_snapshot(file, file := folder / f"2-{original.name}", key=b"a key for this test only")
        files.append(file)
    return files, KINDS[kind]


def sentences_in(text):
    return re.findall(f"{REDACTED}|{SALVAGED}", html.unescape(text))


def warnings_of(function, *arguments):
    with warnings.catch_warnings(record=True, action="always", category=SeriesWarning) as caught:
        function(*arguments)
    return "\n".join(str(warning.message) for warning in caught)


@pytest.mark.runs("ci", cases=20)
@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_begins_with_the_note(command, series):
    (a, b), expected = series
    ran = run(*({"A": a, "B": b}.get(word, word) for word in command.split()))
    assert sentences_in(ran.err.partition("\n")[0]) == expected
    assert sentences_in(ran.err) == expected


@pytest.mark.runs("ci", cases=20)
@pytest.mark.parametrize("function", FUNCTIONS)
def test_a_function_warns_once(function, series):
    files, expected = series
    assert sentences_in(warnings_of(FUNCTIONS[function], *files)) == expected


@pytest.mark.parametrize("widget", WIDGETS)
def test_a_widget_begins_with_the_note_and_does_not_warn(widget, series):
    files, expected = series
    with warnings.catch_warnings(action="error", category=SeriesWarning):
        browser = WIDGETS[widget](*files)
    assert sentences_in(getattr(browser.widget.children[0], "value", "")) == expected
    assert sentences_in(browser.to_html().partition("</p>")[0]) == expected


def test_an_open_snapshot_shows_the_note(series):
    (_, file), expected = series
    with snapkit.open(file) as snapshot:
        assert sentences_in(repr(snapshot)) == expected


def test_the_first_screen_of_the_report_has_the_note_and_calls_no_copy_intact(series):
    files, expected = series
    header = snapkit.handout(files).to_html().partition("</header>")[0]
    assert sentences_in(header) == expected
    assert ("Both files are intact" in header) == (not expected)


def test_copies_with_other_keys_are_not_compared_without_a_word(tmp_path):
    for original in ORIGINALS:
        snapkit.redact_snapshot(original, tmp_path / original.name, profile="training")
    assert REDACTED in run("fleet", "history", tmp_path, "jobs/default/blog").err
    assert "Unless they were redacted with one key" in run("triage", tmp_path).err.splitlines()[0]
