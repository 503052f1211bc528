"""The server extension in a real Jupyter server: the course, and Nomad's web UI."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
import requests

import snapkit
from snapkit.emulator.server import ServedCluster
from snapkit.jupyter import lab_environment

from ..conftest import path_of

pytest.importorskip("jupyter_server")

TOKEN = "for-this-test-alone"
HEADERS = {"Authorization": f"token {TOKEN}"}
FORBIDDEN = "X-Forbidden"  # This header names an action that the user may not do.

#: A server whose users may do everything that the header does not forbid.
SERVER = f"""
import sys
from jupyter_server.auth import Authorizer
from jupyter_server.serverapp import ServerApp

class ByHeader(Authorizer):
    def is_authorized(self, handler, user, action, resource):
        return handler.request.headers.get("{FORBIDDEN}") != f"{{action}} {{resource}}"

ServerApp.authorizer_class = ByHeader
ServerApp.launch_instance(sys.argv[1:])
"""


class Server(NamedTuple):
    address: str
    folder: Path


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    above = tmp_path_factory.mktemp("jupyter")
    folder = above / "root"
    folder.mkdir()
    environment = lab_environment() | {
        "JUPYTER_CONFIG_DIR": str(above / "config"),
        "JUPYTER_DATA_DIR": str(above / "share"),
        "JUPYTER_RUNTIME_DIR": str(above / "runtime"),
    }
    options = [f"--ServerApp.root_dir={folder}", f"--IdentityProvider.token={TOKEN}", "--ServerApp.open_browser=False"]
    options += ["--allow-root", "--ServerApp.ip=127.0.0.1", "--ServerApp.port=0"]
    with (above / "log").open("wb") as log:
        words = [sys.executable, "-c", SERVER, *options]
        process = subprocess.Popen(words, stdout=log, stderr=log, env=environment, cwd=above)
    try:
        for _ in range(600):
            try:
                [found] = (above / "runtime").glob("jpserver-*.json")
                address = json.loads(found.read_text())["url"].rstrip("/")
                requests.get(f"{address}/api", timeout=60)  # Jupyter writes the file before it listens.
                break
            except (ValueError, requests.ConnectionError):  # ValueError: the file is missing or incomplete.
                assert process.poll() is None, (above / "log").read_text()
                time.sleep(0.1)
        yield Server(address, folder)
    finally:
        process.terminate()
        process.wait(20)


def test_the_server_starts_without_importing_pandas() -> None:
    code = "import sys, snapkit.jupyter.server; print('pandas' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    assert done.stdout == "False\n"


def test_the_course_is_made_once(server: Server) -> None:
    course = f"{server.address}/snapkit/course"
    for headers in ({}, HEADERS | {FORBIDDEN: "write contents"}):
        assert requests.post(course, headers=headers, timeout=60).status_code == 403
    assert not (server.folder / "snapkit-training").exists()
    for _ in range(2):
        response = requests.post(course, headers=HEADERS, timeout=60)
        assert (response.status_code, response.json()) == (200, {"path": "snapkit-training/00-start-here.ipynb"})
    assert (server.folder / "snapkit-training" / "progress.json").is_file()


# -- Nomad's web UI


@pytest.fixture
def ui_files(tmp_path: Path) -> Path:
    """Return a folder with a page that replaces Nomad's web UI."""
    config = "%22rootURL%22%3A%22%2Fui%2F%22%2C%22locationType%22%3A%22history%22"
    (tmp_path / "index.html").write_text(f'<head><meta name="nomad-ui/config/environment" content="{config}"></head>')
    return tmp_path


def opened_page(server: Server, cluster: ServedCluster, ui_files: Path) -> tuple[requests.Response, str]:
    """Open the page of the web UI, and return it with the address of everything that it loads."""
    path = cluster.ui(ui_files).through_jupyter("")
    page = requests.get(server.address + path, headers=HEADERS, timeout=60)
    found = re.search('data-prefix="([^"]+)"', page.text)
    return page, server.address + (found[1] if found else "")


def test_the_web_ui_has_no_rights_in_the_jupyter_session(server: Server, ui_files: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        page, address = opened_page(server, cluster, ui_files)
        everything = [
            page,
            *(requests.get(address + path, timeout=60) for path in ("/ui/", "/ui/snapkit.js", "/v1/acl/tokens")),
        ]
        for answer in everything:
            assert "; sandbox allow-scripts " in answer.headers["Content-Security-Policy"]
            assert "allow-same-origin" not in answer.headers["Content-Security-Policy"]
        assert "%22locationType%22%3A%22hash" in page.text, "such a page can't change its path"
        assert everything[-1].text.startswith("Permission denied")
        jobs = requests.get(f"{address}/v1/jobs", headers={"X-Nomad-Token": cluster.token}, timeout=60)
        assert jobs.json()
        assert jobs.headers["Access-Control-Allow-Origin"] == "*"


def test_the_web_ui_can_ask_for_any_name(server: Server, ui_files: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        _, address = opened_page(server, cluster, ui_files)
        token = {"X-Nomad-Token": cluster.token}
        for name in ("with%20space", "f%C3%BCr", "what%3F", "a%2Fb"):
            path = f"/v1/job/{name}?namespace=shop"
            answers = [requests.get(f"{each}{path}", headers=token, timeout=60) for each in (address, cluster.address)]
            assert [(answer.status_code, answer.text) for answer in answers] == [(404, "job not found")] * 2


def test_only_users_of_jupyter_can_open_the_web_ui(server: Server, ui_files: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        path = cluster.ui(ui_files).through_jupyter("")
        assert "data-token" not in requests.get(server.address + path, timeout=60).text
        forbidden = HEADERS | {FORBIDDEN: "read contents"}
        assert requests.get(server.address + path, headers=forbidden, timeout=60).status_code == 403
        port = cluster.address.rpartition(":")[2]
        for key in (port, "x" * 43):
            assert requests.get(f"{server.address}/snapkit/served/{key}/v1/jobs", timeout=60).status_code == 404


def test_the_login_link_works_once_and_the_page_can_be_loaded_again(server: Server, ui_files: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        link = cluster.ui(ui_files)
        for _ in range(2):
            page = requests.get(server.address + link.through_jupyter(""), headers=HEADERS, timeout=60)
            assert f'data-token="{cluster.token}"' in page.text
        used = {"OneTimeSecretID": link.partition("ott=")[2]}
        address = f"{cluster.address}/v1/acl/token/onetime/exchange"
        assert requests.post(address, json=used, timeout=60).status_code == 403


def test_the_login_of_a_cell_that_ran_again_is_used_up_too(server: Server, ui_files: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        for link in (cluster.ui(ui_files), cluster.ui(ui_files)):
            page = requests.get(server.address + link.through_jupyter(""), headers=HEADERS, timeout=60)
            assert f'data-token="{cluster.token}"' in page.text
            stored = {"OneTimeSecretID": link.partition("ott=")[2]}
            address = f"{cluster.address}/v1/acl/token/onetime/exchange"
            assert requests.post(address, json=stored, timeout=60).status_code == 403


def test_another_server_on_the_same_port_gets_no_requests(server: Server, ui_files: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        _, address = opened_page(server, cluster, ui_files)
        port = int(cluster.address.rpartition(":")[2])
    with snapkit.serve(path_of("v2.0.5/friday"), port=port) as other:
        other.ui(ui_files)
        token = {"X-Nomad-Token": other.token}
        answer = requests.delete(f"{address}/v1/job/web?namespace=shop", headers=token, timeout=60)
        assert (answer.status_code, other.changes) == (404, 0)
