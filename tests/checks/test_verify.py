"""`verify()`: its findings for real archives, and the options for targets, keys, digests and levels."""

from __future__ import annotations

import base64
import gc
import hashlib
import io
import re
import shutil
import sys
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from functools import cache
from itertools import cycle
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

import snapkit
from snapkit import archive as container
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.checks import CHECKS, LEVELS, Check, verify
from snapkit.checks.decoding import Decoding
from snapkit.checks.registry import REHEARSAL
from snapkit.findings import Report
from snapkit.snapshot.edit import edited
from snapkit.snapshot.salvage import write_salvaged
from tests.conftest import ARCHIVES, DATA, RAFT_DIRECTORIES, ROOT, path_of
from tests.support import damage, forge, samples

pytestmark = pytest.mark.runs("always")

FRIDAY = path_of("v2.0.5/friday")


def findings_of(report: Report, *severities: str) -> set[tuple[str, str]]:
    """Return check and place of each finding."""
    return {(f.check, f.place) for f in report.finding_list if f.severity in severities}


@pytest.fixture
def private(tmp_path: Path) -> Callable[[str], Path]:
    """Copy an archive so that only its owner can read it, as snapkit writes them."""

    def copy(archive: str) -> Path:
        path = tmp_path / f"{archive.replace('/', '-')}.snap"
        path.touch(0o600)
        path.write_bytes(path_of(archive).read_bytes())
        return path

    return copy


# -- real archives

#: The findings that the recorded events explain (data/README.md).
EXPECTED_FINDINGS: dict[str, dict[str, set[str]]] = {
    "v0.12.12/monday": {},
    "v0.12.12/tuesday": {
        "state.deletion": {"table acl_tokens"},  # `ops dashboard` was deleted.
        "refs.eval-job": {"1 default/train"},  # It was purged, but its evaluation remains.
    },
    "v1.4.14/monday": {"refs.variable-key": {"4 variables"}, "refs.identity-key": {"14 allocations"}},
    "v1.4.14/tuesday": {
        "state.deletion": {"table acl_tokens", "table variables"},  # `ops dashboard` and `motd` were deleted.
        "refs.variable-key": {"3 variables"},  # Up to 1.8, the keys are only on disk.
        "refs.identity-key": {"15 allocations"},
    },
    "v1.8.4/monday": {"refs.variable-key": {"4 variables"}, "refs.identity-key": {"12 allocations"}},
    "v1.8.4/tuesday": {
        "state.deletion": {"table acl_tokens", "table variables"},
        "refs.variable-key": {"3 variables"},
        "refs.identity-key": {"15 allocations"},
    },
    "v2.0.5/monday": {},
    "v2.0.5/tuesday": {"state.deletion": {"table acl_tokens", "table variables"}},
    # The last write to the tokens created the intruder's token.
    "v2.0.5/wednesday": {"state.deletion": {"table variables"}},
    "v2.0.5/thursday": {
        # svc-backup was deleted, and metrics-agent purged with its deployment.
        "state.deletion": {"table acl_tokens", "table variables", "table deployments"},
        "refs.eval-job": {"2 default/metrics-agent"},
    },
    "v2.0.5/friday": {
        # psp/credentials and payments were deleted.
        "state.deletion": {"table acl_tokens", "table variables"},
        "refs.eval-job": {"9 payments/payments", "2 default/metrics-agent"},
    },
    "v2.1.1/3-queued": {},
    "v2.1.1/4-queue-moved": {},
    "v2.1.1/5-queue-stuck": {},
}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("archive", EXPECTED_FINDINGS)
def test_a_real_archive_is_ok_and_each_finding_has_an_explanation(archive: str, private: Callable[[str], Path]) -> None:
    report = verify(private(archive))
    assert report.ok
    assert report.version_range
    assert report.snapshot_id
    found: dict[str, set[str]] = {}
    jobs: dict[str, int] = {}
    for finding in report.finding_list:
        if finding.check == "refs.eval-job":
            job = finding.message.removeprefix("The job ").removesuffix(" is missing")
            jobs[job] = jobs.get(job, 0) + 1
        elif finding.check in ("refs.variable-key", "refs.identity-key"):
            found.setdefault(finding.check, set()).add(
                finding.message.removeprefix("the identities of ").partition(" and nodes")[0].partition(" need it")[0]
            )
        else:
            found.setdefault(finding.check, set()).add(finding.place)
    if jobs:
        found["refs.eval-job"] = {f"{count} {job}" for job, count in jobs.items()}
    assert found == EXPECTED_FINDINGS[archive]


