"""Downloads and uploads archives, and verifies them during the transfer."""

from __future__ import annotations

import base64
import hashlib
import io
import re
import shlex
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, TYPE_CHECKING, Any, cast

from snapkit import archive
from snapkit._internal.files import HOW_TO_REPLACE
from snapkit.archive import Archive, Progress, Source
from snapkit.archive.format.records import Framer
from snapkit.archive.io import age_encryption
from snapkit.archive.io.age_encryption import Identity, Recipient
from snapkit.archive.io.object_storage import HashingReader, NamedStream, is_forbidden, upload
from snapkit.archive.io.pipes import Consumer
from snapkit.archive.model import Sink
from snapkit.client.cluster_errors import ClusterError, DigestError, InterruptedStreamError, NotAnArchiveError
from snapkit.client.connection import CHUNK, body_of
from snapkit.errors import ArchiveError, LimitError, SnapshotError, SourceError, TargetExistsError

if TYPE_CHECKING:
    import requests

GZIP = b"\x1f\x8b"
HEAD_SIZE = 512  # bytes from the start of a response that identify its type
MAX_CODINGS = 4  # Content-Encodings of one response

PROXY_ADVICE = "Use the address of a Nomad server, not of a proxy."
_LIMIT_ADVICE = "If you trust this server, run `nomad operator snapshot save FILE`, which has no such limit."


@dataclass(frozen=True, slots=True)
class Saved:
    """An archive that was saved."""

    path: str  # the file or URL; `-` for standard output
    size: int  # in bytes
    sha256: str  # of the file, in hex
    digest_checked: bool  # whether the archive was compared with the server's Digest header, which may be missing
    meta: Mapping[str, Any]  # the archive's meta.json
    encrypted: bool = False  # whether the file is encrypted

    def __repr__(self) -> str:
        return f"<Saved {self.path!r}: {self.size:,} bytes, index {self.meta.get('Index')}, SHA-256 {self.sha256}>"


def receive(
    response: requests.Response,
    file: IO[bytes],
    recipients: Collection[Recipient],
    progress: Progress | None,
    place: str,
    sink: Sink | None = None,
) -> tuple[Saved, Archive]:
    """Write an archive to a file, encrypted if there are recipients, and check it while it arrives.

    The server's digest is that of the `received` bytes. The result has the digest of the `written` ones. `sink`
    receives state.bin, and must then check its framing.
    """
    written = HashingWriter(file.write)
    with ExitStack() as stack:
        received = written  # without encryption, these are the same bytes
        if recipients:
            received = HashingWriter(stack.enter_context(age_encryption.encrypted(written.stream, recipients)))
        checking = stack.enter_context(Consumer(partial(_read_to_end, place=place, sink=sink), "snapkit-check"))
        for chunk in _archive_of(response, progress, place):
            received.write(chunk)
            checking.write(chunk)
        announced = digest_of(response.headers.get("Digest", ""))
        container = _require_complete(checking.result(), received, announced, place)
    file.flush()
    is_checked, sha256 = announced is not None, written.digest.hex()
    return Saved("", written.size, sha256, is_checked, container.meta, bool(recipients)), container


