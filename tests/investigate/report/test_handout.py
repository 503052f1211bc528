"""The HTML report: complete, without secrets, small, accessible, and always the same for the same snapshots."""

from __future__ import annotations

import hashlib
import re
import stat
from collections.abc import Callable
from datetime import UTC, datetime
from functools import cache
from io import BytesIO
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import snapkit
from snapkit.analysis.sizes import sizes
from snapkit.errors import SnapshotError, SourceError, TargetExistsError
from snapkit.investigate.report.handout import Handout, handout
from snapkit.investigate.report.sections import FIELDS, LARGEST, ROWS
from snapkit.investigate.report.timeline_svg import LINES, timeline_svg
from tests.conftest import DATA, RAFT_DIRECTORIES, oracle, path_of
from tests.support import forge, samples
from tests.support.html_tables import Page
from tests.support.odd_input import SMALL, odd_records, real_state
from tests.support.planted_secrets import records, shows

WEDNESDAY, THURSDAY, FRIDAY = (path_of(f"v2.0.5/{day}") for day in ("wednesday", "thursday", "friday"))
ONE = ["overview", "verdict", "triage", "about", "tables", "sizes", "timeline", "tokens", "page"]
TWO = [*ONE[:3], "actions", ONE[3], "changes", *ONE[4:-1], "rights", "page"]


@cache
def made(*days: str) -> Handout:
    return handout(*(path_of(f"v2.0.5/{day}") for day in days), key="fixed")


@cache
def read(*days: str) -> Page:
    return Page(made(*days).to_html())


def ids(page: Handout) -> list[str]:
    return [section.id for section in page.sections]


# -- content


def test_a_report_on_one_snapshot_has_its_description_and_findings() -> None:
    found, report = read("friday"), snapkit.verify(FRIDAY)
    assert ids(made("friday")) == ONE
    assert "Ok." in found.text
    assert report.summary in found.text
    findings = [[f.severity, f.check, f.place, f.message, f.advice] for f in report.finding_list]
    assert found.tables["Findings"][1:] == findings
    about = {row[0]: row[1] for row in found.tables["Facts"]}
    meta = oracle("v2.0.5/friday", "inspect")["Meta"]
    assert about["Snapshot"] == meta["ID"]
    assert about["Raft"] == f"index {meta['Index']}, term {meta['Term']}"
    assert about["Taken"] == "2026-11-23 22:09:20 UTC"
    assert all(server["ID"] in about["Servers"] for server in meta["Configuration"]["Servers"])
    assert about["state.bin"] == f"{report.members[1].size:,} bytes, SHA-256 {report.members[1].sha256}"


def test_a_report_has_the_findings_of_triage_and_the_hash_of_each_file() -> None:
    found = read("tuesday", "wednesday")
    leads = snapkit.triage(path_of("v2.0.5/tuesday"), WEDNESDAY).findings.to_dict("records")
    assert leads
    rows = found.tables["Triage findings"][1:]
    assert [row[0] for row in rows] == [lead["Severity"] for lead in leads]
    assert all(lead["Title"] in row[1] and lead["Why"] in row[2] for lead, row in zip(leads, rows, strict=True))
    hashes = [hashlib.sha256(path_of(f"v2.0.5/{day}").read_bytes()).hexdigest() for day in ("tuesday", "wednesday")]
    assert ["SHA-256 of the file", *hashes] in found.tables["Facts"]


def test_the_sizes_of_tables_equal_nomad_s() -> None:
    rows = read("friday").tables["Tables by size"][1:]
    data = {s["Name"]: (f"{s['Count']:,}", f"{s['Sum']:,}") for s in oracle("v2.0.5/friday", "inspect")["Stats"]}
    assert {name: (count, size) for _, name, count, size, _ in rows} == data
    assert rows[0][-1] == "54.0%"


