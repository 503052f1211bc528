"""Runs the stages of reading and writing in separate threads, and connects them.

`Consumer` is for a function that reads from a stream, and `stream_from()` for one that writes to a stream. `prefetch()`
and `in_background()` pass chunks of bytes without copying them.

Hashing and compression release the GIL, so they run at the same time. All threads are daemons. So a thread that hangs
in a read can't block the exit after an error or Ctrl-C. The start of a thread waits until it runs, so Ctrl-C can arrive
there too. Each thread is therefore started inside the block that ends it.
"""

from __future__ import annotations

import io
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from queue import Empty, Queue
from typing import IO, Any, Generic, TypeVar

from snapkit._internal.files import is_pipe, pipe_errors

T = TypeVar("T")

BUFFER = 256 << 10  # bytes of the write buffer
EXIT_TIMEOUT = 1.0  # seconds to wait for an aborted thread, which may hang in a read
#: Seconds between two checks for a signal. One that arrives just before a wait, or in another thread, does not end the
#: wait. Without a timeout, that Ctrl-C would be lost.
SIGNAL_INTERVAL = 0.1


class _BackgroundCall(threading.Thread, Generic[T]):
    """A thread that calls a function. `result()` waits for it, and returns its result or raises its error."""

    def __init__(self, call: Callable[[], T], name: str) -> None:
        super().__init__(name=name, daemon=True)
        self._call = call
        self._result: T
        self._error: BaseException | None = None
        self.start()

    def run(self) -> None:
        try:
            self._result = self._call()
        except BaseException as error:
            self._error = error

    def result(self) -> T:
        while self.is_alive():
            self.join(SIGNAL_INTERVAL)
        if self._error is not None:
            raise self._error
        return self._result


def read_interruptibly(stream: IO[bytes], size: int) -> bytes:
    """Read from a stream. Another thread waits for a pipe, so that the main thread can't miss a Ctrl-C."""
    may_block = type(stream) is io.BufferedReader and is_pipe(stream)
    if may_block and threading.current_thread() is threading.main_thread():
        return _BackgroundCall(lambda: stream.read(size), "snapkit-reader").result()
    return stream.read(size)


class Consumer(Generic[T]):
    """A writable stream whose bytes a function reads in another thread. Call `result()` before the context ends."""

    def __init__(self, consume: Callable[[IO[bytes]], T], name: str = "snapkit-consumer") -> None:
        receiving, sending = os.pipe()
        self._out = open(sending, "wb", buffering=BUFFER)  # noqa: SIM115, PTH123 - closed by result() or __exit__
        self._aborted = False

        def run() -> T:
            with open(receiving, "rb", buffering=0) as stream:  # noqa: PTH123 - a handle
                return consume(_CheckedReader(stream, self._check_end))  # type: ignore[arg-type] # only read() is used

        try:
            self._thread = _BackgroundCall(run, name)
        except BaseException:
            self._abort()
            raise

    def _check_end(self) -> None:
        if self._aborted:
            raise WriterAbortedError

    def __enter__(self) -> Consumer[T]:
        return self

    def __exit__(self, *_: object) -> None:
        if not self._out.closed:
            self._abort()
            self._thread.join(EXIT_TIMEOUT)

    def _abort(self) -> None:
        self._aborted = True
        self._close()

    def write(self, chunk: bytes | memoryview) -> int:
        """Write to the pipe. Raises the reading function's error if that ended early."""
        try:
            with pipe_errors():
                return self._out.write(chunk)
        except BrokenPipeError as error:  # the CLI would mistake it for a closed stdout
            self._thread.result()
            raise RuntimeError("The reading function ended before everything was written.") from error

    def result(self) -> T:
        """End the stream and return the function's result, or raise its error."""
        self._close()
        return self._thread.result()

    def _close(self) -> None:
        with suppress(BrokenPipeError), pipe_errors():  # the reader has already ended
            self._out.close()


class WriterAbortedError(Exception):
    """The writer stopped before the end of the stream."""


class _CheckedReader:
    """A stream that calls a function at its end, which raises an error if the stream is incomplete."""

    def __init__(self, stream: IO[bytes], check_end: Callable[[], object]) -> None:
        self._stream = stream
        self._check_end = check_end

    def read(self, size: int = -1) -> bytes:
        data = self._stream.read(size)
        if not data and size:
            self._check_end()
        return data


@contextmanager
def stream_from(produce: Callable[[IO[bytes]], Any], name: str = "snapkit-producer") -> Iterator[IO[bytes]]:
    """Run a function that writes to a stream in a thread, and yield that stream. Its errors are raised at EOF."""
    receiving, sending = os.pipe()

    def run() -> None:
        with open(sending, "wb", buffering=BUFFER) as out:  # noqa: PTH123 - a handle
            produce(out)

    with open(receiving, "rb", buffering=0) as stream:  # noqa: PTH123 - a handle
        thread = _BackgroundCall(run, name)
        try:
            yield _CheckedReader(stream, thread.result)  # type: ignore[misc] # only read() is used
        finally:
            stream.close()  # so that a waiting write ends
            thread.join(EXIT_TIMEOUT)


# -- chunks in a queue

QUEUE_LENGTH = 4  # the number of chunks that can wait between two threads


@contextmanager
def prefetch(chunks: Iterator[bytes]) -> Iterator[Iterator[bytes]]:
    """Yield the same chunks, produced in another thread a few steps ahead."""
    queue: Queue[bytes | BaseException | None] = Queue(QUEUE_LENGTH)
    ended = threading.Event()

    def produce() -> None:
        try:
            for chunk in chunks:
                queue.put(chunk)
                if ended.is_set():
                    return
            queue.put(None)
        except BaseException as error:
            queue.put(error)

    try:
        try:
            threading.Thread(target=produce, name="snapkit-prefetch", daemon=True).start()
        except RuntimeError as error:  # There is no room for its stack.
            raise MemoryError from error
        yield _taken_from(queue)
    finally:
        ended.set()
        with suppress(Empty):  # make room, so that a waiting put() ends
            queue.get_nowait()


def _taken_from(queue: Queue[bytes | BaseException | None]) -> Iterator[bytes]:
    """Yield the chunks in a queue until None. Raise an exception that is in the queue."""
    while True:
        try:
            chunk = queue.get(timeout=SIGNAL_INTERVAL)
        except Empty:
            continue
        if chunk is None:
            return
        if isinstance(chunk, BaseException):
            raise chunk
        yield chunk


@contextmanager
def in_background(consume: Callable[[bytes | memoryview], object]) -> Iterator[Callable[[bytes | memoryview], None]]:
    """Yield a function that passes chunks to `consume` in another thread, and blocks while the queue is full.

    `consume` must not raise: the queue would no longer be drained, and the function would block forever.
    """
    chunks: Queue[bytes | memoryview | None] = Queue(QUEUE_LENGTH)

    def run() -> None:
        while (chunk := chunks.get()) is not None:
            consume(chunk)

    try:
        thread = _BackgroundCall(run, "snapkit-writer")
        yield chunks.put
    finally:
        chunks.put(None)
    thread.join()