@pytest.mark.runs("ci")
def test_the_generated_archive_is_ok_but_has_broken_references(private: Callable[[str], Path]) -> None:
    report = verify(private("every-table/every-table"))
    assert report.ok
    assert {f.check for f in report.finding_list} == {
        "state.index-table",
        "state.missing-root-key",
        "refs.alloc-eval",
        "refs.service-alloc",
        "refs.service-node",
        "refs.token-policy",
        "refs.scaling-policy-job",
        "refs.variable-key",
    }


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("folder", RAFT_DIRECTORIES)
def test_raft_directories_are_ok(folder: str) -> None:
    report = verify(DATA / folder)
    assert report.ok
    assert {f.check for f in report.finding_list} <= {
        "state.deletion", "refs.eval-job", "refs.variable-key", "refs.identity-key", "state.index-table",
    }  # fmt: skip


@pytest.mark.parametrize("cluster", ["v1.4.14", "v1.8.4"])
def test_with_a_keystore_there_are_no_warnings_about_keys(cluster: str) -> None:
    report = verify(path_of(f"{cluster}/tuesday"), keystore=DATA / cluster / "keystore")
    assert not {"refs.variable-key", "refs.identity-key"} & {f.check for f in report.finding_list}


# -- options


@pytest.mark.runs("always", cases=4)
@pytest.mark.parametrize(
    ("archive", "target", "checks"),
    [
        ("v2.0.5/friday", "2.0.5", set()),
        ("v2.0.5/friday", "1.6.2", {"target.unknown-type"}),
        ("v2.0.5/friday", "v1.10.0", set()),
        ("v1.8.4/tuesday", "1.9.2", {"target.time-table"}),
        ("v1.8.4/tuesday", "1.9.3", set()),
        ("v1.8.4/tuesday", "1.7.2", {"target.unknown-type"}),  # Job submissions exist since 1.6.6 and 1.7.3.
        ("v1.8.4/tuesday", "1.6.6", set()),
        ("v1.8.4/tuesday", "1.7.3", set()),
        ("v0.12.12/tuesday", "2.0.5", set()),
        ("v0.12.12/tuesday", "0.10", {"target.unknown-type"}),
    ],
)
def test_a_target_accepts_only_the_types_that_it_knows(archive: str, target: str, checks: set[str]) -> None:
    report = verify(path_of(archive), target)
    assert {f.check for f in report.finding_list if f.severity == "error"} == checks
    assert report.target == target


@pytest.mark.runs("ci")
def test_a_record_type_is_named_with_all_releases_that_have_it() -> None:
    report = verify(path_of("v1.8.4/tuesday"), "1.7.2")
    messages = [finding.message for finding in report.finding_list if finding.check == "target.unknown-type"]
    assert messages == ["JobSubmission records exist since Nomad 1.6.6 and 1.7.3, and the target is 1.7.2"]


def test_enterprise_types_are_errors_only_for_a_community_target() -> None:
    data = with_records(forge.record(69, {"ID": "quota"}))
    assert ("target.unknown-type", "table unknown_69") in findings_of(verify(data, "2.0.5"), "error")
    assert verify(data, "2.0.5+ent").ok
    assert ("state.unknown-type", "table unknown_69") in findings_of(verify(data), "warning")
    newer = with_records(forge.record(40, {"ID": "x"}))
    assert not verify(newer, "2.0.5+ent").ok, "no Enterprise type either"
    advice = [verify(each, "2.0.5").findings.set_index("Check").Advice["target.unknown-type"] for each in (data, newer)]
    assert [("+ent" in text, "newer release" in text) for text in advice] == [(True, False), (False, True)]


