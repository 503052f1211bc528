"""Builds the report on a server's data directory, from the checks of its Raft snapshots and of its other files."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

from snapkit import archive
from snapkit._internal.files import path_exists
from snapkit._internal.progress import phase
from snapkit.archive.data_directory import DataDirectory
from snapkit.checks.check_input import CheckInput
from snapkit.checks.registry import CHECKS, DIRECTORY
from snapkit.checks.server.data_directory import (
    CheckedState,
    DirectoryCheck,
    compare_with_backup,
    usable_keystore,
)
from snapkit.checks.verify_file import verify_snapshot, worst_first
from snapkit.checks.verify_options import VerifyOptions
from snapkit.errors import SnapshotError
from snapkit.findings import Report
from snapkit.snapshot import enter_snapshot
from snapkit.snapshot.wrapped_root_keys import needed_kms


def verify_directory(path: Path, directory: DataDirectory, options: VerifyOptions) -> Report:
    """Return the report on the newest Raft snapshot of a data directory, with the findings on the other files."""
    check = DirectoryCheck(directory, options.target, options.limits, options.max_findings)
    report = Report(archive.describe(path), (), options.target.name, levels=())
    checked: dict[Path, CheckedState] = {}
    if any(
        path_exists(state.path / archive.META) and path_exists(state.path / archive.STATE) for state in check.states
    ):
        keystore = options.keystore or usable_keystore(directory)
        newest = _check_state(path, replace(options, keystore=keystore, against=None))
        newest_path = archive.find_raft_snapshot(path)[0]
        checked[newest_path] = newest
        report = newest.report

    def check_loaded_state(state_path: Path) -> CheckedState:
        """Check the Raft snapshot that Nomad loads. That is an older one if the newest is damaged."""
        if state_path in checked:
            return checked[state_path]
        with phase("Verifying") as progress:
            return _check_state(state_path, options.for_other_snapshot(progress))

    findings, status = check.run(check_loaded_state)
    # A count of the newer entries would only distract from a damaged log.
    is_damaged = any(finding.severity == "error" for finding in findings)
    findings += [each for each in report.finding_list if not (is_damaged and each.check == "archive.raft-log")]
    if options.against is not None:
        with ExitStack() as stack:
            backup = enter_snapshot(stack, options.against, identity=options.identity)
            findings = [*compare_with_backup(status, backup), *findings]
    directory_checks = [each.id for each in CHECKS.values() if each.level == DIRECTORY]
    return replace(
        report,
        finding_list=worst_first(findings),
        levels=(*report.levels, DIRECTORY),
        checks=(*report.checks, *directory_checks),
        server=status,
    )


def _check_state(path: Path, options: VerifyOptions) -> CheckedState:
    """Check a Raft snapshot, and keep the facts that the checks of the directory need."""
    state = CheckedState(Report("", ()))

    def record_facts(subject: CheckInput) -> None:
        nonlocal state
        if subject.framed is not None:
            keys = frozenset(map(str, subject.column("root_key_meta", "KeyID")))
            state = CheckedState(
                state.report,
                subject.meta.cluster_id or "",
                keys,
                _required_kms_providers(subject),
                subject.meta.created,
            )
        if options.on_input is not None:
            options.on_input(subject)

    report = verify_snapshot(path, replace(options, on_input=record_facts))
    return state._replace(report=report)


def _required_kms_providers(subject: CheckInput) -> frozenset[str]:
    """Return the KMS providers that the root keys of a state need."""
    providers: frozenset[str] = frozenset()
    with suppress(SnapshotError):  # Other checks report a damaged key.
        for copies in subject.keyring.wrapped.values():
            providers |= needed_kms(copies)
    return providers
