"""The report browser: the worst findings first, filters, and the verdict."""

from __future__ import annotations

import re

import pytest

import snapkit
from snapkit.findings import Finding, Report
from snapkit.jupyter.verify_browser import ReportBrowser
from tests.conftest import path_of
from tests.jupyter.widget_texts import texts

pytest.importorskip("ipywidgets")

NOTE = Finding("state.deletion", "note", "table jobs", "one was deleted", "nothing")
WARNING = Finding("refs.eval-job", "warning", "table evals, e1", "its job is not in the state", "it is collected")
ERROR = Finding("archive.hash", "error", "state.bin", "hash check failed", "Fetch it again")
REPORT = Report("s.snap", (NOTE, WARNING, ERROR, WARNING))


def order(text: str) -> list[str]:
    return re.findall(r"\d+ (?:error|warning|note)s?", text)


def test_the_worst_findings_come_first_with_their_advice() -> None:
    browser = snapkit.browse(REPORT)
    browser.view.value = "every"
    assert list(browser.grid.frame["Severity"]) == ["error", "warning", "warning", "note"]
    assert order(browser.to_html())[-3:] == ["1 error", "2 warnings", "1 note"]
    assert "it would not restore, or data would be lost" in browser.to_html()
    assert browser.mark() is None
    browser.grid._receive(None, {"ask": "choose", "version": browser.grid._version, "place": 0}, None)
    for part in (ERROR.check, ERROR.place, ERROR.message, ERROR.advice):
        assert part in browser.detail.value
    mark = browser.mark()
    assert mark is not None
    assert (mark.title, mark.facts["Advice"]) == (f"{ERROR.place}: {ERROR.message}", ERROR.advice)


def test_findings_of_one_kind_are_one_row() -> None:
    browser = snapkit.browse(REPORT)
    assert browser.grid.frame[["Severity", "Count"]].to_numpy().tolist() == [["error", 1], ["warning", 2], ["note", 1]]
    browser.grid._receive(None, {"ask": "choose", "version": browser.grid._version, "place": 1}, None)
    assert browser.view.value == "every"
    assert len(browser.grid.positions) == 2, "the table lists the findings of the chosen kind"
    browser.view.value = "kind"
    assert len(browser.grid.positions) == 3


def test_a_finding_links_to_its_object() -> None:
    browser = snapkit.browse(snapkit.verify(path_of("v2.0.5/thursday")))
    browser.view.value = "every"
    places = [finding.place for finding in browser._findings]
    for place, title in {
        "table evals, 172e55ba-2f5d-2064-e9c3-e044a7e3f54a": "evals",
        "table variables": "variables",
    }.items():
        message = {"ask": "choose", "version": browser.grid._version, "place": places.index(place)}
        browser.grid._receive(None, message, None)
        assert not browser.object_buttons[0].disabled
        browser.object_buttons[0].click()
        assert f"<b>{title}</b>" in "".join(texts(browser.object))
    gone = snapkit.browse(Report("gone.snap", (WARNING,)))
    gone.grid._receive(None, {"ask": "choose", "version": gone.grid._version, "place": 0}, None)
    gone.object_buttons[0].click()
    assert 'role="alert"' in gone.object.children[0].value


def test_a_report_without_findings_has_no_filter() -> None:
    browser = ReportBrowser(Report("s.snap", ()))
    assert "<p>No findings.</p>" in "".join(texts(browser.widget))
    assert browser.grid.widget not in browser.widget.children[1].children[0].children
    assert "No error was found." in browser.to_html()


def test_reports_of_a_valid_and_a_damaged_archive() -> None:
    sound = ReportBrowser(snapkit.verify(path_of("v2.0.5/thursday").read_bytes()))  # Bytes have no mode.
    assert "No error was found." in sound.to_html()
    assert "default/metrics-agent" in sound.to_html()
    damaged = bytearray(path_of("v2.0.5/thursday").read_bytes())
    damaged[20_000] ^= 1
    assert "It would not restore" in ReportBrowser(snapkit.verify(damaged)).to_html()


def test_html_in_an_archive_is_escaped() -> None:
    evil = "<script>alert('x')</script>\u202e"
    browser = ReportBrowser(Report(evil, (Finding(evil, "error", evil, evil, evil),) * 30, version_range=evil))
    browser._open(0)
    for shown in (browser.to_html(), browser.detail.value, repr(browser)):
        assert "\u202e" not in shown
        assert "<script" not in shown or shown == repr(browser)
    assert "and 18 more" in browser.to_html()


def test_very_long_texts_are_shortened() -> None:
    long = "x" * 1_000_000
    browser = ReportBrowser(Report("s.snap", (Finding("archive.hash", "error", long, long, long),)))
    browser._open(0)
    for shown in (browser.to_html(), browser.detail.value, browser.report._repr_html_()):
        assert "x" * 400 in shown
        assert len(shown) < 10_000
    assert long in browser.report.to_html()