def with_records(*records: bytes) -> bytes:
    with snapkit.open(FRIDAY) as snap:
        state = b"".join(snap.chunks()) + b"".join(records)
        return rewritten(snap, state)


def rewritten(snap: snapkit.Snapshot, state: bytes, **meta: Any) -> bytes:
    out = io.BytesIO()
    container.write_to(out, {**snap.archive.meta, **meta}, [state], len(state))
    return out.getvalue()


def test_types_that_the_target_drops_are_a_note() -> None:
    data = samples.archive({"vault_accessors": [samples.struct("VaultAccessor")]})
    assert ("target.dropped", "table vault_accessors") in findings_of(verify(data, "1.10.0"), "note")
    assert "target.dropped" not in {f.check for f in verify(data, "1.9.0").finding_list}


def test_capabilities_that_the_target_does_not_know_are_a_warning() -> None:
    rules = 'namespace "shop" { capabilities = ["read-job", "purge-job"] }'
    data = samples.archive({"acl_policies": [{"Name": "ops", "Rules": rules}]})
    assert ("target.unknown-capability", "policy ops") in findings_of(verify(data, "1.11.1"), "warning")
    for target in ("1.11.2", None):
        assert "target.unknown-capability" not in {f.check for f in verify(data, target).finding_list}


@pytest.mark.runs("ci")
def test_a_digest_is_checked(private: Callable[[str], Path]) -> None:
    path = private("v2.0.5/monday")
    right = hashlib.sha256(path.read_bytes())
    for digest in (right.hexdigest(), f"sha-256={base64.b64encode(right.digest()).decode()}"):
        assert verify(path, digest=digest).finding_list == ()
        assert verify(path.read_bytes(), digest=digest).finding_list == ()
    assert findings_of(verify(path, digest="0" * 64), "error") == {("archive.digest", "")}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("kind", ["URL", "stream"])
def test_the_digest_of_a_source_that_is_read_only_once_is_checked(kind: str) -> None:
    def errors(digest: str) -> set[tuple[str, str]]:
        source = f"file://{FRIDAY}" if kind == "URL" else io.BytesIO(FRIDAY.read_bytes())
        return findings_of(verify(source, digest=digest), "error")

    assert errors(hashlib.sha256(FRIDAY.read_bytes()).hexdigest()) == set()
    assert errors("0" * 64) == {("archive.digest", "")}


@pytest.mark.runs("ci")
def test_a_file_is_not_copied_for_its_digest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit.archive.source.Spool", None)
    assert verify(FRIDAY, digest=hashlib.sha256(FRIDAY.read_bytes()).hexdigest()).ok


@pytest.mark.runs("ci")
def test_a_server_restores_no_bare_state_but_the_archive_that_snapkit_writes_of_it(tmp_path: Path) -> None:
    """Nomad 2.0.5 answers `gzip: invalid header` to the first, and restores the second."""
    with snapkit.open(FRIDAY) as friday:
        state = b"".join(bytes(chunk) for chunk in friday.chunks())
    found = verify(state)
    assert [f.check for f in found.finding_list if f.severity == "error"] == ["archive.member-missing"]
    with snapkit.open(state) as bare:
        write_salvaged(bare, tmp_path / "new.snap")
    assert {f.severity for f in verify(tmp_path / "new.snap").finding_list} == {"note"}


def test_against_detects_another_cluster_and_an_older_state() -> None:
    friday, monday = FRIDAY, path_of("v2.0.5/monday")
    assert "archive.against" not in {f.check for f in verify(friday, against=monday).finding_list}
    assert "archive.against" in {f.check for f in verify(monday, against=friday).finding_list}
    assert "archive.against" in {f.check for f in verify(friday, against=path_of("v1.8.4/monday")).finding_list}


def test_against_accepts_the_lower_term_of_new_servers() -> None:
    before = damage.meta(Term=9)(path_of("v2.0.5/monday").read_bytes())
    assert "archive.against" not in {f.check for f in verify(FRIDAY, against=before).finding_list}
    assert "archive.against" in {f.check for f in verify(before, against=FRIDAY).finding_list}