class HashingWriter:
    """A stream that forwards bytes to a function, and computes their size and SHA-256."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self.size = 0
        self._write = write
        self._sha256 = hashlib.sha256()

    def write(self, data: bytes) -> int:
        self._write(data)
        self._sha256.update(data)
        self.size += len(data)
        return len(data)

    @property
    def digest(self) -> bytes:
        return self._sha256.digest()

    @property
    def stream(self) -> IO[bytes]:
        """This object, typed as a binary stream."""
        return cast("IO[bytes]", self)


def _read_to_end(stream: IO[bytes], place: str, sink: Sink | None) -> Archive | SnapshotError:
    """Check an archive, and return it or the error. Read it to the end even after an error, for its digest."""
    try:
        return check_archive(NamedStream(stream, place), sink)
    except SnapshotError as error:
        while stream.read(CHUNK):
            pass
        return error


def _require_complete(
    container: Archive | SnapshotError, received: HashingWriter, announced: bytes | None, place: str
) -> Archive:
    """Return the archive if it is complete and undamaged, and has the digest that the server announced.

    The errors are, in this order: it is truncated, it was altered in transit, or the server's copy is damaged.
    """
    digest = received.digest
    error = container if isinstance(container, SnapshotError) else None
    is_truncated = isinstance(error, ArchiveError) and error.nomad.endswith("unexpected EOF")  # Nomad's error message
    if is_truncated and announced != digest:
        message = f"The download was truncated after {received.size:,} bytes."
        raise InterruptedStreamError(message, place, "Save it again.") from error
    if announced not in (None, digest):
        actual, expected = (base64.b64encode(value or b"").decode() for value in (digest, announced))
        message = f"The archive was altered in transit. Its SHA-256 is {actual}, but the Digest header has {expected}."
        raise DigestError(message, place, f"Save it again. {PROXY_ADVICE}")
    if isinstance(container, LimitError):  # No download takes `limits`.
        container.advice = _LIMIT_ADVICE
    if isinstance(container, SnapshotError):
        raise container
    return container


def digest_of(header: str) -> bytes | None:
    """Return the SHA-256 of a Digest header; None if it has none, empty if it is malformed."""
    for part in header.split(","):
        name, _, value = part.strip().partition("=")
        if name.lower() == "sha-256":
            try:
                return base64.b64decode(value, validate=True)
            except ValueError:
                return b""
    return None


def _archive_of(response: requests.Response, progress: Progress | None, place: str) -> Iterator[bytes]:
    """Yield the chunks of an archive, without any Content-Encoding."""
    chunks = _report_progress(body_of(response), number_in(response, "Content-Length"), progress)
    codings = [coding.strip() for coding in response.headers.get("Content-Encoding", "").lower().split(",")]
    if len(codings) > MAX_CODINGS:
        message = f"The server sent the archive in {len(codings):,} encodings."
        raise ClusterError(message, place, PROXY_ADVICE)
    for coding in reversed(codings):
        chunks = _decode(chunks, coding, place)
    head = b""
    for chunk in chunks:
        if len(head) < len(GZIP):
            head = (head + chunk)[:HEAD_SIZE]
            if not GZIP.startswith(head[: len(GZIP)]):  # the first chunk may have a single byte
                message = f"The server returned {describe_content(head)} instead of an archive."
                raise NotAnArchiveError(message, place, PROXY_ADVICE)
        yield chunk
    if not head:
        raise InterruptedStreamError("The server sent an empty response.", place, "Save it again.")


def _report_progress(chunks: Iterator[bytes], total: int | None, progress: Progress | None) -> Iterator[bytes]:
    done = 0
    for chunk in chunks:
        done += len(chunk)
        if progress is not None:
            progress(done, total)
        yield chunk


def _decode(chunks: Iterator[bytes], coding: str, place: str) -> Iterator[bytes]:
    """Remove a Content-Encoding. Unlike urllib3's decoder, this detects truncation."""
    if coding in ("", "identity"):
        yield from chunks
        return
    if coding not in ("gzip", "x-gzip", "deflate"):
        message = f"The server sent the archive in the encoding {coding!r:.40}, which snapkit did not request."
        raise ClusterError(message, place, PROXY_ADVICE)
    try:
        yield from _decompress(chunks, coding)
    except (zlib.error, EOFError) as error:
        problem = f"is damaged ({error})" if isinstance(error, zlib.error) else "is truncated"
        message = f"The {coding} encoding of the response {problem}."
        raise InterruptedStreamError(message, place, f"Save it again. {PROXY_ADVICE}") from error


