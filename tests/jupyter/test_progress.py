"""The progress bar in a real kernel: it appears only for slow work, is not stored, and the stop button works."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from snapkit._internal import cell_progress
from snapkit._internal.progress import Status

from ..conftest import ROOT, path_of

manager = pytest.importorskip("jupyter_client.manager")

MONDAY, TUESDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/tuesday")
SETUP = f"""
import contextlib, os, tempfile, threading, time
import snapkit
from snapkit import Client, compare, timeline, verify  # An interrupted import can leave a library unusable.

class Slow:
    def __init__(self, path, pause):
        self.name, self.pause, self.file = "slow.snap", pause, open(path, "rb")

    def read(self, size=-1):
        time.sleep(self.pause)
        return self.file.read(256)

def left():
    targets = []
    for name in os.listdir("/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):  # Other threads of the kernel close files at any time.
            targets.append(os.readlink(f"/proc/self/fd/{{name}}"))
    files = sorted(target for target in targets if "(deleted)" in target)
    threads = [thread.name for thread in threading.enumerate() if thread.name != 'snapkit-progress']
    return sorted(threads), files, os.listdir(tempfile.gettempdir())

monday = {os.fspath(MONDAY)!r}
tuesday = {os.fspath(TUESDAY)!r}
snap = snapkit.open(monday)
"""


class Kernel:
    """A kernel, started as JupyterLab does."""

    def __init__(self, folder: Path) -> None:
        self._manager = manager.KernelManager(kernel_name="python3")
        self._manager.start_kernel(cwd=str(folder), env=os.environ | {"TMPDIR": str(folder), "PYTHONPATH": str(ROOT)})
        self._client = self._manager.client()
        self._client.start_channels()
        self._client.wait_for_ready(60)

    def run(self, code: str, *, stop_at: str = "", interactive: bool = True) -> list[tuple[str, dict[str, Any]]]:
        """Return the outputs of a cell as types and contents. The type `stop_at` interrupts the kernel."""
        asked = self._client.execute(code, allow_stdin=interactive)
        found: list[tuple[str, dict[str, Any]]] = []
        while True:
            message = self._client.get_iopub_msg(timeout=60)
            if message["parent_header"].get("msg_id") != asked:
                continue
            kind, content = message["msg_type"], message["content"]
            if kind == "status" and content["execution_state"] == "idle":
                return found
            if kind not in ("status", "execute_input"):
                found.append((kind, content))
                if kind == stop_at:
                    self._manager.interrupt_kernel()
                    stop_at = ""

    def close(self) -> None:
        self._client.stop_channels()
        self._manager.shutdown_kernel(now=True)


@pytest.fixture(scope="module")
def kernel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kernel]:
    kernel = Kernel(tmp_path_factory.mktemp("kernel"))
    try:
        assert kernel.run(SETUP, interactive=False) == []
        yield kernel
    finally:
        kernel.close()


def text_of(output: list[tuple[str, dict[str, Any]]]) -> str:
    return "".join(content["text"] for kind, content in output if kind == "stream")


def test_fast_work_shows_no_bar(kernel: Kernel) -> None:
    assert kernel.run("time.sleep(1.5); meta = snap.meta") == [], "the user's own code does not count"


def test_a_batch_run_gets_no_output(kernel: Kernel) -> None:
    assert kernel.run("snapkit.open(Slow(monday, 0.02)).close()", interactive=False) == []


def test_a_call_without_phases_shows_the_time(kernel: Kernel) -> None:
    output = kernel.run("snap.table('jobs', (time.sleep(2) or name for name in ['Status']));")
    assert output[1][1]["data"]["text/plain"].endswith(" s")
    assert output[-1][1]["data"] == {}


def test_slow_work_shows_a_bar_that_is_not_stored(kernel: Kernel) -> None:
    place, *updates, last = kernel.run("snapkit.open(Slow(monday, 0.02)).close()")
    assert place[0] == "display_data"
    assert place[1]["data"] == {}, "a notebook's file has the place alone"
    assert updates
    assert all(kind == "update_display_data" for kind, _ in updates)
    assert any(content["data"]["text/plain"].startswith("Reading: ") for _, content in updates)
    assert last == ("update_display_data", place[1])


def test_work_in_a_thread_shows_no_bar(kernel: Kernel) -> None:
    work = "thread = threading.Thread(target=lambda: snapkit.open(Slow(monday, 0.015)).close())"
    assert kernel.run(f"{work}; thread.start(); thread.join()") == []


#: The indicator becomes due just after the static version is sent, as it can on a busy machine.
STALLED_DISPLAY = """
from unittest.mock import patch

publish = get_ipython().display_pub.publish

def publish_and_stall(data, **options):
    publish(data, **options)
    if "snapkit-static" in data.get("text/html", ""):
        time.sleep(2)

with patch.object(get_ipython().display_pub, "publish", publish_and_stall):
    display(browser)
"""


def test_the_bar_does_not_separate_a_widget_from_its_static_version(kernel: Kernel) -> None:
    kernel.run("browser = snapkit.browse(snap.jobs)")
    outputs = [content["data"] for kind, content in kernel.run(STALLED_DISPLAY) if kind == "display_data"]
    [static] = [data for data in outputs if "snapkit-static" in data.get("text/html", "")]
    assert "application/vnd.jupyter.widget-view+json" in outputs[outputs.index(static) + 1]


class Dripping(BaseHTTPRequestHandler):
    """Serves an archive that begins correctly and never ends."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        try:
            while True:
                self.wfile.write(MONDAY.read_bytes())
                time.sleep(0.02)
        except OSError:  # The client closed the connection.
            pass

    def log_message(self, *_: Any) -> None:
        pass


@contextmanager
def dripping() -> Iterator[str]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Dripping)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


#: Each lasts long enough for an interrupt that a busy machine sends late.
WORK = {
    "open": "snapkit.open(Slow(monday, 0.5))",
    "verify": "snapkit.verify(Slow(monday, 0.5))",
    "compare": "snapkit.compare(snap, Slow(tuesday, 0.5))",
    "timeline": "snapkit.timeline(snap, Slow(tuesday, 0.5))",
    "save": "snapkit.Client('{address}').save('saved.snap')",
    "live": "snapkit.Client('{address}').snapshot()",
}


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("work", WORK)
def test_the_stop_button_interrupts_the_work_and_leaves_no_file(kernel: Kernel, work: str) -> None:
    before = text_of(kernel.run("print(left())"))
    assert "MainThread" in before
    with dripping() as address:
        output = kernel.run(WORK[work].format(address=address), stop_at="update_display_data")
    assert [content["ename"] for kind, content in output if kind == "error"] == ["KeyboardInterrupt"], output
    cleared = [content for kind, content in output if kind == "update_display_data"][-1]
    assert cleared["data"] == {}
    deadline = time.monotonic() + 5  # A thread may still be reading.
    while (after := text_of(kernel.run("print(left())"))) != before and time.monotonic() < deadline:
        time.sleep(0.2)
    assert after == before


def test_the_bar_is_escaped_and_shows_percentage_and_time() -> None:
    shown = cell_progress._render(Status("Reading <b>.snap", 0.75, "75%, 12 s"))
    assert shown["text/plain"] == "Reading <b>.snap: 75%, 12 s"
    assert "&lt;b&gt;.snap" in shown["text/html"]
    assert 'value="0.75"' in shown["text/html"]
    assert "<progress" not in cell_progress._render(Status("Saving", None, "2 s"))["text/html"]
