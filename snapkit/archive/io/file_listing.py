"""Lists the files in directories and object storage, and opens them without showing credentials."""

from __future__ import annotations

import errno
import glob
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Any, Literal

from snapkit._internal.files import WINDOWS, open_regular, path_is_dir, with_slashes
from snapkit._internal.schema.codec import parse_time
from snapkit._internal.time_units import SECOND
from snapkit._internal.urls import AZURE_CONTAINER
from snapkit.archive.io.age_encryption import Identity
from snapkit.archive.io.globbing import matching_paths
from snapkit.archive.io.object_storage import (
    GoneError,
    StorageStream,
    describe,
    file_system,
    fresh_listings,
    is_directory_url,
    is_forbidden,
    open_remote,
    storage_errors,
)
from snapkit.archive.io.remote_globbing import matching_objects, objects_below, visible
from snapkit.archive.model import DEFAULT_LIMITS, Limits
from snapkit.errors import SnapshotError, SourceError

SUFFIXES = (".snap", ".snap.age")  # backup file suffixes, case-insensitive, as `snapkit fetch` writes them
_SCHEMES = {"s3a": "s3", "az": "abfs", "abfss": "abfs", "gcs": "gs", "local": "file"}  # alias -> canonical scheme
_ARCHIVE_CLASSES = ("GLACIER", "DEEP_ARCHIVE")  # S3 classes whose objects must be restored before reading


@dataclass(frozen=True, slots=True)
class BackupAccess:
    """The secrets and limits for opening backups. The repr hides the secrets, so they don't leak into logs."""

    key: bytes = field(repr=False)  # the key of the fingerprints that replace secrets
    identity: Identity | None = field(default=None, repr=False)  # the identity that decrypts backups (age)
    storage_options: Mapping[str, Any] = field(default_factory=dict, repr=False)  # options of the fsspec file system
    limits: Limits = DEFAULT_LIMITS  # limits against hostile input


@dataclass(frozen=True, slots=True)
class Location:
    """One listed file. Any process that reaches the storage can open it.

    | attribute | local file | object storage |
    | --- | --- | --- |
    | `file` in messages | `prod/a.snap` | `s3a://backups/a.snap` |
    | `path` to identify it | `/srv/prod/a.snap` | `s3://backups/a.snap` |
    | `address` to open it, maybe with secrets | `prod/a.snap` | `s3a://user:secret@backups/a.snap` |
    """

    file: str
    path: str
    address: str = field(repr=False)
    access: BackupAccess = field(repr=False)  # the secrets that open it
    size: int | None = None  # its size in bytes; None if unknown
    modified: int | None = None  # when it was modified, in nanoseconds since 1970; None if unknown
    etag: str = ""  # the object's ETag; empty for local files
    archived: bool = False  # whether it is in an archive storage class, such as Glacier
    versioned: bool = False  # whether the storage retains deleted versions. Listings do not report this
    #: `name`: the user named it, also with a pattern. In a directory, `suffix` if it has one of `SUFFIXES`, and
    #: otherwise `content`: only that can show that it is a backup
    found_by: Literal["name", "suffix", "content"] = "name"
    is_also_directory: bool = False  # whether the user named this object, and a directory has the same name

    @property
    def remote(self) -> bool:
        """Whether the file is in object storage."""
        return "://" in self.address

    @property
    def version(self) -> tuple[int | None, int | None, str]:
        """See `version_of()`."""
        return version_of(self.size, self.modified, self.etag)

    @contextmanager
    def stream(self) -> Iterator[IO[bytes]]:
        """Open the file for reading. Opening and reading raise the errors of `errors()`."""
        options = self.access.storage_options
        if self.remote:
            with open_remote(self.address, options, self.file, self.size) as remote:
                yield remote
            return
        with self.errors("opened"):
            file = open_regular(Path(self.address), follow_links=True)
        with file:  # wrapped, so that errors of read() become SourceErrors
            yield StorageStream(file, self.address, options, self.file).stream

    def head(self, size: int) -> bytes:
        """Return the first bytes of the file. Object storage sends no others."""
        if not self.remote:
            with self.stream() as file:
                return file.read(size)
        if self.size == 0:  # S3 rejects a range in an empty object
            return b""
        with self.errors("read"):
            system, path = file_system(self.address, self.access.storage_options)
            return bytes(system.cat_file(path, start=0, end=size)[:size])

    def current(self) -> Location:
        """Return the location with the file's current size, modification time and ETag."""
        with self.errors("read"):
            if not self.remote:
                stat = Path(self.address).stat()
                return replace(self, size=stat.st_size, modified=stat.st_mtime_ns)
            system, path = file_system(self.address, self.access.storage_options)
            system.invalidate_cache()
            return _remote_location(self.address, system.info(path), self.access)

    def remove(self) -> bool:
        """Delete the file, unless it changed since it was listed. Return whether the storage retains a version."""
        try:
            current = self.current()
        except GoneError:  # another process deleted it
            return False
        if current.version != self.version:
            advice = "Run the check again"
            raise SnapshotError("The file changed since it was checked, and was not removed", self.file, advice)
        with self.errors("removed"):
            if self.remote:
                system, path = file_system(self.address, self.access.storage_options)
                system.rm_file(path)
            else:
                Path(self.address).unlink(missing_ok=True)
        return current.versioned

    def errors(self, action: str) -> AbstractContextManager[None]:
        """Turn any error of a file system into a SourceError that shows no credentials."""
        return storage_errors(action, self.address, self.access.storage_options, self.file)


