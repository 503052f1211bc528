"""The command `snapkit` works in a terminal of `snapkit lab`, although its environment is not activated."""

import json
import os
import re
import shutil
import sys
import sysconfig
from pathlib import Path

import pytest
import requests

from snapkit.jupyter import lab_environment
from snapkit.jupyter.terminal import is_login_shell
from tests.browser.driving import TOKEN, running_lab

pytest.importorskip("jupyterlab")
websocket = pytest.importorskip("websocket")

PROFILE = "PATH=/usr/bin:/bin\nalias mine='echo from the profile'\n"


@pytest.fixture
def commands(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Put the command into a directory that is not on the PATH, and whose name needs quotes."""
    directory = tmp_path / "ana's env"
    directory.mkdir()
    (directory / "snapkit").symlink_to(Path(sys.executable).with_name("snapkit"))
    monkeypatch.setattr(sysconfig, "get_path", lambda *_: str(directory))
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    return directory


def test_the_directory_is_added_to_the_path_unless_it_is_there(commands: Path, monkeypatch) -> None:
    assert lab_environment()["PATH"] == f"{commands}:/usr/bin:/bin"
    monkeypatch.setenv("PATH", f"/usr/bin:{commands}")
    assert lab_environment()["PATH"] == os.environ["PATH"]


@pytest.mark.parametrize("command", ["bash", "ssh -l ana host", "bash -l -c top", "tcsh -l", ""])
def test_only_a_login_shell_gets_input(command: str) -> None:
    assert not is_login_shell(command.split())


@pytest.mark.parametrize(
    ("shell", "configured", "rc_file"),
    [
        ("bash", None, ".profile"),
        ("zsh", None, ".zprofile"),
        ("sh", None, ".profile"),
        ("sh", ["bash", "--login"], ".bash_profile"),
        ("sh", ["bash"], ".bashrc"),
    ],
)
def test_a_terminal_has_snapkit_and_the_user_s_settings(shell, configured, rc_file, commands, tmp_path, monkeypatch):
    monkeypatch.setenv("SHELL", shutil.which(shell) or pytest.skip(f"there is no {shell} on this machine"))
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / rc_file).write_text(PROFILE.partition("\n")[2] if rc_file == ".bashrc" else PROFILE)
    (tmp_path / "config").mkdir()
    settings = {"ServerApp": {"terminado_settings": {"shell_command": configured} if configured else {}}}
    (tmp_path / "config/jupyter_server_config.json").write_text(json.dumps(settings))
    with running_lab(tmp_path, tmp_path / "notebooks") as lab:
        name = requests.post(f"{lab.address}/api/terminals?token={TOKEN}", timeout=60).json()["name"]
        address = f"{lab.address.replace('http', 'ws')}/terminals/websocket/{name}?token={TOKEN}"
        terminal = websocket.create_connection(address, timeout=60)
        terminal.send(json.dumps(["stdin", "mine; snapkit --version; echo status=$?\n"]))
        screen = ""
        while not re.search(r"status=\d", screen):
            screen += str(json.loads(terminal.recv())[1])
        terminal.close()
    assert "from the profile" in screen
    assert "status=0" in screen, screen