def test_sizes_timeline_and_tokens_equal_those_of_the_library() -> None:
    tables = read("friday").tables
    with snapkit.open(FRIDAY) as snap:
        by_job = sizes(snap, "job")
        events = snap.timeline()
    assert tables["Jobs by size"][1][:4] == ["shop", "web", "39", f"{by_job['Bytes'].iloc[0]:,}"]
    shown = tables["Events in order"][1:]
    assert [row[2] for row in shown] == list(events["Message"].tail(ROWS))
    assert shown[-1][:2] == ["2026-11-24 06:08:19", "acl_token.expires"]
    [picture] = re.findall("<svg.*?</svg>", made("friday").to_html().partition("<figure>")[2])
    assert picture.count("<g>") == min(events["Kind"].nunique(), LINES)
    may = {row[0]: row[2] for row in tables["Tokens, workloads and anonymous access"]}
    assert may["Bootstrap Token"] == may["break glass"] == "everything (management)"
    assert may["pager"] == "submit jobs, run commands in allocations"
    assert "intern" not in may


def test_a_cluster_that_everybody_can_change_is_reported() -> None:
    rows = {row[0]: row for row in read("wednesday").tables["Tokens, workloads and anonymous access"]}
    assert rows["Anonymous Token"][1:4] == [
        "anonymous",
        "submit jobs, run commands in allocations, drain nodes",
        "anonymous",
    ]
    assert "svc-backup" in rows


def test_a_cluster_without_acls_is_explained() -> None:
    page = Page(handout(forge.archive(forge.LITTLE)).to_html())
    [row] = page.tables["Tokens, workloads and anonymous access"][1:]
    assert row[:3] == ["Anonymous Token", "anonymous", "everything (management)"]
    assert "ACLs were disabled or not bootstrapped" in row[3]


def test_a_report_on_two_snapshots_has_the_changes() -> None:
    found = read("wednesday", "thursday")
    assert ids(made("wednesday", "thursday")) == TWO
    changes = snapkit.compare(WEDNESDAY, THURSDAY)
    assert changes.headline in found.text
    objects = found.tables["Objects that changed"][1:]
    assert [(row[0], row[1]) for row in objects] == list(
        zip(changes.objects["Change"], changes.objects["Table"], strict=True)
    )
    [policy] = [row for row in objects if row[2] == "anonymous"]
    assert '-namespace "*" { policy = "write" }' in policy[3]
    assert any(row[0] == "removed" and "svc-backup" in row[2] for row in objects)
    rights = found.tables["Added and removed permissions"][1:]
    assert ["removed", "anonymous", "Anonymous Token", "node", "", "write", "anonymous"] in rights
    grown = {row[0]: row for row in found.tables["Tables by growth"]}
    assert grown["acl_tokens"][1:3] == ["6", "5"]
    kinds = [row[1] for row in found.tables["Events in order"]]
    assert "acl_token.deleted" in kinds  # Only two snapshots reveal this.


def test_for_two_clusters_the_timeline_covers_the_second() -> None:
    page = Page(handout(path_of("v1.8.4/monday"), FRIDAY).to_html())
    assert "different clusters" in page.text
    assert [row[2] for row in page.tables["Events in order"]] == [
        row[2] for row in read("friday").tables["Events in order"]
    ]


@pytest.mark.parametrize(
    "source", [DATA / RAFT_DIRECTORIES[0], path_of("v0.12.12/monday"), path_of("every-table/every-table")]
)
def test_every_snapshot_has_a_report(source: Path) -> None:
    page = handout(source)
    assert ids(page) == ONE
    assert page.problems == ()
    Page(page.to_html())


# -- form


@pytest.mark.parametrize("days", [("friday",), ("wednesday", "thursday")])
def test_the_page_loads_and_runs_nothing(days: tuple[str, ...]) -> None:
    text = made(*days).to_html()
    assert text.isascii()
    assert "default-src 'none'" in text
    assert not re.search(r"(?:https?:)?//(?!www\.w3\.org/2000/svg)[\w]|url\(|@import|javascript:", text)
    tags = {tag for tag, _ in read(*days).tags}
    assert not tags & {"script", "link", "img", "iframe", "object", "base", "form"}
    attributes = {name for _, found in read(*days).tags for name in found}
    assert not [name for name in attributes if name.startswith("on") or name in ("src", "srcset", "data")]
    assert all((link["href"] or "").startswith("#") for link in read(*days).all("a"))