def version_of(size: int | None, modified: int | None, etag: str) -> tuple[int | None, int | None, str]:
    """Return a value that identifies a file's content: its size, and its ETag or else its modification time.

    MinIO and Ceph list times in milliseconds, but return seconds for a single object.
    """
    return size, None if etag else modified, etag


# -- listing


def list_files(sources: Sequence[str], access: BackupAccess, *, recursive: bool = True) -> list[Location]:
    """Return the files in the sources, each once. `archive/discovery/` decides which of them are backups."""
    locations: dict[str, Location] = {}
    for source in sources:
        list_source = _list_local
        if "://" in source:
            list_source = _list_remote
        for location in list_source(source, access, recursive=recursive):
            other = locations.setdefault(location.path, location)
            if location.found_by == "name":
                locations[location.path] = replace(other, found_by="name")
            # The path omits the user and the query, so this may or may not be the same file.
            if location.remote and _without_alias(other.address) != _without_alias(location.address):
                advice = "Specify only one of them"
                raise SnapshotError("Two sources differ only in user or query", location.file, advice)
    return list(locations.values())


def has_backup_suffix(path: str) -> bool:
    return path.lower().endswith(SUFFIXES)


def _mark_found_by(file: Location) -> Location:
    return replace(file, found_by="suffix" if has_backup_suffix(file.path) else "content")


def canonical_path(source: str) -> str:
    """Return a source in the form of `Location.path`."""
    return _remote_path(source) if "://" in source else _shown_absolute_path(source)


def is_named(path: str, sources: Sequence[str]) -> bool:
    """Whether a source is this file itself, and not a directory or a pattern that has it."""
    return path in map(canonical_path, sources)


def covers(sources: Sequence[str], path: str) -> bool:
    """Whether `list_files()` would return this path if the file existed."""
    from fsspec.utils import glob_translate

    if "://" in path:
        path = _remote_path(path)  # earlier releases stored the alias of a single file
    flags = re.IGNORECASE if WINDOWS and "://" not in path else re.NOFLAG
    for source in sources:
        absolute = canonical_path(source)
        for pattern in (absolute, glob.escape(absolute)):  # A directory can have the name `prod [old]`.
            if re.match(glob_translate(pattern), path, flags):
                return True
            if re.match(glob_translate(f"{pattern.rstrip('/')}/**/*"), path, flags):
                return True
    return False


def _without_alias(url: str) -> str:
    """Return a URL with its canonical scheme: `s3://` for `s3a://`."""
    scheme, _, rest = url.partition("://")
    return f"{_SCHEMES.get(scheme, scheme)}://{rest}"


def _remote_path(url: str) -> str:
    """Return the `Location.path` of a URL, which is the same for all its spellings."""
    if azure := AZURE_CONTAINER.match(url):
        url = f"abfs://{azure[1]}{url[azure.end() :]}"
    return _without_alias(describe(url))