@pytest.mark.runs("ci")
def test_an_open_snapshot_given_as_against_stays_open() -> None:
    with snapkit.open(path_of("v2.0.5/monday")) as monday:
        verify(FRIDAY, against=monday)
        assert list(monday.objects("jobs"))


@pytest.mark.runs("ci")
def test_the_age_is_reported_on_request(private: Callable[[str], Path]) -> None:
    path = private("v2.0.5/monday")
    with snapkit.open(path) as snap:
        created = snap.meta.created
    assert created is not None
    (finding,) = verify(path, now=created + timedelta(days=3)).finding_list
    assert (finding.check, finding.severity, finding.message) == ("archive.age", "note", "The snapshot is 3.0 days old")


def test_a_file_that_others_can_read_is_reported(private: Callable[[str], Path], public_path: Path) -> None:
    path = Path(shutil.copy(private("v2.0.5/monday"), public_path))
    assert verify(path).finding_list == ()
    path.chmod(0o640)
    assert verify(path).finding_list == ()
    path.chmod(0o644)
    (finding,) = verify(path).finding_list
    assert finding.check == "archive.mode"
    assert finding.advice.startswith("Run `chmod 600 FILE`.")
    assert f"Other users can read {path}" in finding.message


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("level", LEVELS)
def test_a_level_runs_its_own_checks_and_those_before_it(level: str) -> None:
    damaged = with_records(forge.record(0, {"ID": 5}))
    report = verify(damaged, level=level)
    assert report.levels == LEVELS[: LEVELS.index(level) + 1]
    assert {CHECKS[f.check].level for f in report.finding_list} <= set(report.levels)
    assert report.ok == (level in ("archive", "framing"))


@pytest.mark.parametrize(
    "arguments", [{"target": "latest"}, {"target": "1"}, {"digest": "abc"}, {"level": "all"}, {"target": "1.6.2.3.4"}]
)
def test_invalid_arguments_are_refused(arguments: dict[str, str]) -> None:
    with pytest.raises(snapkit.SnapshotError):
        verify(FRIDAY, **arguments)  # type: ignore[arg-type]


def test_a_missing_file_is_an_error_and_any_content_gives_a_report(tmp_path: Path) -> None:
    for missing in (tmp_path / "none.snap", tmp_path):
        with pytest.raises(snapkit.SnapshotError):
            verify(missing)
    for content in (b"", b"hello", b"<html>", FRIDAY.read_bytes()[:2_000], b"\x80\x00", bytes(1 << 20)):
        report = verify(content)
        assert not report.ok
        assert report.finding_list[0].place
        assert report.finding_list[0].advice
        assert "records" not in report.levels, "none could be looked at"


@pytest.mark.runs("ci")
def test_long_lists_of_findings_are_shortened() -> None:
    def elsewhere(alloc: dict[bytes, Any]) -> bool:
        alloc[b"NodeID"] = b"gone"
        return True

    with snapkit.open(FRIDAY) as snap:
        data = rewritten(snap, b"".join(edited(snap, {"allocs": elsewhere})))
    found = [f for f in verify(data, most=5).finding_list if f.check == "refs.alloc-node"]
    assert (found[-1].place, found[-1].message) == ("and so on", "found 18 times; the first 5 are listed")
    assert found[-1].total == "18"
    assert len(found) == 6
    assert len([f for f in verify(data, most=1_000).finding_list if f.check == "refs.alloc-node"]) == 18


def test_unreadable_records_are_counted_but_only_some_are_listed() -> None:
    """The report keeps no more of them than it lists."""
    record = forge.record(1, {"Namespace": "default", "ID": 7})
    found = [
        f
        for f in verify(forge.archive(forge.state(*[record] * 50)), most=2).finding_list
        if f.check == "state.field-type"
    ]
    assert [f.place for f in found] == ["state.bin record 1 (Job)", "state.bin record 2 (Job)", "and so on"]
    assert found[-1].message == "found 50 times; the first 2 are listed"