@pytest.mark.parametrize("days", [("friday",), ("wednesday", "thursday")])
def test_the_page_is_accessible(days: tuple[str, ...]) -> None:
    page = read(*days)
    assert page.all("html") == [{"lang": "en"}]
    levels = [int(tag[1]) for tag, _ in page.tags if re.fullmatch("h[1-6]", tag)]
    assert levels[0] == 1
    assert levels.count(1) == 1
    assert all(after <= before + 1 for before, after in pairwise(levels))
    assert all(th.get("scope") in ("col", "row") for th in page.all("th"))
    assert len(page.all("caption")) == len(page.all("table")) > 5
    for rows in page.tables.values():
        assert all(rows[0])  # Each column has a title.
        assert {len(row) for row in rows} == {len(rows[0])}
    known = [str(found["id"]) for _, found in page.tags if "id" in found]
    assert len(known) == len(set(known))
    for _, found in page.tags:
        for name in ("aria-labelledby", "href"):
            assert {word.lstrip("#") for word in (found.get(name) or "").split()} <= set(known)
    assert all(svg.get("aria-hidden") == "true" or svg.get("role") == "img" for svg in page.all("svg"))
    assert page.all("title")
    assert {"nav", "main", "section", "figcaption"} <= {tag for tag, _ in page.tags}


def test_the_page_has_rules_for_printing() -> None:
    style = made("friday").to_html().partition("<style>")[2].partition("</style>")[0]
    printed = style.partition("@media print{")[2]
    for rule in ("color-scheme:light", "thead{display:table-header-group}", "break-inside:avoid", "max-width:none"):
        assert rule in printed
    assert "overflow:hidden" not in style


def test_the_same_key_gives_the_same_page() -> None:
    sources = [samples.archive({"nodes": [{"ID": "n", "Meta": {key: key}, "Name": "n"}]}) for key in ("one", "two")]
    one, same, other = (handout(*sources, key=key).to_html() for key in ("a", "a", "b"))
    assert one == same
    found, others = (set(re.findall("masked:[0-9a-f]+", text)) for text in (one, other))
    assert len(found) == 2
    assert not found & others


def test_the_validity_of_tokens_depends_on_the_given_time() -> None:
    page = Page(handout(FRIDAY, now=datetime(2026, 11, 24, 12, tzinfo=UTC)).to_html())
    assert {row[0]: row[4] for row in page.tables["Tokens, workloads and anonymous access"][1:]}[
        "shop deployer"
    ] == "expired"
    when_taken = read("friday").tables["Tokens, workloads and anonymous access"]
    assert "expired" not in [row[4] for row in when_taken]


# -- secrets and hostile text


def test_the_page_contains_no_secrets() -> None:
    secrets = ("QXZVjkw79QXZVjkw79QXZ", "ZZVQjkw97ZZVQjkw97ZZV")
    sources = [samples.archive(records(secret)) for secret in secrets]
    page = handout(*sources, rows=None)
    assert len(page.sections) == len(TWO)
    assert not shows(page.to_html() + repr(page) + str(page.to_json()), *secrets)
    assert "changed (masked)" in page.to_html()


HOSTILE = "</td><script>alert(1)</script>\x1b[31m\u202e\"'&<img src=x onerror=alert(1)>"


def hostile(*jobs: str) -> bytes:
    return samples.archive(
        {
            "jobs": [{"Namespace": HOSTILE, "ID": job, "ModifyIndex": 5, "CreateIndex": 5} for job in jobs],
            "acl_tokens": [
                {"AccessorID": HOSTILE, "Name": HOSTILE, "Type": "management", "CreateTime": samples.GO_TIME}
            ],
            "acl_policies": [{"Name": HOSTILE, "Rules": HOSTILE}],
            "nodes": [{"ID": HOSTILE, "Name": HOSTILE, "CreateIndex": 4, "ModifyIndex": 4}],
            "cluster_metadata": [{"ClusterID": HOSTILE, "CreateTime": 5}],
        }
    )


def test_html_in_names_is_escaped() -> None:
    page = handout(hostile(HOSTILE), hostile("x" * 100_000))
    found = Page(page.to_html())
    assert {"script", "img"} & {tag for tag, _ in found.tags} == set()
    assert not [name for _, attributes in found.tags for name in attributes if name.startswith("on")]
    assert "<script>alert(1)</script>" in found.text
    assert not [c for c in found.text if not c.isprintable() and c != "\n"]
    assert len(page.to_html()) < 100_000  # Long names are shortened.


