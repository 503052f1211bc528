"""Decides how a save goes on if it can't encrypt as asked. It still takes the backup, and then fails."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from snapkit._internal.file_privacy import mode_if_shared
from snapkit._internal.files import (
    WINDOWS,
    is_file_descriptor,
    path_exists,
    path_is_dir,
    path_is_file,
    temporary_name,
    with_slashes,
)
from snapkit.archive.io.age_encryption import SUFFIX, RecipientError, usable_recipients
from snapkit.archive.io.object_storage import describe, is_directory_url
from snapkit.client.transfer import Saved, local_path
from snapkit.errors import SnapshotError, SourceError


class NotEncryptedAsAskedError(RecipientError):
    """The snapshot was saved, but in plaintext, or not for all recipients."""

    saved: Saved


def plan_encryption(target: str, recipients: Sequence[str | os.PathLike[str]]) -> tuple[list[str], list[SnapshotError]]:
    """Return the public keys to encrypt for, and the reasons why that is less than what was asked for."""
    if not recipients and _promises_encryption(target):
        advice = "Add --encrypt-to (in Python: encrypt_to), or use another name."
        return [], [RecipientError(f"The name ends in {SUFFIX}, but there is no recipient.", describe(target), advice)]
    return usable_recipients(recipients)


def _promises_encryption(target: str) -> bool:
    if (local := local_path(target)) is not None:
        return target.lower().endswith(SUFFIX) and not path_is_dir(local)
    return describe(target).lower().endswith(SUFFIX) and not is_directory_url(target)


def private_directory(target: str) -> Path:
    """Return a local directory for the plaintext of a snapshot that was meant to be encrypted at `target`."""
    for directory in _candidates(target):
        with suppress(OSError, SourceError), temporary_name(directory / "probe") as probe:
            if WINDOWS or mode_if_shared(probe) is None:  # A share can ignore the mode.
                return directory.absolute()
    return Path(tempfile.gettempdir())


def _candidates(target: str) -> Iterator[Path]:
    """Yield the directory of a local target, the working directory, and the home directory."""
    if (local := local_path(target)) is not None:
        if with_slashes(target).endswith("/"):
            with suppress(OSError):
                local.mkdir(parents=True, exist_ok=True)
        if path_is_dir(local):
            yield local
        elif not path_exists(local) or (path_is_file(local) and not is_file_descriptor(local)):  # not /dev/stdout
            yield local.parent
    yield Path()
    with suppress(RuntimeError):  # The user has no home directory.
        yield Path.home()


def not_encrypted_error(saved: Saved, reasons: Sequence[SnapshotError]) -> NotEncryptedAsAskedError:
    """Return the error that says what was saved instead, and why."""
    if saved.encrypted:
        message = f"The snapshot was saved as {saved.path}, but it is not encrypted for all recipients."
    else:
        message = (
            f"The snapshot is NOT encrypted, and was saved only as {saved.path}. "
            "This file has every token, so delete it once you have an encrypted backup."
        )
    first = reasons[0]
    message += f" Cause: {SnapshotError(first.message, first.place)}"
    if len(reasons) > 1:
        message += f" Further recipients that can't be used: {len(reasons) - 1:,}."
    error = NotEncryptedAsAskedError(message, "", first.advice)
    error.saved = saved
    return error
