"""Checks whether a snapshot is valid and would restore."""

from __future__ import annotations

import base64
import hashlib
import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import islice
from pathlib import Path

from snapkit import archive
from snapkit._compat import with_old_arguments
from snapkit._internal.parameters import normalize_arguments
from snapkit._internal.progress import with_progress
from snapkit._internal.schema.types import releases
from snapkit.archive import DEFAULT_LIMITS, Limits, Progress, Source
from snapkit.archive.age_encryption import Identity
from snapkit.archive.data_directory import find_data_directory
from snapkit.checks import archive_file, references, state_bin, target_release  # noqa: F401 - they register checks
from snapkit.checks.check_input import CheckInput
from snapkit.checks.data_directory import (
    CheckedState,
    DirectoryCheck,
    TargetRelease,
    compare_with_backup,
    usable_keystore,
)
from snapkit.checks.decoding import Decoding
from snapkit.checks.registry import CHECKS, DIRECTORY, LEVELS, REHEARSAL, Check, columns_of
from snapkit.checks.source_pass import read_source
from snapkit.errors import SnapshotError
from snapkit.findings import MORE_FINDINGS, SEVERITIES, Finding, Report
from snapkit.snapshot import Snapshot, enter_snapshot
from snapkit.snapshot.release import KNOWN, parse
from snapkit.snapshot.root_keys import needed_kms

__all__ = ["CHECKS", "LEVELS", "Check", "find_damage", "verify"]

MAX_FINDINGS = 20  # the maximum findings listed per check
MAX_COUNTED = 1_000_000  # the maximum further findings counted per check


@with_old_arguments
@with_progress("Verifying")
@normalize_arguments
def verify(
    src: Source,
    target: str | None = None,
    *,
    keystore: str | os.PathLike[str] | None = None,
    digest: str | None = None,
    against: Source | Snapshot | None = None,
    level: str = LEVELS[-1],
    now: datetime | None = None,
    most: int = MAX_FINDINGS,
    limits: Limits = DEFAULT_LIMITS,
    progress: Progress | None = None,
    identity: Identity | None = None,
    on_input: Callable[[CheckInput], object] | None = None,
    on_records: Callable[[int, Sequence[memoryview]], object] | None = None,
    on_snapshot: Callable[[Snapshot], object] | None = None,
    state_only: bool = False,
) -> Report:
    """Check in one pass whether a snapshot is valid and would restore.

    Example::

        report = snapkit.verify("backup.snap", target="1.9.7")
        report.ok  # whether it would restore into this release
        report.findings  # as a DataFrame

    Most calls need only the file and `target`. The last four parameters serve other parts of snapkit.

    For a server's data directory, the last level also checks the Raft log, Raft snapshots, keystore and peers.
    `Report.server` then has the result.

    Args:
        src: Anything that `snapkit.open()` accepts.
        target: The release to restore into, such as `1.6.2`, or `2.0.5+ent` for an Enterprise server. Default: the
            release that wrote the snapshot.
        keystore: A copy of a server's keystore directory, for root keys that are not in the snapshot.
        digest: The expected SHA-256 of the file: hex, or the value of a Digest header.
        against: An earlier snapshot of the same cluster. For a data directory, the newest backup.
        level: The last level to check: `archive`, `framing`, `records` or `references`.
        now: The current time, for a note on the snapshot's age.
        most: The maximum number of findings to list per check. A final finding has the total.
        limits: Limits against hostile input.
        progress: Called with the number of bytes that were read, and their total.
        identity: The identity that decrypts the snapshot (age): the path of an identity file, or its text.
        on_input: Called with the input of the checks before it is closed.
        on_records: Called with the type byte and consecutive records of this type while they are read.
        on_snapshot: Called with the opened snapshot if its archive and framing have no errors. This saves a second read
            of the source. The caller must close the snapshot.
        state_only: For a data directory, check only the newest Raft snapshot.

    Raises:
        SourceError: The source can't be read or decrypted.
        SnapshotError: An argument is not valid.
    """
    if level not in LEVELS:
        raise SnapshotError(f"There is no level {level!r:.40}.", "", f"Use one of: {', '.join(LEVELS)}")
    release, enterprise = parse_target(target)
    expected_digest = _parse_digest(digest)
    levels = LEVELS[: LEVELS.index(level) + 1]
    decoding = None
    if "records" in levels:
        decoding = Decoding(columns_of(levels, has_target=release is not None), most)
    path = None
    if isinstance(src, str | os.PathLike) and "://" not in os.fspath(src):
        path = Path(src)
    if path is not None and level == LEVELS[-1] and not state_only and (directory := find_data_directory(path)):
        check = DirectoryCheck(directory, TargetRelease(target or "", release, enterprise), limits, most)
        options: dict[str, object] = {"digest": digest, "identity": identity, "progress": progress}
        options |= {"keystore": keystore or usable_keystore(directory), "on_records": on_records}
        options["on_snapshot"] = on_snapshot
        verify_state = partial(verify, target=target, now=now, most=most, limits=limits, state_only=True)
        report = _verify_directory(path, check, verify_state, options, on_input, target or "")
        return report if against is None else _compared(report, against, identity)
    with ExitStack() as stack:  # a Snapshot in `against` stays open
        content = stack.enter_context(
            read_source(
                src,
                limits,
                progress,
                identity,
                framing="framing" in levels,
                decoding=decoding,
                on_records=on_records,
                on_snapshot=on_snapshot,
            )
        )
        file_digest = None if expected_digest is None else _sha256(src, path)
        reference = None if against is None else enter_snapshot(stack, against, identity=identity)
        subject = CheckInput(
            content.archive,
            content.state,
            path,
            target=release,
            enterprise=enterprise,
            keystore=keystore,
            digest=file_digest,
            expected_digest=expected_digest,
            against=reference,
            now=now,
        )
        if on_input is not None:
            on_input(subject)
        findings = content.findings + _run(subject, levels, most)
        findings = sorted(_without_foreign_format(findings), key=_sort_key)
        checks = tuple(check.id for check in CHECKS.values() if _can_run(check, subject, levels))
        reported = [finding.check for finding in findings]
        checked_levels = {CHECKS[check].level for check in (*checks, *reported)}
        version_range = ""
        if subject.framed is not None and decoding is not None:
            version_range = subject.meta.version_range
        return Report(
            archive.describe(src),
            tuple(findings),
            target=target or "",
            snapshot_id=str(content.archive.meta.get("ID", "")),
            version_range=version_range,
            members=content.archive.members,
            levels=tuple(level for level in levels if level in checked_levels),
            checks=checks,
        )


