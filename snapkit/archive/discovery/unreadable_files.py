"""Judges a file that can't be read by its name, and by those of the readable backups beside it."""

from __future__ import annotations

import re
from collections.abc import Iterable

from snapkit.archive.backup_name_patterns import shape_of

SNAPSHOT_SUFFIX = re.compile(r"\.snap(shot)?(\.(gz|xz|zst|bz2|age))*$", re.IGNORECASE)
_ENCRYPTED_SUFFIX = re.compile(r"\.(age|gpg|pgp|asc|enc)$", re.IGNORECASE)
_FULL_DATE = re.compile(r"20\d\d[-_.]?[01]\d[-_.]?[0-3]\d")  # `0200` can be a time, in a directory for each day
_OTHER_PRODUCT = re.compile("consul|vault|openbao|etcd")
_OTHER_CONTENT = re.compile(r"(?<![a-z])(log|env|conf|config|hcl|json|txt|tls|pem|key|keystore|token|sha256)(?![a-z])")
_ARCHIVE = re.compile(r"\.(snap|snapshot|tgz|tar|zip|gz|xz|zst|bz2|bak|age|gpg|pgp|asc|enc)\b|^[^.]*\d[^.]*$")


class BackupNames:
    """The paths of some readable backups."""

    def __init__(self, paths: Iterable[str]) -> None:
        self._paths = set(paths)
        # A script may begin to encrypt its files.
        self._shapes = set(map(_shape_without_suffixes, self._paths))
        self._directories = {path.rpartition("/")[0] for path in self._paths}
        self._names = {path.rpartition("/")[2] for path in self._paths}
        self._name_shapes = set(map(_shape_without_suffixes, self._names))

    def is_of_same_script(self, path: str) -> bool:
        """Whether a file is named like a further backup."""
        return _shape_without_suffixes(path) in self._shapes and not self._is_encrypted_copy(path)

    def has_same_name(self, path: str) -> bool:
        """Whether a file in any directory has a backup's name, apart from its dates and numbers."""
        return _shape_without_suffixes(path.rpartition("/")[2]) in self._name_shapes

    def may_be_backup(self, path: str) -> bool:
        """Whether a file may be a further backup of Nomad, unlike `nomad-backup.log` or `vault-1.snap.age`."""
        if self._is_encrypted_copy(path):
            return False
        if self.is_of_same_script(path):
            return True
        directory, _, name = path.rpartition("/")
        # as in `offsite/`
        if (
            _FULL_DATE.search(name)
            and _strip_encrypted_suffix(name) != name
            and _strip_encrypted_suffix(name) in self._names
        ):
            return False
        name = name.lower()
        own_directory = "" if directory in self._directories else directory.rpartition("/")[2].lower()
        if _OTHER_PRODUCT.search(f"{own_directory}/{name}") and "nomad" not in name:
            return False
        return bool(SNAPSHOT_SUFFIX.search(name) or (_ARCHIVE.search(name) and not _OTHER_CONTENT.search(name)))

    def _is_encrypted_copy(self, path: str) -> bool:
        """Whether a file only adds a suffix to a backup. Without a date, as in `latest.snap.age`, it can be newer."""
        has_date = re.search(r"\d{4}", path.rpartition("/")[2]) is not None
        return has_date and _strip_encrypted_suffix(path) != path and _strip_encrypted_suffix(path) in self._paths


def _shape_without_suffixes(path: str) -> str:
    """Return the same shape for `1109.snap`, `1110.snap.age` and `1111.age`."""
    return shape_of(_strip_encrypted_suffix(path)).removesuffix(".snap")


def _strip_encrypted_suffix(path: str) -> str:
    return _ENCRYPTED_SUFFIX.sub("", path)