def shown(path: str) -> str:
    """Return a path as valid text, with slashes. Bytes that are not UTF-8 become `\\xff`."""
    return os.fsencode(with_slashes(path)).decode("utf-8", "backslashreplace")


def _list_local(source: str, access: BackupAccess, *, recursive: bool) -> list[Location]:
    """Return the files that a local source refers to.

    - A directory, such as `/backups`: the files in it.
    - A path, such as `/backups/a.old`: this file, whatever its name is. It may contain `*` if there is such a file.
    - A pattern, such as `/backups/prod-*`: all files that match, whatever their names are.
    """
    advice = "Check the path and permissions"
    try:
        if path_is_dir(source):
            pattern = Path(glob.escape(source), "**/*" if recursive else "*")
            return [_mark_found_by(file) for file in _matching_files(str(pattern), access)]
        if os.path.lexists(source) or not glob.has_magic(source):
            return [_local_location(source, access)]
        return _matching_files(source, access)
    except (OSError, ValueError) as error:
        place = shown(getattr(error, "filename", None) or source)
        if getattr(error, "errno", None) == errno.ENAMETOOLONG:
            place, advice = f"{place:.100}…", "Move the directories that are nested too deeply"
        raise SourceError(
            f"It can't be read ({getattr(error, 'strerror', error)})", place, advice
        ).with_directory() from error


def _matching_files(pattern: str, access: BackupAccess) -> list[Location]:
    locations = []
    for path in matching_paths(pattern):
        if not path_is_dir(path):
            try:
                locations.append(_local_location(path, access))
            except OSError:  # a broken link, which raises a SourceError when it is read
                locations.append(Location(shown(path), _shown_absolute_path(path), path, access))
    return locations


def _local_location(path: str, access: BackupAccess) -> Location:
    stat = Path(path).stat()
    return Location(shown(path), _shown_absolute_path(path), path, access, stat.st_size, stat.st_mtime_ns)


def _shown_absolute_path(path: str) -> str:
    return shown(os.path.abspath(path))  # noqa: PTH100 - symlinks are not resolved


def linked_files(locations: Iterable[Location]) -> frozenset[str]:
    """Return the paths of symlinks, such as `latest.snap`, whose target is also listed, directly or by a link."""
    by_target: dict[str, list[str]] = {}  # the real path of a file -> the listed paths that resolve to it
    for location in locations:
        if not location.remote:
            by_target.setdefault(shown(os.path.realpath(location.address)), []).append(location.path)
    kept = {target if target in paths else paths[0] for target, paths in by_target.items()}
    return frozenset(path for paths in by_target.values() for path in paths if path not in kept)


def _list_remote(source: str, access: BackupAccess, *, recursive: bool) -> list[Location]:
    """Return the files of a URL, which can be a file, a directory or a pattern."""
    with fresh_listings(source, access.storage_options) as (system, path):
        return _list_url(system, path, source, access, recursive=recursive)


def _list_url(system: Any, path: str, source: str, access: BackupAccess, *, recursive: bool) -> list[Location]:
    has_wildcard = "*" in path or "[" in path  # not "?", which begins the query of a URL
    if has_wildcard and not (is_directory_url(source) and _has_files(system, path.rstrip("/"))):
        folder = re.split(r"[*\[]", path)[0].rpartition("/")[0]
        matches = matching_objects(system, path)
        if not matches:
            _require_bucket(system, folder)
        return remote_locations(system, re.split(r"[*\[]", source)[0].rpartition("/")[0], matches, access)
    if not is_directory_url(source) and (info := _object_info(system, path)):
        file = _remote_location(source, info, access)
        return [replace(file, is_also_directory=not has_backup_suffix(path) and _has_files(system, path))]
    files = _files_below(system, path.rstrip("/"), describe(source), recursive=recursive)
    locations = remote_locations(system, source.partition("?")[0].rstrip("/"), files, access)
    return [_mark_found_by(location) for location in locations]


