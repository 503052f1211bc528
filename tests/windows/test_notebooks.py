"""The notebooks and the course work, and `snapkit lab` starts."""

import runpy
import subprocess
import sys
from contextlib import suppress

import nbformat
import psutil
import pytest
import requests

from snapkit import training
from snapkit.jupyter.lab import prepare_lab
from snapkit.training import live
from snapkit.training.exercises import PLANS
from tests.conftest import ROOT
from tests.notebooks.conftest import run, shell  # noqa: F401
from tests.support.agents import until
from tests.support.ports import free_port
from tests.training.course_checks import SOLUTIONS, listening

NOTEBOOKS = ROOT / "notebooks"
#: These run in this process, because a new kernel needs many seconds under Wine.
IN_PROCESS = [*sorted(NOTEBOOKS.glob("0*.ipynb")), *sorted(NOTEBOOKS.glob("runbooks/*.ipynb"))]


@pytest.fixture(scope="module")
def lab_folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("lab") / "José's lab"
    prepare_lab(folder)
    return folder


@pytest.mark.runs("ci", cases=5)
@pytest.mark.parametrize("path", IN_PROCESS, ids=lambda path: path.stem)
def test_a_notebook_runs_to_its_end(shell, lab_folder, monkeypatch, path):  # noqa: F811
    monkeypatch.chdir(lab_folder / path.parent.relative_to(ROOT))
    assert run(shell, path.relative_to(NOTEBOOKS).with_suffix(""), {})


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("number", PLANS)
def test_the_solution_of_an_exercise_passes(folder, monkeypatch, number):
    training.prepare_training(folder / "course")
    monkeypatch.chdir(folder / "course")
    monkeypatch.setattr(live, "LEADERLESS", 1.0)
    with listening() as told:
        runpy.run_path(str(SOLUTIONS / f"exercise_{number}.py"))
    assert {question: reply.ok for question, reply in told.items()} == dict.fromkeys(PLANS[number].questions, True)
    assert training.course().table["State"][number] == "done"


def test_the_lab_starts_in_a_directory_with_spaces(folder, monkeypatch):
    for name in ("JUPYTER_CONFIG_DIR", "JUPYTER_DATA_DIR"):
        monkeypatch.setenv(name, str(folder / "jupyter"))
    port = free_port()
    options = ["--no-browser", f"--port={port}", "--IdentityProvider.token=secret"]
    url = f"http://127.0.0.1:{port}/api/contents/notebooks/00-start-here.ipynb?token=secret"

    def start_page():
        assert lab.poll() is None
        with suppress(requests.ConnectionError), requests.Session() as session:
            session.trust_env = False
            return session.get(url, timeout=60).json()

    with subprocess.Popen([sys.executable, "-m", "snapkit", "lab", *options]) as lab:
        try:
            page = until(start_page, 300)
        finally:
            for child in psutil.Process(lab.pid).children(recursive=True):
                child.kill()
    assert page["type"] == "notebook"


def test_notebook_00_runs_in_a_kernel(lab_folder):
    command = [sys.executable, "-m", "papermill", "00-start-here.ipynb", "run.ipynb", "--start-timeout=300"]
    subprocess.run(command, cwd=lab_folder / "notebooks", check=True, timeout=600)
    cells = nbformat.read(lab_folder / "notebooks" / "run.ipynb", 4).cells
    assert any(
        "checkout" in output.get("data", {}).get("text/html", "")
        for cell in cells
        for output in cell.get("outputs", [])
    )
