"""Checks that the root keys of a backup's variables are available, if the backup does not contain them."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from snapkit._internal.files import path_is_dir
from snapkit._internal.formats import BEFORE_KEY_ID, BEFORE_KMS
from snapkit.errors import SnapshotError, SourceError
from snapkit.findings import MORE_FINDINGS, Finding
from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.snapshot.wrapped_root_keys import intact_key_in_file, key_files

VARIABLE_KEY = "refs.variable-key"
KEY_CHECKS = (VARIABLE_KEY, "refs.identity-key")  # the `place` of their findings ends with the ID of a root key


def keys_in(keystore: str | os.PathLike[str]) -> frozenset[str]:
    """Return the IDs of the intact root keys in a directory tree. Keys that need a KMS are not decrypted."""
    if not path_is_dir(keystore):
        advice = "Specify a directory with copies of server/keystore."
        raise SourceError("The keystore is not a directory.", os.fspath(keystore), advice).with_directory()
    key_ids = set()
    for file in key_files(Path(keystore)):
        with suppress(SnapshotError):  # another copy may be intact. If not, the key is reported as missing
            key_ids.add(intact_key_in_file(file).key_id)
    return frozenset(key_ids)


def key_of(finding: Finding) -> str:
    """Return the ID of the root key that a finding is about, or ""."""
    if finding.check not in KEY_CHECKS or finding.place == MORE_FINDINGS:
        return ""
    return finding.place.rpartition(BEFORE_KEY_ID)[2]


def missing_keys(backup: Backup, available: Collection[str] = ()) -> list[str]:
    """Return the root keys of variables that are neither in the backup nor available. KMS keys are not missing."""
    findings = [finding for finding in backup.findings if finding.check == VARIABLE_KEY and not _is_external(finding)]
    return [key for key in map(key_of, findings) if key and key not in available]


def needs_kms(backup: Backup) -> bool:
    """Whether the backup has variables that only a KMS can decrypt."""
    return any(finding.check == VARIABLE_KEY and _is_external(finding) for finding in backup.findings)


def has_unlisted_keys(backup: Backup) -> bool:
    """Whether the variables need more keys than the findings name."""
    return any(finding.check == VARIABLE_KEY and finding.place == MORE_FINDINGS for finding in backup.findings)


def _is_external(finding: Finding) -> bool:
    return BEFORE_KMS in finding.message