def test_a_large_snapshot_has_a_small_page_that_says_what_is_omitted() -> None:
    many = [{"ID": f"s{i:04}", "Namespace": "n", "JobID": f"job-{i}", "CreateIndex": i + 9} for i in range(3_000)]
    node = {"ID": "n", "Name": "n", "ModifyIndex": 3}
    rules = "\n".join(f"# {i}" for i in range(500))
    before: dict[str, Any] = {
        "nodes": [node | {"Attributes": {}}],
        "acl_policies": [{"Name": "p", "Rules": rules, "ModifyIndex": 3}],
    }
    after = {
        "nodes": [node | {"Attributes": {f"attribute-{i}": "x" for i in range(500)}}],
        "acl_policies": [{"Name": "p", "Rules": rules.replace("# ", "## "), "ModifyIndex": 4}],
        "services": many,
    }
    page = handout(samples.archive(before), samples.archive(after))
    assert len(page.to_html()) < 165_000
    sections = {section.id: section for section in page.sections}
    assert sections["changes"].rows > 3_000
    assert sections["changes"].shown < ROWS + 10
    assert sections["sizes"].shown <= 2 * LARGEST
    found = Page(page.to_html())
    assert "Showing the first 200 of 3,002. To see all: snapkit diff " in found.text
    assert "Showing the last 200 of 3," in found.text
    node_row, policy_row, *_ = found.tables["Objects that changed"][1:]
    assert node_row[3].count("attribute-") == FIELDS
    assert node_row[3].endswith("and 480 more fields")
    assert policy_row[3].endswith("more lines")
    assert policy_row[3].count("# ") == FIELDS - 1  # Another line says where the rest is.
    few = handout(samples.archive(after), rows=5)
    assert {section.id: section.shown for section in few.sections}["timeline"] == 5
    before_sections, _, in_sections = few.to_html().partition("<section")
    assert len(before_sections) < 16_000  # mostly the style sheet
    assert len(in_sections) < 24_000


def test_the_folds_and_the_steps_count_the_rows_that_they_leave_out() -> None:
    files = [path_of("v2.0.5/monday"), path_of("v2.0.5/wednesday")]
    whole, limited = (Page(handout(*files, rows=rows).to_html()) for rows in (None, 1))
    assert "--limit 0" not in whole.text
    _heading, _first, *others = whole.tables["If nobody can account for a change"]
    assert f"{len(others)} more rows. To see all, use --limit 0 (in Python: rows=None)." in limited.text
    to_review = (snapkit.triage(*files).findings["Severity"] != "note").sum()
    assert re.search(rf"{to_review - 1} more findings? to review\s*To see all", limited.text)


# -- damaged snapshots


def test_a_truncated_snapshot_is_reported_with_its_intact_records() -> None:
    page = handout(FRIDAY.read_bytes()[:30_000])
    found = Page(page.to_html())
    assert not page.ok
    assert page.damage[0].startswith("30,000 bytes in memory: byte 30,000: The gzip stream ends unexpectedly")
    assert ids(page) == ONE
    assert "Damaged. 30,000 bytes in memory" in found.text
    assert "archive.truncated" in [row[1] for row in found.tables["Findings"]]
    assert "salvaged" in found.text.lower()
    assert "there may be more" in found.text
    assert page.headline.startswith("30,000 bytes in memory: DAMAGED; not OK")


def test_lost_tokens_are_not_taken_for_missing_acls() -> None:
    page = handout(FRIDAY.read_bytes()[:8_000])
    assert "All token records are lost" in Page(page.to_html()).text
    assert "Tokens, workloads and anonymous access" not in page.to_html()


@pytest.mark.parametrize("source", [b"", b"no archive at all", forge.gzipped(b"nor this")])
def test_another_file_has_a_report_with_the_findings_of_verify(source: bytes) -> None:
    page = handout(source)
    assert not page.ok
    assert ids(page) == ["verdict", "about", "page"]
    assert "Nothing in it could be opened" in Page(page.to_html()).text


