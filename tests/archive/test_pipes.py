"""Pipes between a producer and a consumer that both expect to be in control: all data and errors get through."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import repeat
from pathlib import Path
from typing import IO

import pytest
from hypothesis import given
from hypothesis import strategies as st

from snapkit.archive.io.pipes import Consumer, WriterAbortedError, in_background, prefetch, stream_from

pytestmark = pytest.mark.runs("always")

LONG = os.urandom(1 << 20)  # larger than a pipe and its buffers


def read_all(stream: IO[bytes]) -> bytes:
    return b"".join(iter(lambda: stream.read(1 << 16), b""))


def fail(stream: IO[bytes]) -> None:
    stream.read(10)
    raise ValueError("full")


def open_pipes():
    """Return the pipes of this process. The threads of other tests may open files and sockets at any time."""
    targets = set()
    for handle in Path("/proc/self/fd").glob("*"):
        with suppress(FileNotFoundError):  # it was closed meanwhile
            targets.add(str(handle.readlink()))
    return {target for target in targets if "pipe:" in target}


@pytest.fixture(autouse=True)
def _nothing_is_left() -> Iterator[None]:
    def there() -> tuple[set[str], set[str]]:
        return {thread.name for thread in threading.enumerate()}, open_pipes()

    threads_before, pipes_before = there()
    yield
    threads, pipes = there()  # Those of earlier tests may have ended meanwhile.
    assert threads <= threads_before
    assert pipes <= pipes_before


@pytest.mark.runs("ci")
@given(st.lists(st.binary(max_size=100), max_size=20), st.integers(1, 50))
def test_all_data_arrives_in_both_directions(pieces: list[bytes], size: int) -> None:
    def produce(out: IO[bytes]) -> None:
        out.writelines(pieces)

    with Consumer(read_all) as consumer:
        for piece in pieces:
            assert consumer.write(piece) == len(piece)
        assert consumer.result() == b"".join(pieces)
    with stream_from(produce) as stream:
        assert b"".join(iter(lambda: stream.read(size), b"")) == b"".join(pieces)
        assert stream.read(1) == b""


def test_an_error_of_the_consumer_is_raised_by_write() -> None:
    with Consumer(fail) as consumer, pytest.raises(ValueError, match="full"):
        consumer.write(100 * LONG)


@pytest.mark.runs("ci")
def test_a_consumer_that_stops_reading_early_is_an_error() -> None:
    with Consumer(lambda stream: stream.read(10)) as consumer, pytest.raises(RuntimeError, match="ended before"):
        consumer.write(100 * LONG)


def test_a_late_error_of_the_consumer_is_raised_by_result() -> None:
    with Consumer(fail) as consumer:
        consumer.write(b"little")
        with pytest.raises(ValueError, match="full"):
            consumer.result()


def test_the_consumer_learns_that_the_writer_was_interrupted() -> None:
    ended: list[object] = []

    def consume(stream: IO[bytes]) -> None:
        try:
            ended.append(read_all(stream))
        except WriterAbortedError as error:
            ended.append(type(error))
            raise

    def give_up() -> None:
        with Consumer(consume) as consumer:
            consumer.write(LONG)
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        give_up()
    assert ended == [WriterAbortedError]


@pytest.mark.parametrize("written", [b"", b"some", LONG])
def test_an_error_of_the_producer_is_raised_after_its_data(written: bytes) -> None:
    def produce(out: IO[bytes]) -> None:
        out.write(written)
        raise ValueError("altered")

    found = b""
    with stream_from(produce) as stream, pytest.raises(ValueError, match="altered"):  # noqa: PT012 - it is the last read
        while True:
            found += stream.read(1 << 16)
    assert found == written


@pytest.mark.parametrize("read", [0, 1, 1 << 16])
def test_the_producer_ends_if_nobody_reads(read: int) -> None:
    ended: list[type[BaseException]] = []

    def produce(out: IO[bytes]) -> None:
        try:
            while True:
                out.write(LONG)
        except BaseException as error:
            ended.append(type(error))
            raise

    with stream_from(produce) as stream:
        stream.read(read)
    assert ended == [BrokenPipeError]


def test_errors_of_the_reader_are_raised_unchanged() -> None:
    def read(make: Callable[[], object]) -> None:
        with stream_from(lambda out: out.write(LONG)) as stream:
            stream.read(5)
            make()

    with pytest.raises(ZeroDivisionError):
        read(lambda: 1 // 0)


def test_a_signal_that_another_thread_receives_ends_the_wait_for_a_chunk():
    is_over = threading.Event()
    waits = []
    is_reading = False
    of_other_tests = set(threading.enumerate())

    def stalled():
        while sys._current_frames()[threading.main_thread().ident].f_code.co_name != "wait" or not is_reading:
            is_over.wait(0.01)
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
        waits.append(is_over.wait(10))
        yield b""

    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with prefetch(stalled()) as chunks:
            is_reading = True
            with pytest.raises(KeyboardInterrupt):
                next(chunks)
        assert waits == [], "the wait ended only with the next chunk"
    finally:
        is_over.set()
        signal.signal(signal.SIGUSR1, previous)
        for thread in set(threading.enumerate()) - of_other_tests:
            thread.join()


STAGES = {
    "Consumer": lambda: Consumer(read_all),
    "stream_from": lambda: stream_from(lambda out: out.write(LONG)),
    "prefetch": lambda: prefetch(repeat(b"chunk")),
    "in_background": lambda: in_background(len),
}


@pytest.mark.parametrize("stage", STAGES)
def test_an_interrupt_during_the_start_of_a_thread_ends_the_thread(stage, monkeypatch):
    start = threading.Thread.start
    started = []

    def start_and_interrupt(thread):
        start(thread)
        if threading.current_thread() is threading.main_thread():
            started.append(thread)
            raise KeyboardInterrupt

    monkeypatch.setattr(threading.Thread, "start", start_and_interrupt)
    with pytest.raises(KeyboardInterrupt), STAGES[stage]():
        pass
    [thread] = started
    thread.join(10)
    assert not thread.is_alive()