@pytest.mark.runs("ci")
def test_the_findings_are_a_dataframe() -> None:
    frame = verify(path_of("v2.0.5/thursday")).findings
    assert list(frame.columns) == ["Check", "Severity", "Place", "Message", "Advice"]
    assert {str(dtype) for dtype in frame.dtypes} == {"str"}
    assert verify(b"").findings.Check.tolist() == ["archive.not-a-snapshot"]
    assert isinstance(frame, pd.DataFrame)


# -- reading the records


class Dribble(io.BytesIO):
    """A stream that returns short reads."""

    def __init__(self, data: bytes, sizes: list[int]) -> None:
        super().__init__(data)
        self._sizes = cycle(sizes)

    def read(self, size: int | None = -1, /) -> bytes:
        return super().read(min(size or 0, next(self._sizes)))


@cache
def speckled() -> tuple[bytes, list[str]]:
    """Return Friday's state with an invalid record after every nine records, and the places of these."""
    pieces, places = [], []
    with snapkit.open(FRIDAY) as snap:
        pieces.append(snap.header)
        for number, (byte, packed) in enumerate(snap.raw(), 1):
            pieces.append(bytes([byte]) + packed)
            if number % 9 == 0:
                pieces.append(forge.record(25, {"ID": f"role{number}", "Name": 5}))
                places.append(f"state.bin record {number + number // 9} (ACLRole)")
    return b"".join(pieces), places


@pytest.mark.runs("ci")
@settings(max_examples=20, deadline=None)
@given(st.lists(st.integers(1, 20_000), min_size=1, max_size=5))
@example([1 << 20])
@example([1, 20_000])
@example([513, 1, 1])
def test_every_record_is_checked_once_for_any_chunk_size(sizes: list[int]) -> None:
    state, places = speckled()
    whole = verify(state, most=100)
    assert [f.place for f in whole.finding_list if f.check == "state.field-type"] == places
    errors = {f.check for f in whole.finding_list if f.severity == "error"}
    assert errors == {"state.field-type", "archive.member-missing"}  # it is a bare state
    assert verify(Dribble(state, sizes), most=100).finding_list == whole.finding_list


@pytest.mark.runs("ci")
def test_levels_without_record_checks_decode_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    def take(*_: object) -> None:
        raise AssertionError("decodes")

    monkeypatch.setattr(Decoding, "take", take)
    assert verify(FRIDAY, level="framing", against=path_of("v2.0.5/monday")).ok
    with pytest.raises(AssertionError):
        verify(FRIDAY, level="records")


def test_on_records_gets_all_records_without_record_checks() -> None:
    counts: Counter[int] = Counter()
    verify(FRIDAY, level="framing", on_records=lambda byte, records: counts.update({byte: len(records)}))
    with snapkit.open(FRIDAY) as snap:
        assert counts == Counter(snap.type_bytes)


@pytest.mark.runs("ci")
def test_verify_restores_thread_and_garbage_collector_settings() -> None:
    before = sys.getswitchinterval()
    with ThreadPoolExecutor(4) as pool:
        assert all(report.ok for report in pool.map(verify, [FRIDAY] * 12))
    assert not verify(b"\x80\x00").ok
    with pytest.raises(snapkit.SnapshotError):
        verify(ROOT / "nothing here")
    assert sys.getswitchinterval() == before
    assert gc.isenabled()


EXTENSION = b"\xc7\x03\xff\1\2\3"  # a timestamp of three bytes, which msgpack does not have


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("record", "check"),
    [
        (b"\x1e\1", "state.not-a-map"),  # a root key
        (b"\x1e\x90", "state.not-a-map"),
        (forge.record(30, {"KeyID": 5}), "state.field-type"),
        (forge.record(30, {"KeyID": "k", "WrappedKeys": 5}), "state.field-type"),
        (b"\x0e\1", "state.not-a-map"),  # cluster metadata
        (b"\x01\x82\xa2ID\xa1x\xa4Meta" + EXTENSION, "state.field-type"),
        (b"\x45\x81\xa2ID" + EXTENSION, "state.unknown-type"),
        (b"\x01\x83\xa9Namespace\xa1x\xa2ID\xa1\xff\xa1?" + b"\x81\xa1a" * 300 + b"\xc0", "state.text"),
        (b"\x01\x83\xa9Namespace\xa1x\xa2ID\xa1\xff\xa1?" + b"\x81\xa1a" * 800 + b"\xc0", "state.text"),
        (b"\x01\x83\xa9Namespace\xa1x\xa2ID\x05\xa1?" + b"\x81\xa1a" * 800 + b"\xc0", "state.field-type"),
    ],
)
def test_an_invalid_record_is_a_finding_and_no_exception(record: bytes, check: str) -> None:
    found = {f.check: f.place for f in verify(with_records(record)).finding_list}
    assert found[check].startswith("state.bin record 158 " if check != "state.unknown-type" else "table unknown_69")


