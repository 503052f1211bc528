"""Atomic file writes: a temporary file with permissions 0600 is written, then renamed."""

from __future__ import annotations

import errno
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

from snapkit.errors import SnapshotError, SourceError, TargetExistsError

try:
    import fcntl
except ImportError:  # Whatever reads or writes a file imports this module.
    raise SnapshotError("snapkit needs Linux or macOS.", "", "On Windows, use WSL.") from None

Closable = TypeVar("Closable", bound=Any)  # has a method close()
_FULL = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}
#: Advice for a file that already exists.
HOW_TO_REPLACE = "Use another path, or replace the file with --overwrite (in Python: overwrite=True)."


def open_regular(path: Path, *, follow_links: bool = False) -> BinaryIO:
    """Open a file for reading, if it is a regular file.

    `follow_links`: for paths from the user. In an untrusted directory, a symlink could point to any file.
    """
    advice = "Copy the directory again, with regular files only."
    flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK  # opening a pipe would block
    if follow_links:
        advice = "Specify a regular file."
    else:
        flags |= os.O_NOFOLLOW
    try:
        handle = os.open(path, flags)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise SourceError("The file is a symbolic link.", str(path), advice) from error
        raise
    file = os.fdopen(handle, "rb")
    if not stat.S_ISREG(os.fstat(handle).st_mode):
        file.close()
        raise SourceError("This is a pipe, a device or a directory, not a regular file.", str(path), advice)
    return file


@contextmanager
def closed_on_error(resource: Closable) -> Iterator[Closable]:
    """Close a resource if the block fails. Otherwise, it stays open for the caller."""
    try:
        yield resource
    except BaseException:
        resource.close()
        raise


@contextmanager
def read_errors(path: str | os.PathLike[str], what: str = "file") -> Iterator[None]:
    """Convert an OSError to a SourceError."""
    try:
        yield
    except OSError as error:
        message = f"The {what} can't be read ({error.strerror or error})."
        raise SourceError(message, os.fspath(path), "Check the path and its permissions.").with_directory() from error


def lock(handle: int, timeout: float = 0, *, shared: bool = False) -> bool:
    """Lock an open file until it is closed or the process ends. Return False if another process holds the lock."""
    kind = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    deadline = time.monotonic() + timeout
    while True:
        try:
            fcntl.flock(handle, kind | fcntl.LOCK_NB)
            return True
        except BlockingIOError:
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.05)


def require_file_mode(mode: object) -> None:
    """Check that permissions let the owner read, and have no other bits than those for reading and writing."""
    if not isinstance(mode, int) or mode & ~0o666 or not mode & stat.S_IRUSR:
        advice = "Use read and write permissions, such as --mode 640 (in Python: mode=0o640)."
        raise SourceError("The mode is not valid for a snapshot.", "", advice)


def refuse_existing(path: str | os.PathLike[str], overwrite: bool, advice: str = HOW_TO_REPLACE) -> None:
    """Check that a file can be written at a path."""
    if not overwrite and os.path.lexists(path):
        raise TargetExistsError("The file already exists.", str(path), advice)
    if os.path.exists(path) and not os.path.isfile(path):  # noqa: PTH110, PTH113 - no error for an impossible name
        raise SourceError("A directory, device or pipe can't be overwritten.", str(path), "Specify a regular file.")


@contextmanager
def atomic(path: str | os.PathLike[str], overwrite: bool = False) -> Iterator[BinaryIO]:
    """Open a binary file with permissions 0600 that appears at `path` when the block ends without an error.

    After an error or Ctrl-C, no file remains.
    """
    path = Path(path)
    refuse_existing(path, overwrite)
    with temporary_name(path) as temporary:
        with temporary.open("wb") as file:
            yield file
        publish(temporary, path, overwrite)


@contextmanager
def temporary_name(path: Path) -> Iterator[Path]:
    """Create an empty temporary file (0600) next to `path`, for a library that needs a path. Delete it on exit.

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
    """Name `path` in the error if the disk fills up while a temporary file or directory is written in its place."""
    try:
        yield
    except OSError as error:
        # A failed write has no filename. Any other filename belongs to a file that the caller opened.
        if error.errno in _FULL and (error.filename is None or str(error.filename).startswith(str(temporary))):
            advice = "Free up space on its disk, and in the temporary directory (TMPDIR)."
            raise SourceError(f"The file can't be written ({os.strerror(error.errno)}).", str(path), advice) from error
        raise


@contextmanager
def temporary_folder(parent: Path | None = None) -> Iterator[Path]:
    """Create a temporary directory (0700). It is deleted on exit, or by the next call if this process is killed."""
    parent = Path(tempfile.gettempdir()) if parent is None else parent
    _delete_abandoned(parent)
    try:
        directory = Path(tempfile.mkdtemp(prefix=".snapkit-", dir=parent))
    except OSError as error:
        raise SourceError(
            f"The directory is not writable ({error.strerror}).", str(parent), "Use another."
        ).with_directory() from error
    with folder_in_use(directory):
        try:
            directory = directory.rename(f"{directory}.tmp")  # cleanup matches this name, so lock first
            with full_disk_errors(parent.absolute(), directory):
                yield directory
        finally:
            shutil.rmtree(directory, ignore_errors=True)


@contextmanager
def folder_in_use(directory: Path) -> Iterator[int]:
    """Hold a shared lock, so that no process deletes a temporary directory as abandoned.

    Yield the file descriptor. A child process that inherits it holds the lock until it exits.
    """
    handle = os.open(directory, os.O_RDONLY | os.O_CLOEXEC)
    try:
        with suppress(OSError):  # a file system without locks
            lock(handle, shared=True)
        yield handle
    finally:
        os.close(handle)


def memory_folder(room: int) -> Path | None:
    """Return a writable directory on a tmpfs with this many bytes free, if there is one."""
    try:
        mounts = [line.split() for line in Path("/proc/mounts").read_text(errors="replace").splitlines()]
    except OSError:  # not Linux
        return None
    types = {Path(mount[1]): mount[2] for mount in mounts}
    for name in filter(None, (tempfile.gettempdir(), "/dev/shm", os.environ.get("XDG_RUNTIME_DIR"))):
        directory = Path(name).resolve()
        mount = next((each for each in (directory, *directory.parents) if os.path.ismount(each)), directory)
        if types.get(mount) == "tmpfs" and os.access(directory, os.W_OK) and shutil.disk_usage(directory).free >= room:
            return directory
    return None


def _delete_abandoned(directory: Path) -> None:
    """Delete the temporary files and directories of processes that were killed. Running processes lock theirs."""
    for path in directory.glob(".snapkit-*.tmp"):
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
    """Create a file, lock it, and return its file descriptor."""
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
        os.close(handle)  # another process deleted the file as abandoned before it was locked


def _unwritable(error: Exception, path: Path) -> SourceError:
    reason = getattr(error, "strerror", None) or str(error)
    advice = "Choose a valid file name in a writable directory."
    return SourceError(f"The file can't be written ({reason}).", str(path), advice).with_directory()


def publish(temporary: Path, path: Path, overwrite: bool = False) -> None:
    """Flush a finished temporary file to disk, and move it to `path`."""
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
    """Flush a file to disk (fsync). Otherwise, a crash after a rename can leave an empty file under the new name."""
    with path.open("rb") as file:
        os.fsync(file.fileno())


def sync_folder(directory: Path) -> None:
    """Flush a directory to disk (fsync), if possible. Until then, a crash can lose a new file's entry."""
    with suppress(OSError):
        handle = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)