def _decompress(chunks: Iterator[bytes], coding: str) -> Iterator[bytes]:
    """Yield the decompressed data. A gzip stream may have several members. EOFError: the last is truncated."""
    part: Any = None
    for data in chunks:
        while data:
            part = part or _decompressor(coding, data[0])
            yield part.decompress(data, CHUNK)
            data = part.unconsumed_tail
            if part.eof:
                data, part = part.unused_data, None
    if part is not None:
        yield part.flush()
        if not part.eof:
            raise EOFError


def _decompressor(coding: str, first_byte: int) -> Any:
    """Return a decompressor for data with this first byte."""
    if coding != "deflate":
        return zlib.decompressobj(16 + zlib.MAX_WBITS)  # with the header of gzip
    # By the standard, `deflate` has a zlib header. Many servers send none, Nomad among them.
    has_header = first_byte & 0x0F == zlib.DEFLATED
    return zlib.decompressobj(zlib.MAX_WBITS if has_header else -zlib.MAX_WBITS)


# -- sending


class Upload(HashingReader):
    """The body of a restore request. It calls `before_end` before the last bytes: until then, nothing is restored."""

    def __init__(
        self,
        stream: IO[bytes],
        name: str,
        size: int,
        progress: Progress | None,
        before_end: Callable[[], object] | None = None,
    ) -> None:
        super().__init__(stream, name)
        self._size = size
        self._progress = progress
        self._before_end = before_end

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[bytes]:  # requests only streams a body that can be iterated
        return iter(lambda: self.read(CHUNK), b"")

    def read(self, size: int = -1) -> bytes:
        remaining = self._size - self.done
        advice = "The server received only part of the archive, and ignores it. Its state has not changed."
        try:
            data = super().read(remaining if size < 0 else min(size, remaining))
        except OSError as error:  # an error of the file, which urllib3 would report as one of the connection
            raise SourceError(f"The file can't be read ({error.strerror}).", self.name, advice) from error
        except SnapshotError as error:  # the file is encrypted, and has changed since it was checked
            raise SourceError(error.message, self.name, advice) from error
        if remaining and not data:
            raise SourceError("The file became shorter during the upload.", self.name, advice)
        if self._progress is not None and data:
            self._progress(self.done, self._size)
        if self._before_end is not None and data and self.done == self._size:
            self._before_end()
        return data


@contextmanager
def seekable_file(source: Source) -> Iterator[IO[bytes]]:
    """Yield a source as a file that can be read several times. An open file needs no copy, and stays open."""
    if type(source) is io.BufferedReader and not source.closed and source.seekable() and source.tell() == 0:
        yield source
        return
    with archive.RereadableSource(source) as rereadable, rereadable.open() as file:
        yield file


@contextmanager
def open_from_start(file: IO[bytes], name: str, identity: Identity | None) -> Iterator[IO[bytes]]:
    """Read a file from its start, decrypted if necessary."""
    file.seek(0)
    with ExitStack() as stack:
        try:
            stream = stack.enter_context(archive.open_decrypted(file, identity))
        except SnapshotError as error:
            raise error.at(name) from error.__cause__
        yield stream


# -- archives and responses


def check_archive(source: NamedStream, sink: Sink | None = None) -> Archive:
    """Read an archive to its end, and check that a server would accept its container and the framing of its records.

    If there is a `sink`, it receives state.bin, and checks the framing itself.
    """
    framer = Framer(only_checks=True)
    container = archive.read(source.stream, sink or framer)
    try:
        if sink is None:
            framer.close()
        for warning in container.warnings:
            if warning.refused:
                raise ArchiveError(warning.message, warning.place, "A server would reject it. Use another copy.")
        if container.kind == "archive" and container.meta.get("Version") != 1:
            message = f"The version is {container.meta.get('Version')!r:.20}, and servers accept only 1."
            raise ArchiveError(message, archive.META, "Use another copy.")
    except SnapshotError as error:
        raise error.at(source.name) from error.__cause__
    return container


def how_to_archive(source: str) -> str:
    """Return advice on creating an archive from a Raft directory."""
    return f"Create an archive first: `snapkit export {shlex.quote(source)} --archive backup.snap`."


