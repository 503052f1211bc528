"""A signal ends a command without partial files, and the exit status names the signal."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from ..conftest import path_of
from . import command, environment, run

#: A command that writes a file and never ends.
HANGS = """
import signal, sys, time
from snapkit.cli.app import app, main
from snapkit._internal.files import atomic

@app.command()
def hang() -> None:
    with atomic("out") as file:
        print("begun", flush=True)
        time.sleep(60)

# A test runner in the background, or under nohup, has them off.
signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGHUP, signal.SIG_IGN if len(sys.argv) > 1 else signal.SIG_DFL)
sys.argv[1:] = ["hang"]
main()
"""


def hanging(folder: Path, *arguments: str) -> subprocess.Popen[str]:
    process = subprocess.Popen(
        [sys.executable, "-W", "error", "-c", HANGS, *arguments],
        env=environment(),
        cwd=folder,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert process.stdout is not None
    assert process.stdout.readline() == "begun\n"
    assert len(list(folder.iterdir())) == 1
    return process


@pytest.mark.runs("always", cases=2)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_leaves_no_file(number: signal.Signals, tmp_path: Path) -> None:
    process = hanging(tmp_path)
    process.send_signal(number)
    _, err = process.communicate(timeout=30)
    assert (process.returncode, err) == (128 + number, "snapkit: interrupted\n")
    assert list(tmp_path.iterdir()) == []


def test_nohup_protects_from_a_closed_terminal(tmp_path: Path) -> None:
    process = hanging(tmp_path, "nohup")
    process.send_signal(signal.SIGHUP)
    with pytest.raises(subprocess.TimeoutExpired):
        process.wait(timeout=0.5)
    process.terminate()
    process.communicate(timeout=30)
    assert process.returncode == 128 + signal.SIGTERM
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("closed", "status"), [(1, 2), (2, 0)])
def test_a_closed_output_stream_is_explained(closed: int, status: int) -> None:
    script = f'"$@" {closed}>&-'
    words = ["sh", "-c", script, "sh", *command("inspect", path_of("v2.0.5/monday"))]
    done = subprocess.run(words, capture_output=True, env=environment(), timeout=60, check=False, text=True)
    assert done.returncode == status
    told = "snapkit: Standard output is closed. Redirect it to a file or to /dev/null.\n"
    assert done.stderr == (told if closed == 1 else "")
    assert bool(done.stdout) is (closed == 2)


def test_a_command_in_this_process_leaves_no_signal_handler():
    before = {number: signal.signal(number, signal.SIG_DFL) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        assert run("--version").status == 0
        assert [signal.getsignal(number) for number in before] == [signal.SIG_DFL, signal.SIG_DFL]
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
