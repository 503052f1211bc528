"""Writes files so that others see them complete or not at all: under a temporary name, mode 0600, then renamed."""

from __future__ import annotations

import errno
import fcntl
import os
import secrets
import shutil
import stat
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO, TypeVar

from snapkit.errors import SourceError, TargetExistsError

Closable = TypeVar("Closable", bound=Any)  # has a method close()
_FULL = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}
#: Advice for a file that exists already.
HOW_TO_REPLACE = "Name another file, or replace this one with --overwrite (in Python: overwrite=True)."


def open_regular(path: Path, *, follow_links: bool = False) -> BinaryIO:
    """Open a file for reading, if it is a regular one.

    `follow_links`: for files that a user names. In a folder from somebody else, a link could lead to any file.
    """
    advice = "Copy the folder again, with regular files in it."
    flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK  # opening a pipe would wait for a writer
    if follow_links:
        advice = "Name a regular file."
    else:
        flags |= os.O_NOFOLLOW
    try:
        handle = os.open(path, flags)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise SourceError("The file is a link.", str(path), advice) from error
        raise
    file = os.fdopen(handle, "rb")
    if not stat.S_ISREG(os.fstat(handle).st_mode):
        file.close()
        raise SourceError("This is a pipe, a device or a folder, and no regular file.", str(path), advice)
    return file


@contextmanager
def closed_on_error(resource: Closable) -> Iterator[Closable]:
    """Close a file or something similar if the block fails. Otherwise, it stays open for the caller."""
    try:
        yield resource
    except BaseException:
        resource.close()
        raise


@contextmanager
def read_errors(path: str | os.PathLike[str], what: str = "file") -> Iterator[None]:
    """Turn an error of the file system into a SourceError."""
    try:
        yield
    except OSError as error:
        message = f"The {what} can't be read ({error.strerror or error})."
        raise SourceError(message, os.fspath(path), "Check the path and its permissions.") from error