def _object_info(system: Any, path: str) -> Mapping[str, Any] | None:
    """Return the fsspec info of a path without a final slash. None if it is a directory."""
    try:
        info: Mapping[str, Any] = system.info(path)
    except Exception as error:
        if has_backup_suffix(path) or "://" in path:  # a file, or a web server
            raise
        if isinstance(error, FileNotFoundError):  # in object storage, a directory disappears with its last file
            return None
        if is_forbidden(error) and _has_files(system, path):  # credentials for `prod/*` do not cover `prod`
            return None
        raise
    return None if info.get("type") == "directory" else info


def _has_files(system: Any, path: str) -> bool:
    """Whether a path is a directory that can be listed, and is not empty."""
    if "://" in path:  # a web server
        return False
    try:
        return bool(_files_below(system, path, path, recursive=False))
    except Exception:
        return False


def _files_below(system: Any, folder: str, name: str, *, recursive: bool) -> list[Mapping[str, Any]]:
    """Return the fsspec infos of what a directory has, and never that of an object with the directory's name."""
    try:
        listed = system.ls(folder, detail=True)
    except FileNotFoundError:
        _require_bucket(system, folder)
        return []
    is_only_object = [(info["name"], info["type"]) for info in listed] == [(folder, "file")]
    if is_only_object and "abfs" in system.protocol:  # adlfs stops at the object, unless it starts above it
        parent, _, last = folder.rpartition("/")
        listed = system.find(parent, prefix=last, detail=True).values()
    elif recursive and any(info["type"] != "file" for info in listed):
        listed = objects_below(system, folder)
    below = [info for info in listed if info["name"].startswith(f"{folder}/")]
    if is_only_object and not below:
        message = f"No file is listed in this directory, but there is an object {name.rstrip('/')}."
        advice = "Rename that object. On MinIO, it hides the files of the directory."
        raise SourceError(message, name, advice)
    below = visible(below, folder)
    return [info for info in below if recursive or "/" not in info["name"].removeprefix(f"{folder}/")]


def _require_bucket(system: Any, folder: str) -> None:
    """Raise FileNotFoundError if the bucket does not exist. A pattern in such a bucket matches nothing, silently."""
    try:
        system.ls(folder)
    except FileNotFoundError:  # also if the bucket exists, and has nothing in this directory
        try:
            system.ls(folder.partition("/")[0])
        except Exception as error:
            if not is_forbidden(error):  # credentials can be limited to the directory
                raise


def remote_locations(
    system: Any, folder: str, infos: Iterable[Mapping[str, Any]], access: BackupAccess
) -> list[Location]:
    """Return the locations of the files among some fsspec infos. `folder` is the URL of a directory above them."""
    # The names lack the alias of the scheme, and the account or host. The URL has them.
    prefix = system._strip_protocol(folder).rstrip("/") + "/"
    locations = []
    for info in sorted(infos, key=lambda info: info["name"]):
        name = info["name"]
        if info.get("type") == "directory" or name.endswith("/"):  # also the marker of a directory
            continue
        address = system.unstrip_protocol(name)
        if "://" in folder and name.startswith(prefix):
            address = f"{folder}/{name.removeprefix(prefix)}"
        locations.append(_remote_location(address, info, access))
    return locations


def _remote_location(address: str, info: Mapping[str, Any], access: BackupAccess) -> Location:
    """Return the location of a file in object storage, from its fsspec info."""
    size, etag = info.get("size"), info.get("ETag") or info.get("etag") or info.get("md5Hash") or ""
    if size is not None:
        size = int(size)
    return Location(
        describe(address),
        _remote_path(address),
        address,
        access,
        size,
        _modified_time_ns(info),
        str(etag).strip('"'),
        archived=info.get("StorageClass") in _ARCHIVE_CLASSES,
        versioned=(info.get("VersionId") or info.get("version_id")) not in (None, "", "null"),
    )


def _modified_time_ns(info: Mapping[str, Any]) -> int | None:
    """Return when a file was modified, in nanoseconds since 1970."""
    for name in ("LastModified", "last_modified", "updated", "mtime"):
        value = info.get(name)
        if isinstance(value, int | float):
            return int(value * SECOND)
        if value is not None:
            return parse_time(str(value))
    return None