def _verify_directory(
    path: Path,
    check: DirectoryCheck,
    verify_state: Callable[..., Report],
    options: Mapping[str, object],
    on_input: Callable[[CheckInput], object] | None,
    target: str,
) -> Report:
    """Return the report on the newest Raft snapshot of a data directory, with the findings on the other files.

    `options` and `on_input` apply to the newest state only. If it is damaged, Nomad loads another one.
    """

    def check_state(source: Path, newest: bool = False) -> CheckedState:
        state = CheckedState(Report("", ()))

        def record_facts(subject: CheckInput) -> None:
            nonlocal state
            if subject.framed is not None:
                keys = frozenset(map(str, subject.column("root_key_meta", "KeyID")))
                state = CheckedState(
                    state.report, subject.meta.cluster_id or "", keys, _kms(subject), subject.meta.created
                )
            if newest and on_input is not None:
                on_input(subject)

        report = verify_state(source, on_input=record_facts, **(options if newest else {}))
        return state._replace(report=report)

    checked: dict[Path, CheckedState] = {}
    report = Report(archive.describe(path), (), target, levels=())
    if any((state.path / archive.META).exists() and (state.path / archive.STATE).exists() for state in check.states):
        newest = checked[archive.find_raft_snapshot(path)[0]] = check_state(path, newest=True)
        report = newest.report
    findings, status = check.run(lambda state: checked.get(state) or check_state(state))
    # A count of the newer entries would only distract from a damaged log.
    is_damaged = any(finding.severity == "error" for finding in findings)
    findings += [each for each in report.finding_list if not (is_damaged and each.check == "archive.raft-log")]
    checks = [*report.checks, *(each.id for each in CHECKS.values() if each.level == DIRECTORY)]
    ordered = tuple(sorted(findings, key=_sort_key))
    return replace(
        report, finding_list=ordered, levels=(*report.levels, DIRECTORY), checks=tuple(checks), server=status
    )


def _kms(subject: CheckInput) -> frozenset[str]:
    """Return the KMS providers that the root keys of a state need."""
    providers: frozenset[str] = frozenset()
    with suppress(SnapshotError):  # Other checks report a damaged key.
        for copies in subject.keyring.wrapped.values():
            providers |= needed_kms(copies)
    return providers


