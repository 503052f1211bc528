"""Buffers bytes in memory, and spills to a temporary file above a size limit.

The file has no name, so a crash leaves nothing behind. The state of an encrypted snapshot always stays in memory.
"""

from __future__ import annotations

import io
import mmap
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import IO, Self

from snapkit.errors import LimitError, SnapshotError

IN_MEMORY = 64 << 20  # bytes; more go to a file
CHUNK = 1 << 20  # bytes yielded at once


class Spool:
    """Stores bytes that arrive in chunks. Write all of them before you use the content, and use it before close()."""

    def __init__(self, max_size: int = sys.maxsize, *, spills: bool = True) -> None:
        self.spills = spills  # whether large content goes to a temporary file. Never let decrypted content do so
        self._max_size = max_size
        self._size = 0
        self._memory = io.BytesIO()  # getvalue() copies nothing
        self._bytes: bytes | mmap.mmap | None = None
        self._file: IO[bytes] | None = None
        self._closed = False

    def write(self, chunk: bytes | memoryview) -> None:
        self._size += len(chunk)
        if self._size > self._max_size:
            raise LimitError(f"The source has more than {self._max_size:,} bytes.", "", "Raise Limits.total.")
        self.expect(self._size)
        (self._file or self._memory).write(chunk)

    def expect(self, size: int) -> None:
        """Prepare for content of a size. Announcing large content saves its detour through memory."""
        if self._file is None and self.spills and size > IN_MEMORY:
            self._file = tempfile.TemporaryFile(prefix="snapkit-")  # noqa: SIM115 - closed by close()
            self._file.write(self._memory.getbuffer())
            self._memory = io.BytesIO()

    def fill(self, chunks: Iterable[bytes | memoryview]) -> Self:
        """Write all chunks, and return the spool. After an error it is closed."""
        try:
            for chunk in chunks:
                self.write(chunk)
        except BaseException:
            self.close()
            raise
        return self

    def derive(self, chunks: Iterable[bytes | memoryview]) -> Spool:
        """Return a new spool with these chunks and the same limits."""
        return Spool(self._max_size, spills=self.spills).fill(chunks)

    def chunks(self, begin: int = 0, end: int | None = None) -> Iterator[memoryview]:
        """Yield the content, or a part of it."""
        content = memoryview(self.bytes)[begin:end]
        for offset in range(0, len(content), CHUNK):
            yield content[offset : offset + CHUNK]

    def open(self) -> IO[bytes]:
        """Return the complete content as a seekable file, at its start."""
        if self._file is None:
            return io.BytesIO(self.bytes)
        self._file.seek(0)
        return self._file

    @property
    def bytes(self) -> bytes | mmap.mmap:
        if self._closed:
            raise SnapshotError("The snapshot is closed.", advice="Open it again.")
        if self._bytes is None:
            if self._file is not None and self._size > 0:  # an empty file can't be mapped
                self._file.flush()
                self._bytes = mmap.mmap(self._file.fileno(), 0, access=mmap.ACCESS_READ)
            else:
                self._bytes = self._memory.getvalue()
                self._memory = io.BytesIO()
        return self._bytes

    def close(self) -> None:
        """Free the memory and the file. A second call does nothing."""
        self._closed = True
        self._memory = io.BytesIO()
        if isinstance(self._bytes, mmap.mmap):
            with suppress(BufferError):  # a view still exists; the memory is freed together with it
                self._bytes.close()
        self._bytes = None
        if self._file is not None:
            self._file.close()
            self._file = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