def number_in(response: requests.Response, header: str) -> int | None:
    """Return the integer value of a header; None if it has none."""
    value = response.headers.get(header, "")
    if value.isdecimal():
        return int(value)
    return None


def describe_content(head: bytes) -> str:
    """Describe content that is not an archive by its first bytes."""
    start = head.lstrip(b"\xef\xbb\xbf \t\r\n")[:1]
    if start == b"<":
        return "an HTML page"
    if start in (b"{", b"["):
        return "JSON"
    if head:
        return f"bytes that begin with {head[:4].hex(' ')}"
    return "nothing"


# -- files to write


def local_path(target: str) -> Path | None:
    """Return the path of a destination. None for standard output and for remote storage."""
    is_url = target.find("://") > 1 and not target.startswith("file://")  # `C://` is a drive.
    return None if is_url or target == "-" else Path(target.removeprefix("file://"))


@contextmanager
def translate_write_errors(target: str, errors: type[Exception] = OSError) -> Iterator[None]:
    """Raise a SourceError without credentials if the block fails to write a file or directory."""
    try:
        yield
    except SnapshotError:
        raise
    except errors as error:
        reason = archive.reason_without_credentials(error, target)
        advice = "Check the path, the free space and your permissions."
        # Not `from error`: a traceback could show credentials in the URL.
        raise SourceError(
            f"The file can't be written ({reason}).", archive.describe(target), advice
        ).with_directory() from None


def is_remote_directory(system: Any, path: str) -> bool:
    """Whether a path in an fsspec file system is a directory. False if permission to list it is denied."""
    try:
        return bool(system.isdir(path))
    except Exception as error:
        if not is_forbidden(error):
            raise
        return False


def naming_warning(system: Any, path: str, shown: str, *, is_directory: bool) -> str:
    """Return a warning if a save would leave an object that has the name of a directory. Otherwise ""."""
    path, shown = path.rstrip("/"), shown.rstrip("/")
    if is_directory and "/" in path and _is_object(system, path):
        return (
            f"There is also an object {shown}. Rename it: without the final slash, commands read that object "
            f"instead of the backups in {shown}/, and MinIO does not list these backups at all."
        )
    if not is_directory and not PurePosixPath(path).suffix and not _is_object(system, path):
        return (
            f"{shown} was saved as an object, and not in a directory. "
            f"If you meant a directory, delete this object, and save to {shown}/."
        )
    return ""


def _is_object(system: Any, path: str) -> bool:
    """Whether there is a file at a path. False if that is unknown, because a warning must not fail a save."""
    try:
        return bool(system.info(path)["type"] == "file")
    except Exception:
        return False


def check_object_absent(system: Any, path: str, shown: str) -> bool:
    """Raise an error if a file exists in an fsspec file system. Return False if permission to check is denied."""
    try:
        exists = system.exists(path)
    except Exception as error:
        if not is_forbidden(error):
            raise
        return False
    if exists:
        raise TargetExistsError("The file already exists.", shown, HOW_TO_REPLACE)
    return True


def put_object(system: Any, path: str, shown: str, file: IO[bytes], size: int, overwrite: bool) -> None:
    """Upload a file. Write permission is enough: a conditional upload then prevents overwriting."""
    exclusive = not overwrite and not check_object_absent(system, path, shown)
    try:
        upload(system, path, file, exclusive=exclusive)
    except OSError as error:
        if exclusive and (isinstance(error, FileExistsError) or re.search("pre-?condition", str(error), re.IGNORECASE)):
            raise TargetExistsError("The file already exists.", shown, HOW_TO_REPLACE) from None
        raise
    try:
        stored = system.size(path)
    except Exception as error:
        if not is_forbidden(error):
            raise
        return
    if stored != size:
        raise SourceError(f"The file has {stored} bytes after an upload of {size:,}.", shown, "Save it again.")
