"""Starts one real JupyterLab and one real Chromium for all browser tests."""

import os
import shutil
from collections.abc import Iterator

import nbformat
import pytest

from snapkit.jupyter import prepare_lab
from tests.browser.driving import CHROMIUM, HOST, WAIT, Lab, running_lab


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if "/tests/browser/" in item.path.as_posix() and CHROMIUM is None:
            item.add_marker(pytest.mark.skip(reason="there is no chromium on this machine"))


@pytest.fixture(scope="session")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    folder = tmp_path_factory.mktemp("lab")
    notebooks = prepare_lab(folder)
    for path in notebooks.glob("*.ipynb"):  # Remove the outputs, so that tests see only new ones.
        notebook = nbformat.read(path, as_version=4)
        for cell in notebook.cells:
            if cell.cell_type == "code":
                cell.outputs, cell.execution_count = [], None
        nbformat.write(notebook, path)
    with running_lab(folder, notebooks) as lab:
        yield lab
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture(scope="session")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[object]:
    playwright = pytest.importorskip("playwright.sync_api", reason="playwright is not installed")
    playwright.expect.set_options(timeout=WAIT)  # The kernel of a busy machine can need more than the usual 5 seconds.
    with playwright.sync_playwright() as driver:
        environment = os.environ | {"TMPDIR": str(tmp_path_factory.mktemp("browser"))}
        options = ["--no-sandbox", "--disable-gpu", "--no-proxy-server", f"--host-resolver-rules=MAP {HOST} 127.0.0.1"]
        chromium = driver.chromium.launch(executable_path=CHROMIUM, args=options, env=environment)
        yield chromium
        chromium.close()
