"""A report has all findings. Its displays and stored copies have the first of each check, and the total."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

import snapkit
from snapkit import checks
from snapkit.checks.evidence import record
from snapkit.findings import Finding, limit_findings
from snapkit.restore.rehearse import RehearsalFindings
from snapkit.runbooks.verdict import findings_table
from tests.support import forge

pytestmark = pytest.mark.runs("always")

CHECK = "state.field-type"
TOTAL = "found 300 times; the first 20 are listed"
DAMAGED = forge.archive(forge.state(*[forge.record(1, {"Namespace": "default", "ID": 7})] * 300))


def places(findings: list[dict[str, str]]) -> list[str]:
    return [finding["place"] for finding in findings if finding["check"] == CHECK]


@pytest.mark.runs("ci")
def test_the_result_has_all_findings() -> None:
    report = snapkit.verify(DAMAGED)
    expected = [f"state.bin record {number} (Job)" for number in range(1, 301)]
    assert list(report.findings.query("Check == @CHECK").Place) == expected
    assert places(report.to_json()["findings"]) == expected


def test_each_display_says_what_it_omits() -> None:
    report = snapkit.verify(DAMAGED)
    for text in (report.to_text(), report.to_html(), report.to_junit()):
        assert "record 20 (Job)" in text
        assert "record 21 (Job)" not in text
        assert TOTAL in text
    assert "(found 300 times)" in report.to_text(details=False)
    assert f"{len(report.findings) - 20} more findings" in report._repr_html_()
    assert (CHECK, "And 295 more.") in [row[1:3] for row in findings_table("", report.finding_list).rows]


@pytest.mark.runs("ci")
def test_a_limit_changes_the_list_and_the_text_but_not_the_counts() -> None:
    report = snapkit.verify(DAMAGED, most=50)
    assert len(places(report.to_json()["findings"])) == 51
    assert "record 50 (Job)" in report.to_text()
    assert report.summary == snapkit.verify(DAMAGED).summary


@pytest.mark.runs("ci")
def test_an_evidence_log_has_the_first_findings_and_the_total(tmp_path: Path) -> None:
    (tmp_path / "backups").mkdir()
    path, log = tmp_path / "backups" / "odd.snap", tmp_path / "evidence.jsonl"
    path.write_bytes(DAMAGED)
    report = snapkit.verify(path)
    record([report], log, arguments={}, now=datetime.now(UTC))
    assert TOTAL in log.read_text()
    assert "record 21 (Job)" not in log.read_text()
    assert json.loads(log.read_text())["sources"][0]["report"]["counts"] == report.to_json()["counts"]


@pytest.mark.runs("ci")
def test_a_hostile_file_cannot_fill_the_memory_with_findings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checks, "MAX_LISTED", 100)
    report = snapkit.verify(DAMAGED)
    assert places(report.to_json()["findings"])[99:] == ["state.bin record 100 (Job)", "and so on"]
    assert TOTAL in report.to_text()


def test_a_second_limit_keeps_the_total_and_the_order() -> None:
    findings = [Finding(check, "note", str(number), "", "") for number in range(5) for check in "ab"]
    once = list(limit_findings(findings, most=1))
    assert [(finding.check, finding.place) for finding in once] == [
        *(("a", "0"), ("b", "0")),
        *(("a", "and so on"), ("b", "and so on")),
    ]
    assert list(limit_findings(once, most=1)) == once
    assert list(limit_findings(limit_findings(findings, most=3), most=1)) == once


def test_the_findings_of_a_rehearsal_are_a_whole_frame_and_a_short_text() -> None:
    findings = RehearsalFindings(Finding("rehearse.missing", "error", f"job {n}", "", "") for n in range(300))
    assert list(findings.to_frame().Place) == [f"job {n}" for n in range(300)]
    for text in (repr(findings), str(findings)):
        assert TOTAL in text
        assert "job 20" not in text
    assert RehearsalFindings().to_frame().empty
    assert str(RehearsalFindings()) == "The rehearsal has no findings."


def test_a_negative_limit_is_refused() -> None:
    with pytest.raises(snapkit.SnapshotError, match="can't be negative"):
        snapkit.verify(DAMAGED, most=-1)


@pytest.mark.parametrize(("check", "rows"), [("check.job-down", 30), ("refs.alloc-node", 21)])
def test_a_runbook_keeps_the_advice_for_each_job_after_a_restore(check: str, rows: int) -> None:
    findings = [Finding(check, "error", f"job {number}", "It is down", f"Start {number}") for number in range(30)]
    assert len(findings_table("", findings).rows) == rows
