"""The progress indicator on a pseudo-terminal. Each command waits for its snapshot until the test sends it."""

from __future__ import annotations

import io
import os
import pty
import select
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout

import pytest

from snapkit._internal.progress import Indicator, Status
from snapkit.cli.output import echo
from snapkit.cli.progress import ERASE_LINE, _format_status

from ..conftest import ROOT, path_of
from . import command


class Terminal:
    def __init__(self, *arguments: str) -> None:
        self.screen, device = pty.openpty()
        environment = os.environ | {"TERM": "xterm", "PYTHONIOENCODING": "utf-8"}
        self.process = subprocess.Popen(
            command(*arguments), stdin=subprocess.PIPE, stdout=device, stderr=device, cwd=ROOT, env=environment
        )
        os.close(device)

    def read(self, until: str | None = None) -> str:
        """Return the output up to a string, or up to the end of the process."""
        output = b""
        while until is None or until.encode() not in output:
            assert select.select([self.screen], [], [], 60)[0], output
            try:
                output += os.read(self.screen, 65536)
            except OSError:
                assert until is None, output
                break
        return output.decode()


@contextmanager
def waiting_inspect() -> Iterator[Terminal]:
    terminal = Terminal("inspect", "-")
    with terminal.process:
        try:
            terminal.read(until=f"{ERASE_LINE}Reading -: ")
            yield terminal
        finally:
            terminal.process.kill()
            os.close(terminal.screen)


def visible_lines(output: str) -> list[str]:
    return [line.rpartition(ERASE_LINE)[2] for line in output.split("\r\n")]


def test_the_time_ticks_without_input_and_the_output_erases_it() -> None:
    with waiting_inspect() as terminal:
        terminal.read(until=f"{ERASE_LINE}Reading -: ")
        terminal.process.stdin.write(path_of("v2.0.5/monday").read_bytes())
        terminal.process.stdin.close()
        lines = visible_lines(terminal.read())
    assert lines[0].startswith("Source ")
    assert lines[-1] == ""
    assert all(line.isprintable() and "\N{REPLACEMENT CHARACTER}" not in line for line in lines)


def test_ctrl_c_erases_the_indicator() -> None:
    with waiting_inspect() as terminal:
        terminal.process.send_signal(signal.SIGINT)
        output = terminal.read()
    assert output.endswith(f"{ERASE_LINE}snapkit: interrupted\r\n")


def test_a_known_total_is_a_bar() -> None:
    assert _format_status(Status("Reading a\x1b", 0.25, "25%, 3 s"), 80) == "Reading a? [#####---------------] 25%, 3 s"


@pytest.mark.parametrize("columns", [5, 40, 80])
def test_the_line_never_wraps(columns: int) -> None:
    from rich.cells import cell_len

    for title in ("x" * 200, "Reading " + "\N{HIRAGANA LETTER A}" * 30):
        assert cell_len(_format_status(Status(title, 0.5, "50%, 3 s"), columns)) < columns


def test_output_can_be_redirected_to_a_stream_without_a_descriptor() -> None:
    """A program in a terminal can run a command under `redirect_stdout()`."""
    captured = io.StringIO()
    indicator = Indicator(lambda _: None, lambda: False, 0)
    indicator.start()
    try:
        with redirect_stdout(captured):
            echo("result")
    finally:
        indicator.stop()
    assert captured.getvalue() == "result\n"
