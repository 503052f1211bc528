"""Applies a function to many items: in this process, in several processes, or on a Dask cluster."""

from __future__ import annotations

import logging
import os
import signal
import sys
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import CancelledError, Executor, Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from contextlib import ExitStack, contextmanager
from itertools import islice
from multiprocessing import get_context, parent_process
from threading import Thread
from types import ModuleType
from typing import TYPE_CHECKING, TypeAlias, TypeVar

from snapkit.errors import SnapshotError, requires

if TYPE_CHECKING:
    from distributed import Client

#: The number of processes on this machine, the address of a Dask scheduler (`tcp://scheduler:8786`), or a Dask client.
Workers: TypeAlias = "int | str | Client"
Item = TypeVar("Item")
Result = TypeVar("Result")

TIMEOUT = 10.0  # seconds for a Dask scheduler to respond
KILLED = "Each worker process for it was killed, probably because it ran out of memory."


def run(
    function: Callable[[Item], Result],
    items: Iterable[Item],
    failed: Callable[[Item, str], Result],
    workers: Workers = 1,
) -> Generator[Result, None, None]:
    """Yield the result of each item, in order. Items are consumed lazily, so few are in memory.

    `failed` creates the result of an item whose process was killed, from the item and the reason.
    """
    if workers == 1:
        yield from map(function, items)
    elif isinstance(workers, int):
        yield from _run_in_processes(function, items, failed, workers)
    else:
        yield from _run_on_dask(function, items, failed, workers)


# -- local processes


def _run_in_processes(
    function: Callable[[Item], Result], items: Iterable[Item], failed: Callable[[Item, str], Result], count: int
) -> Iterator[Result]:
    remaining = iter(items)
    pending: deque[tuple[Item, Future[Result]]] = deque()
    with ExitStack() as stack:
        executor = _start_pool(count, stack)
        # One more than there are processes, so that none of them waits for its next item.
        while _submit(executor, function, remaining, pending, count + 1):
            item, future = pending.popleft()
            try:
                result = future.result()
            except BrokenProcessPool:  # one of the pending items killed its process: try this one alone
                try:
                    result = _start(_start_pool(1, stack), function, item).result()
                except BrokenProcessPool:
                    result = failed(item, KILLED)
                executor = _start_pool(count, stack)
                pending = deque((other, _start(executor, function, other)) for other, _ in pending)
            yield result


def _start_pool(size: int, stack: ExitStack) -> ProcessPoolExecutor:
    """Return a pool that shuts down when the stack exits."""
    with _starting_process():  # this starts Python's resource tracker
        pool = ProcessPoolExecutor(size, get_context("spawn"), _prepare_process)
    if sys.version_info < (3, 11, 5):  # After a kill, these wait at their exit until the dead process reads its item.
        pool._call_queue.cancel_join_thread()  # type: ignore[attr-defined]
    stack.callback(pool.shutdown, wait=False, cancel_futures=True)
    return pool


def _submit(
    executor: Executor,
    function: Callable[[Item], Result],
    items: Iterator[Item],
    pending: deque[tuple[Item, Future[Result]]],
    max_pending: int,
) -> bool:
    """Submit items until `max_pending` are pending. Return whether any are."""
    for item in islice(items, max(0, max_pending - len(pending))):  # negative if a cluster lost workers
        pending.append((item, _start(executor, function, item)))
    return bool(pending)


def _start(executor: Executor, function: Callable[[Item], Result], item: Item) -> Future[Result]:
    """Submit an item. If the pool is broken, `result()` raises the error."""
    try:
        with _starting_process():
            return executor.submit(function, item)
    except BrokenProcessPool as error:
        future: Future[Result] = Future()
        future.set_exception(error)
        return future


@contextmanager
def _starting_process() -> Iterator[None]:
    """Prepare the start of a process.

    The process ignores Ctrl-C until it is ready, or it would print a traceback. It does not run the user's script
    again, and imports nothing from the working directory.
    """
    if sys.platform != "win32":
        signals = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    main, safe_path = sys.modules["__main__"], os.environ.get("PYTHONSAFEPATH", "")
    sys.modules["__main__"], os.environ["PYTHONSAFEPATH"] = ModuleType("__main__"), "1"
    try:
        yield
    finally:
        sys.modules["__main__"], os.environ["PYTHONSAFEPATH"] = main, safe_path
        if sys.platform != "win32":
            signal.pthread_sigmask(signal.SIG_SETMASK, signals)


def _prepare_process() -> None:
    """Leave Ctrl-C to the parent process, and exit when the parent exits for any reason."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    parent = parent_process()
    assert parent is not None

    def exit_with_parent() -> None:
        parent.join()
        os._exit(1)

    Thread(target=exit_with_parent, daemon=True).start()


# -- Dask


def _run_on_dask(
    function: Callable[[Item], Result],
    items: Iterable[Item],
    failed: Callable[[Item, str], Result],
    workers: str | Client,
) -> Iterator[Result]:
    with requires("A Dask cluster", "distributed"):
        import distributed
    logging.getLogger("distributed").setLevel(logging.CRITICAL)  # its tracebacks would bury the one-line error
    remaining = iter(items)
    pending: deque[tuple[Item, Future[Result]]] = deque()
    try:
        with ExitStack() as stack:
            client = workers
            if not isinstance(client, distributed.Client):
                client = stack.enter_context(distributed.Client(client, timeout=TIMEOUT, set_as_default=False))
            client.wait_for_workers(1, timeout=TIMEOUT)
            executor = client.get_executor(pure=False)  # Dask does not reuse the results of equal items
            stack.callback(executor.shutdown, wait=False)
            while _submit(executor, function, remaining, pending, 2 * sum(client.nthreads().values()) + 1):
                item, future = pending.popleft()
                try:
                    while not wait([future], TIMEOUT).done:
                        client.wait_for_workers(1, timeout=TIMEOUT)  # raises an error if none is left
                    result = future.result()
                except distributed.KilledWorker:
                    result = failed(item, KILLED)
                yield result
    except (CancelledError, OSError, ValueError, TypeError, ImportError, AttributeError, RuntimeError) as error:
        reason = " ".join(str(error).split())[:200] or type(error).__name__
        advice = "Check that its scheduler and workers run and have the same snapkit version, then retry"
        raise SnapshotError(f"The Dask cluster does not respond ({reason})", "", advice) from error