def with_each(table: str, **values: Any) -> bytes:
    """Return Friday's archive with changed fields in each record of a table."""

    def change(record: dict[bytes, Any]) -> bool:
        record.update({name.encode(): value for name, value in values.items()})
        return True

    with snapkit.open(FRIDAY) as snap:
        return rewritten(snap, b"".join(edited(snap, {table: change})))


def new_in(data: bytes) -> set[str]:
    """Return the checks with findings that Friday's archive does not have."""
    everything = ("error", "warning", "note")
    found = findings_of(verify(data, most=100), *everything) - findings_of(
        verify(FRIDAY.read_bytes(), most=100), *everything
    )
    return {check for check, _ in found}


@pytest.mark.runs("ci")
def test_the_valid_fields_of_an_invalid_record_count() -> None:
    """The node has an invalid name, but its allocations still refer to an existing node."""
    assert new_in(with_each("nodes", Name=5, ModifyIndex=-1, CreateIndex=2**40)) == {"state.field-type"}


@pytest.mark.runs("ci")
def test_a_record_with_invalid_utf8_is_checked_like_any_other() -> None:
    assert new_in(with_each("jobs", Name=b"\xff")) == {"state.text"}
    assert new_in(with_each("jobs", Name=b"\xff", Stop=5)) == {"state.field-type"}
    elsewhere = new_in(with_each("jobs", Name=b"\xff", Namespace=b"none"))
    assert {"state.text", "refs.job-namespace", "refs.job-summary", "refs.periodic-launch"} <= elsewhere


@pytest.mark.runs("ci")
def test_a_time_beyond_the_range_of_nanoseconds_is_reported() -> None:
    found = verify(with_each("nodes", StatusUpdatedAt=2**36)).finding_list
    messages = {f.message for f in found if f.check == "state.time-future"}
    assert messages == {"its StatusUpdatedAt is 4147-08-20T07:32:16Z, after the snapshot was taken"}


# -- the list of checks


@pytest.mark.parametrize("check", [check for check in CHECKS.values() if check.columns], ids=lambda check: check.id)
def test_the_columns_of_each_check_exist(check: Check) -> None:
    for table, names in check.columns.items():
        assert set(names) <= set(fields(BY_TABLE[table].struct))


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("check", list(CHECKS))
def test_each_check_is_documented(check: str) -> None:
    declared = CHECKS[check]
    assert declared.id == check
    assert declared.level in (*LEVELS, REHEARSAL, "directory")
    assert declared.severity in ("error", "warning", "note")
    assert declared.title.endswith(".")
    assert not declared.advice or declared.advice.endswith((".", "`"))


def test_each_row_of_the_documentation_is_a_check() -> None:
    rows = re.findall(r"^\| `([^`]+)", (ROOT / "docs/reference/checks.md").read_text(encoding="utf-8"), re.MULTILINE)
    assert rows == list(CHECKS)


def test_every_archive_has_expected_findings() -> None:
    assert set(EXPECTED_FINDINGS) | {"every-table/every-table"} == set(ARCHIVES)


@pytest.mark.parametrize("content", [b"These are notes.\n", b"", b"<html>403</html>"])
def test_a_file_that_is_no_snapshot_exposes_no_tokens(public_path: Path, content: bytes) -> None:
    path = public_path / "backup.snap"
    path.write_bytes(content)
    path.chmod(0o644)
    assert [finding.check for finding in verify(path).finding_list] == ["archive.not-a-snapshot"]