def lock(handle: int, timeout: float = 0) -> bool:
    """Lock an open file until it is closed or the process ends. False: another process keeps it locked."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        except BlockingIOError:
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.05)


def refuse_existing(path: str | os.PathLike[str], overwrite: bool, advice: str = HOW_TO_REPLACE) -> None:
    """Check that a file can be written at a path."""
    if not overwrite and os.path.lexists(path):
        raise TargetExistsError("The file exists already.", str(path), advice)
    if os.path.exists(path) and not os.path.isfile(path):  # noqa: PTH110, PTH113 - no error for an impossible name
        raise SourceError("This is a folder, a device or a pipe, and can't be replaced.", str(path), "Name a file.")


@contextmanager
def atomic(path: str | os.PathLike[str], overwrite: bool = False) -> Iterator[BinaryIO]:
    """Open a binary file, mode 0600, that appears at `path` when the block ends without an error.

    After an error, Ctrl-C included, nothing is left.
    """
    path = Path(path)
    refuse_existing(path, overwrite)
    with temporary_name(path) as temporary:
        with temporary.open("wb") as file:
            yield file
        publish(temporary, path, overwrite)


@contextmanager
def temporary_name(path: Path) -> Iterator[Path]:
    """Create an empty file, mode 0600, beside `path`, for a library that needs a name. It is deleted at the end.

    The file is locked, so that the next call can delete it if this process is killed.
    """
    temporary = path.parent / f".snapkit-{secrets.token_hex(8)}.tmp"
    _delete_abandoned(path.parent)
    handle = None
    try:
        handle = _create(temporary, path)
        with full_disk_errors(path, temporary):
            yield temporary
    finally:  # also after Ctrl-C in _create()
        with suppress(OSError):
            temporary.unlink()
        if handle is not None:
            os.close(handle)


@contextmanager
def full_disk_errors(path: Path, temporary: Path) -> Iterator[None]:
    """Name `path` in the error if the disk fills up while a temporary file or folder is written in its place."""
    try:
        yield
    except OSError as error:
        # A failed write gives no name. Another name is that of another file, which the caller opened.
        if error.errno in _FULL and (error.filename is None or str(error.filename).startswith(str(temporary))):
            advice = "Make room on its disk, and on that of temporary files (TMPDIR)."
            raise SourceError(f"The file can't be written ({os.strerror(error.errno)}).", str(path), advice) from error
        raise


@contextmanager
def temporary_folder(parent: Path | None = None) -> Iterator[Path]:
    """Create a folder, mode 0700, that is deleted at the end. If this process is killed, the next call deletes it."""
    parent = Path(tempfile.gettempdir()) if parent is None else parent
    _delete_abandoned(parent)
    try:
        folder = Path(tempfile.mkdtemp(prefix=".snapkit-", dir=parent))
    except OSError as error:
        raise SourceError(f"The folder can't be written ({error.strerror}).", str(parent), "Choose another.") from error
    handle = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
    try:
        with suppress(OSError):  # a file system without locks
            lock(handle)
        folder = folder.rename(f"{folder}.tmp")  # only with this name it can look abandoned
        with full_disk_errors(parent.absolute(), folder):
            yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        os.close(handle)


def memory_folder(room: int) -> Path | None:
    """Return a writable folder on a file system in memory (tmpfs) with this many bytes free, if there is one."""
    try:
        mounts = [line.split() for line in Path("/proc/mounts").read_text(errors="replace").splitlines()]
    except OSError:  # not Linux
        return None
    types = {Path(mount[1]): mount[2] for mount in mounts}
    for name in filter(None, (tempfile.gettempdir(), "/dev/shm", os.environ.get("XDG_RUNTIME_DIR"))):
        folder = Path(name).resolve()
        mount = next((each for each in (folder, *folder.parents) if os.path.ismount(each)), folder)
        if types.get(mount) == "tmpfs" and os.access(folder, os.W_OK) and shutil.disk_usage(folder).free >= room:
            return folder
    return None


def _delete_abandoned(folder: Path) -> None:
    """Delete the temporary files and folders of processes that were killed. Those of running ones are locked."""
    for path in folder.glob(".snapkit-*.tmp"):
        with suppress(OSError):
            is_folder = path.is_dir()
            access = os.O_RDONLY if is_folder else os.O_RDWR  # NFS only locks files that are open for writing
            handle = os.open(path, access | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK)
            try:
                if lock(handle):
                    shutil.rmtree(path) if is_folder else path.unlink()
            finally:
                os.close(handle)


def _create(temporary: Path, path: Path) -> int:
    """Create a file, lock it, and return its handle."""
    try:
        os.lstat(path)  # raises ValueError if no file can have this name
    except FileNotFoundError:
        pass
    except (OSError, ValueError) as error:
        raise _unwritable(error, path) from error
    while True:
        try:
            handle = os.open(temporary, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
        except OSError as error:
            raise _unwritable(error, path) from error
        with suppress(OSError):  # a file system without locks
            lock(handle, timeout=1)
        if os.fstat(handle).st_nlink:
            return handle
        os.close(handle)  # another process took the file for an abandoned one before it was locked


def _unwritable(error: Exception, path: Path) -> SourceError:
    reason = getattr(error, "strerror", None) or str(error)
    advice = "Choose a name and a folder that you may write to."
    return SourceError(f"The file can't be written ({reason}).", str(path), advice)


def publish(temporary: Path, path: Path, overwrite: bool = False) -> None:
    """Write a finished temporary file to the disk, and give it its name."""
    sync_file(temporary)
    linked = False
    if not overwrite:
        with suppress(OSError):  # the file exists, or the file system has no hard links
            os.link(temporary, path)  # unlike a rename, this never replaces a file
            linked = True
    if not linked:
        refuse_existing(path, overwrite)
        temporary.replace(path)
    sync_folder(path.parent)


def sync_file(path: Path) -> None:
    """Write a file to the disk. Otherwise, a crash after a rename can leave an empty file under the new name."""
    with path.open("rb") as file:
        os.fsync(file.fileno())


def sync_folder(folder: Path) -> None:
    """Write a folder to the disk, if possible. Until then, a crash can remove the name of a new file in it."""
    with suppress(OSError):
        handle = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)