def test_one_unreadable_snapshot_of_two_does_not_prevent_the_report() -> None:
    page = handout(FRIDAY, b"no archive at all")
    assert ids(page) == ONE
    assert page.damage[0] == ""
    assert page.damage[1]


def test_commands_leave_out_a_snapshot_that_can_t_be_opened(tmp_path: Path) -> None:
    broken = tmp_path / "broken.snap"
    broken.write_bytes(b"no snapshot")
    page = handout(broken, path_of("v2.0.5/monday"), path_of("v2.0.5/friday"), rows=1).to_html()
    assert "--against" in page
    commands = re.findall(r"snapkit (?:diff|triage|timeline|sizes|who) [^<]*", page)
    assert len(commands) > 3
    assert not [command for command in commands if "broken.snap" in command]


def test_an_invalid_record_affects_only_its_own_parts() -> None:
    node = {"ID": 7, "Name": ["no", "name"]}
    page = handout(samples.archive({"nodes": [node], "acl_tokens": [{"AccessorID": "a", "Policies": "none"}]}))
    assert not page.ok
    assert page.reports[0].worst == "error"
    assert ids(page) == ONE
    Page(page.to_html())


@settings(max_examples=3)
@given(st.lists(odd_records(), min_size=2, max_size=4))
def test_generated_records_have_a_report(odd: list[bytes]) -> None:
    Page(handout(forge.archive(forge.state(*odd)), SMALL).to_html())


@settings(max_examples=2)
@given(st.data())
def test_a_real_state_with_random_changes_has_a_report(data: st.DataObject) -> None:
    state = bytearray(real_state())
    for _ in range(data.draw(st.integers(1, 5))):
        state[data.draw(st.integers(1, len(state) - 1))] = data.draw(st.integers(0, 255))
    page = handout(bytes(state), key="fixed")
    Page(page.to_html())
    assert page.reports[0].worst is not None or page.ok


# -- sources and files


class Once(BytesIO):
    """A stream that can be read only once."""

    def seekable(self) -> bool:
        return False

    def seek(self, *_: object) -> int:
        raise OSError("not this one")


def test_a_stream_is_read_once() -> None:
    page = handout(Once(FRIDAY.read_bytes()))
    assert ids(page) == ONE
    assert page.damage == ("",)


def test_an_encrypted_snapshot_needs_its_identity() -> None:
    pyrage = pytest.importorskip("pyrage")
    identity = pyrage.x25519.Identity.generate()
    sealed = pyrage.encrypt(FRIDAY.read_bytes(), [identity.to_public()])
    assert handout(sealed, identity=str(identity)).ok
    with pytest.raises(SourceError):
        handout(sealed)


@pytest.mark.parametrize(
    "wrong", [lambda: handout("none.snap"), lambda: handout(FRIDAY, rows=0), lambda: handout(FRIDAY, key="")]
)
def test_invalid_arguments_are_refused(wrong: Callable[[], Handout]) -> None:
    with pytest.raises(SnapshotError):
        wrong()


def test_the_page_is_saved_as_a_private_file_and_replaces_nothing(tmp_path: Path) -> None:
    path = tmp_path / "report.html"
    made("friday").save(path)
    assert path.read_text("ascii") == made("friday").to_html()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    with pytest.raises(TargetExistsError):
        made("thursday").save(path)
    made("thursday").save(path, overwrite=True)
    assert [file.name for file in tmp_path.iterdir()] == ["report.html"]
    with pytest.raises(SourceError):
        made("friday").save(tmp_path / "none" / "report.html")


def test_json_describes_the_page() -> None:
    told = made("friday").to_json()
    assert told["schema"] == "snapkit.handout/1"
    assert told["snapshots"][0]["source"] == str(FRIDAY)
    assert [section["id"] for section in told["sections"]] == ONE
    assert told["bytes"] == len(made("friday").to_html())
    assert next(s for s in told["sections"] if s["id"] == "timeline")["rows"] > ROWS


def test_the_page_contains_the_chart_of_the_timeline() -> None:
    with snapkit.open(FRIDAY) as snap:
        assert timeline_svg(snap.timeline(), snap.meta.created) in made("friday").to_html()
