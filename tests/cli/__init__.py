"""Runs `snapkit` as a user does: in this process if possible, because that is faster, or else in its own process."""

from __future__ import annotations

import io
import os
import subprocess
import sys
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from functools import cache
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, NamedTuple
from unittest import mock

import typer.main

from snapkit import cli
from snapkit._internal.files import pread

from ..conftest import ROOT

#: Starts a command with a working Ctrl-C, which test runners in the background may turn off, and with limited memory.
_LAUNCH = """
import os, resource, signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
if int(sys.argv[1]):
    resource.setrlimit(resource.RLIMIT_AS, (int(sys.argv[1]), int(sys.argv[1])))
os.execv(sys.executable, [sys.executable, "-W", "error", "-c", "from snapkit.cli import main; main()", *sys.argv[2:]])
"""


_build = typer.main.get_command


@cache
def _built(app: typer.Typer, subcommands: int) -> Any:
    """Build the subcommands only once. A process of a user has one, but this process has up to all of them."""
    return _build(app)


class Ran(NamedTuple):
    """The result of a command: its exit status, stdout and stderr."""

    status: int
    out: str
    err: str


def run(
    *arguments: object,
    stdin: bytes = b"",
    columns: int | None = 200,
    stdout: int | None = None,
    is_terminal: bool = False,
) -> Ran:
    """Run `snapkit` with these arguments in this process.

    `columns` is the width of the screen; with None, tables are those of a pipe. `stdout` is a file descriptor to print
    to. `is_terminal` applies to standard input.
    """
    status: Any = 0
    with ExitStack() as stack:
        # Real files, because the command may close the one behind stdout. The other handle still works then.
        files = [stack.enter_context(TemporaryFile()) for _ in range(2)]
        handles = [os.dup(file.fileno()) for file in files]
        if stdout is not None:
            os.dup2(stdout, handles[0])
        streams = [stack.enter_context(open(each, "w", encoding="utf-8", newline="")) for each in handles]  # noqa: PTH123
        stack.enter_context(mock.patch.object(sys, "argv", ["snapkit", *map(str, arguments)]))
        stack.enter_context(mock.patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin))))
        stack.enter_context(mock.patch.object(sys.stdin, "isatty", return_value=is_terminal))
        stack.enter_context(mock.patch.dict(os.environ, {"COLUMNS": str(columns)}))
        if columns is None:
            del os.environ["COLUMNS"]
        get_command = mock.patch(
            "typer.main.get_command", lambda app: _built(app, len(app.registered_commands + app.registered_groups))
        )
        stack.enter_context(get_command)
        stack.enter_context(redirect_stdout(streams[0]))
        stack.enter_context(redirect_stderr(streams[1]))
        try:
            cli.main()
        except SystemExit as error:
            status = error.code or 0
        for stream in streams:
            stream.flush()
        written = [pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode() for file in files]
    return Ran(status, *written)


def output_of(*arguments: object, **kwargs: Any) -> str:
    """Return the output of a command that must succeed and print nothing to stderr."""
    ran = run(*arguments, **kwargs)
    assert (ran.status, ran.err) == (0, "")
    return ran.out


def failed(ran: Ran) -> str:
    """Return the single error line of a command that must fail."""
    assert ran.status == 2
    assert ran.out == ""
    assert ran.err.startswith("snapkit: ")
    assert ran.err.endswith("\n")
    assert len(ran.err.splitlines()) == 1
    assert "Traceback" not in ran.err
    assert all(c.isprintable() for c in ran.err[:-1])
    return ran.err[:-1]


def command(*arguments: object, memory: int = 0) -> list[str]:
    """Return the command line for a separate process. `memory` limits its address space, in bytes."""
    return [sys.executable, "-c", _LAUNCH, str(memory), *map(str, arguments)]


def environment(**changes: object) -> dict[str, str]:
    """Return the environment without the variables that turn off Python's output buffering."""
    kept = {name: value for name, value in os.environ.items() if name != "PYTHONUNBUFFERED"}
    return kept | {"PYTHONPATH": str(ROOT), "COLUMNS": "200"} | {name: str(value) for name, value in changes.items()}


def spawn(*arguments: object, memory: int = 0, cwd: Path | None = None, **kwargs: Any) -> Ran:
    """Run `snapkit` in a separate process."""
    streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    done = subprocess.run(
        command(*arguments, memory=memory), env=environment(), cwd=cwd, timeout=60, check=False, **(streams | kwargs)
    )
    return Ran(done.returncode, (done.stdout or b"").decode(), (done.stderr or b"").decode())