def _compared(report: Report, against: Source | Snapshot, identity: Identity | None) -> Report:
    """Add the comparison with a backup to the report on a data directory."""
    assert report.server is not None
    with ExitStack() as stack:
        findings = compare_with_backup(report.server, enter_snapshot(stack, against, identity=identity))
    ordered = sorted([*findings, *report.finding_list], key=_sort_key)
    return replace(report, finding_list=tuple(ordered))


def find_damage(report: Report) -> set[str]:
    """Return the checks that found the file damaged, so that records may be missing or truncated.

    An error about the target release is not damage.
    """
    errors = {finding.check for finding in report.finding_list if finding.severity == "error"}
    file_checks = (id for id, check in CHECKS.items() if check.level in ("archive", "framing"))
    return {id for id in file_checks if id in errors and not id.startswith("target.")}


def _without_foreign_format(findings: list[Finding]) -> list[Finding]:
    """Drop what Nomad's format says about a snapshot of Consul or Vault. Vault has other IDs and members."""
    if all(finding.check != "state.foreign" for finding in findings):
        return findings
    return [finding for finding in findings if finding.check in ("state.foreign", "archive.digest")]


def _sort_key(finding: Finding) -> tuple[int, int, bool]:
    """Return the sort key of a finding: by severity, then by level. archive.size comes last, as on a server."""
    levels = (*LEVELS, DIRECTORY, REHEARSAL)
    level = levels.index(CHECKS[finding.check].level)
    return SEVERITIES.index(finding.severity), level, finding.check == "archive.size"


def _can_run(check: Check, subject: CheckInput, levels: tuple[str, ...]) -> bool:
    """Whether a check can run. If the state can't be split into records, only checks of the archive can."""
    return check.level in levels and (check.level == "archive" or subject.framed is not None)


def _run(subject: CheckInput, levels: tuple[str, ...], limit: int) -> list[Finding]:
    """Run the checks of some levels. Each lists up to `limit` findings, and counts the others."""
    findings: list[Finding] = []
    for check in CHECKS.values():
        if check.run is None or not _can_run(check, subject, levels):
            continue
        results = iter(check.run(subject))
        findings += [check.finding(*result) for result in islice(results, limit)]
        if more := sum(1 for _ in islice(results, MAX_COUNTED)):
            times = f"{limit + more:,}"
            if more == MAX_COUNTED:
                times = f"over {limit + more - 1:,}"
            findings.append(check.finding(MORE_FINDINGS, f"found {times} times; the first {limit:,} are listed"))
    return findings


def parse_target(target: str | None) -> tuple[tuple[int, ...] | None, bool]:
    """Return the version of the target release, and whether it is an Enterprise release. Other text is an error."""
    if target is None:
        return None, False
    match = re.fullmatch(r"v?(\d{1,4}(?:\.\d{1,4}){1,2})(\+ent)?", target.strip().lower())
    if match is None:
        raise SnapshotError(
            f"The target {target!r:.40} is not a Nomad release.", "", "Use a release such as 1.6.2 or 2.0.5+ent."
        )
    version = parse(match[1])
    if version[:2] not in KNOWN:
        message = f"This version of snapkit does not know Nomad {match[1]}, so it can't predict the restore"
        newest = releases()[-1]
        raise SnapshotError(message, advice=f"Specify a release up to {newest.rpartition('.')[0]}, such as {newest}")
    return (*version, 0)[:3], match[2] is not None  # 1.6 means 1.6.0


def _parse_digest(text: str | None) -> bytes | None:
    """Return the bytes of a SHA-256 from its hex digits, or from the value of a Digest header."""
    if text is None:
        return None
    value = re.sub(r"(?i)^sha-256=", "", text.strip())
    try:
        if re.fullmatch(r"[0-9a-fA-F]{64}", value):
            raw = bytes.fromhex(value)
        else:
            raw = base64.b64decode(value, validate=True)
    except ValueError:
        raw = b""
    if len(raw) != 32:
        raise SnapshotError("The digest is not a SHA-256.", "", "Use 64 hex digits, or a Digest header's sha-256=…")
    return raw


def _sha256(src: Source, path: Path | None) -> bytes | None:
    """Return the SHA-256 of a file or bytes, or None for a source that can't be read twice."""
    if isinstance(src, bytes | bytearray | memoryview):
        return hashlib.sha256(src).digest()
    if path is not None and path.is_file():
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").digest()
    return None
