"""Actions in JupyterLab, as a person does them in a real browser."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from io import BytesIO
from pathlib import Path
from typing import Any

import nbformat

from snapkit.jupyter import lab_command, lab_environment
from tests.conftest import ROOT
from tests.support.ports import free_port

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
HOST = "hub.test"  # Chromium resolves it to loopback, but does not trust it as it trusts localhost.
TOKEN = "for-this-test-alone"
PICTURES = os.environ.get("SNAPKIT_SCREENSHOTS")  # a folder for screenshots
COLOURS = 256  # Fewer colours make the files smaller.
THEMES = ("JupyterLab Dark", "JupyterLab Light")
PANEL = ".jp-NotebookPanel:not(.lm-mod-hidden)"
VIEWER = ".snapkit-Viewer:visible"
SCREEN = {"width": 1280, "height": 900}
WAIT = 180_000  # milliseconds. Other stages of CI run at the same time
HARMLESS_ERRORS = (
    "Disposed",  # `OPEN` closes files whose kernels are still asked for something.
    "[anywidget] Failed to initialize model.",  # A widget needed more than 2 s to start. It works all the same.
)


#: Closes all files with their kernels, and opens another file or a folder.
OPEN = """async path => {
    const { commands, shell } = window.jupyterapp;
    for (const widget of [...shell.widgets("main")]) {
        const session = widget.context?.sessionContext;
        if (session?.kernelPreference.shouldStart) await session.ready;
        await session?.shutdown();
        widget.dispose();
    }
    if (path.endsWith(".ipynb")) {
        shell.collapseLeft();
        await commands.execute("docmanager:open", { path });
    } else {
        await commands.execute("filebrowser:activate");
        await commands.execute("filebrowser:go-to-path", { path });
    }
}"""


@dataclass
class Lab:
    """A running JupyterLab: its address, the folder that it shows, and the only page in which the browser loads it."""

    address: str
    folder: Path
    shown: Any = None
    context: Any = None  # of the browser, with all its pages
    errors: list[str] = field(default_factory=list)

    def write(self, name: str, *cells: str) -> str:
        """Write a notebook with these cells, and return its path below the folder."""
        kernel = {"kernelspec": {"display_name": "Python 3", "language": "python", "name": "python3"}}
        code = [nbformat.v4.new_code_cell(cell) for cell in cells]
        nbformat.write(nbformat.v4.new_notebook(cells=code, metadata=kernel), self.folder / f"{name}.ipynb")
        return f"{name}.ipynb"

    @contextmanager
    def page(self, browser: Any, path: str) -> Iterator[Any]:
        """Open a notebook and wait for its kernel, or open a folder. The console must have no errors."""
        page = self.shown or self._load(browser)
        self.shown = None  # A failed test may leave anything behind: the next one loads JupyterLab again.
        page.evaluate(OPEN, path)
        self.errors.clear()
        if path.endswith(".ipynb"):
            wait_until_idle(page)
        yield page
        assert not self.errors, self.errors
        self.shown = page

    def _note_message(self, message: Any) -> None:
        url = message.location["url"]
        # After a reload, the page may ask for its last kernel, and for a recent file that a test has deleted.
        is_about_the_past = any(path in url for path in ("/api/kernels", "/api/sessions", "/api/contents/case"))
        if message.type == "error" and not is_about_the_past:
            self.errors.append(f"{message.text} {url}")

    def _note_error(self, error: Any) -> None:
        if str(error) not in HARMLESS_ERRORS:
            self.errors.append(str(error))

    def _load(self, browser: Any) -> Any:
        if self.context is not None:
            self.context.close()  # the page of a failed test would slow down all later ones
        self.context = browser.new_context(viewport=SCREEN)
        self.context.set_default_timeout(WAIT)
        page = self.context.new_page()
        page.on("console", self._note_message)
        page.on("pageerror", self._note_error)
        page.goto(f"{self.address}/lab?token={TOKEN}&reset")
        page.wait_for_function("() => window.jupyterapp?.restored.then(() => true)", timeout=WAIT)
        return page


@contextmanager
def running_lab(
    folder: Path, notebooks: Path, python: Path | None = None, port: int = 0, token: str = TOKEN
) -> Iterator[Lab]:
    """Start JupyterLab with a folder of notebooks, and with its own settings below `folder`.

    With `python`, it is the plain JupyterLab of that environment, and not that of `snapkit lab`.
    """
    port = port or free_port()
    options = [f"--ServerApp.port={port}", "--ServerApp.open_browser=False", f"--IdentityProvider.token={token}"]
    options += ["--allow-root", "--ServerApp.port_retries=0", "--LabApp.expose_app_in_browser=True"]
    options += [f"--ServerApp.local_hostnames={HOST}"]
    command = lab_command(notebooks, options)
    environment = lab_environment()
    if python is not None:
        command = [str(python), *(word for word in command[1:] if "labextensions" not in word)]
        environment = dict(os.environ)
    environment |= {
        "JUPYTER_CONFIG_DIR": str(folder / "config"),
        "JUPYTER_DATA_DIR": str(folder / "share"),
        "LOGNAME": "analyst",  # This name appears in a case file.
    }
    log = (folder / "lab.log").open("wb")
    process = subprocess.Popen(command, stdout=log, stderr=log, env=environment, cwd=folder)
    address = f"http://127.0.0.1:{port}"
    try:
        for _ in range(600):
            try:
                urllib.request.urlopen(f"{address}/api?token={token}", timeout=5).close()
                break
            except OSError:
                assert process.poll() is None, (folder / "lab.log").read_text()
                time.sleep(0.1)
        yield Lab(address, folder)
    finally:
        process.terminate()
        try:
            process.wait(20)
        except subprocess.TimeoutExpired:  # an idle thread of anyio can keep Jupyter from exiting
            process.kill()
            process.wait()
        log.close()


def open_file(page: Any, name: str) -> None:
    page.locator(".jp-DirListing-item").filter(has_text=name).dblclick()


def row(viewer: Any, text: str) -> Any:
    return viewer.get_by_role("row").filter(has_text=text).first


def wait_until_idle(page: Any) -> None:
    page.wait_for_function(
        "() => document.querySelector('#jp-main-statusbar')?.innerText.includes('(ipykernel) | Idle')",
        timeout=WAIT,
        polling=100,
    )


def start_run_all(page: Any) -> None:
    page.get_by_role("menuitem", name="Run", exact=True).click()
    page.locator('[data-command="runmenu:run-all"]').click()


def wait_until_rendered(page: Any) -> None:
    """JupyterLab renders cells when the browser is idle. Until then, the page lacks their prompts and outputs."""
    page.wait_for_function(
        "() => window.jupyterapp.shell.currentWidget.content.widgets.every(cell => !cell.isPlaceholder())",
        polling=100,
    )


def run_all(page: Any) -> None:
    start_run_all(page)
    wait_until_rendered(page)
    page.wait_for_function(
        """() => {
            const panel = document.querySelector('.jp-NotebookPanel:not(.lm-mod-hidden)');
            const prompts = [...panel.querySelectorAll('.jp-CodeCell .jp-InputPrompt')].map(p => p.textContent.trim());
            return prompts.length > 0 && prompts.every(p => /^\\[\\d+\\]:$/.test(p));
        }""",
        timeout=WAIT,
    )
    wait_until_idle(page)


def restart_kernel(page: Any) -> None:
    page.get_by_role("menuitem", name="Kernel", exact=True).click()
    page.locator('[data-command="kernelmenu:restart"]').click()
    page.get_by_role("button", name="Confirm Kernel Restart").click()
    page.locator(f"{PANEL} .jupyter-widgets-disconnected").first.wait_for()
    wait_until_idle(page)


def use_theme(page: Any, name: str) -> None:
    """Switch to a theme. THEMES has the names."""
    page.get_by_role("menuitem", name="Settings", exact=True).click()
    page.locator(".lm-Menu-itemLabel").get_by_text("Theme", exact=True).hover()
    page.locator('[data-command="apputils:change-theme"]').filter(has_text=name).first.click()
    page.wait_for_function("n => document.body.dataset.jpThemeName === n", arg=name)
    page.locator("#jupyterlab-splash").wait_for(state="detached")


def picture(page: Any, name: str) -> None:
    """Save a screenshot as `name`.png if SNAPKIT_SCREENSHOTS is set. docs/images gets only those that a page uses."""
    if not PICTURES:
        return
    folder = Path(PICTURES).absolute()
    pages = [ROOT / "README.md", *(ROOT / "docs").glob("*.md")]
    if folder == ROOT / "docs/images" and not any(f"images/{name}.png" in path.read_text("utf-8") for path in pages):
        return
    from PIL import Image

    folder.mkdir(parents=True, exist_ok=True)
    seen = Image.open(BytesIO(page.screenshot())).convert("RGB")
    seen.quantize(COLOURS).save(folder / f"{name}.png", optimize=True)
