"""Takes the recipes for other tools from the manual, and prepares a directory in which they run."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from tests.cli import environment
from tests.conftest import ROOT
from tests.support.snippets import blocks


def read_page(name: str) -> str:
    return (ROOT / "docs" / f"{name}.md").read_text(encoding="utf-8")


def recipe(page: str, part: str) -> str:
    """Return the only block of a page that contains this text."""
    [text] = [text for _, text in blocks(read_page(page)) if part in text]
    return text


def below(root: Path, text: str) -> str:
    """Move the absolute paths of a recipe below a directory."""
    return re.sub(r"(?<![\w/])/(srv|etc|var)/", rf"{root}/\1/", text).replace("/opt/snapkit", str(root))


def install_snapkit(root: Path) -> None:
    """Create the program `bin/snapkit`."""
    program = root / "bin" / "snapkit"
    program.parent.mkdir()
    run = shlex.join([sys.executable, "-W", "error", "-c", "from snapkit.cli import main; main()"])
    program.write_text(f'#!/bin/sh\nexec {run} "$@"\n', encoding="utf-8")
    program.chmod(0o700)


def shell(command: str, root: Path) -> tuple[int, str, str]:
    """Run a command in a directory that has `bin/snapkit`. Return its exit status, output and errors."""
    done = subprocess.run(
        ["/bin/sh", "-c", command],
        cwd=root,
        env=environment(PATH=f"{root / 'bin'}:{environment()['PATH']}"),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=300,
        check=False,
    )
    return done.returncode, done.stdout.decode(), done.stderr.decode()


class Crontab(NamedTuple):
    """The variables of a crontab, and the commands of its jobs."""

    variables: dict[str, str]
    commands: list[str]


def crontab(*pages: str) -> Crontab:
    """Return all lines for cron on these pages."""
    variables, commands = {}, []
    found = [text for page in pages for language, text in blocks(read_page(page)) if language == "cron"]
    for line in "".join(found).splitlines():
        if assignment := re.fullmatch(r"(\w+)=(.*)", line):
            variables[assignment[1]] = assignment[2]
        else:
            *schedule, command = line.split(" ", 5)
            assert all(re.fullmatch(r"[\d*/,-]+", field) for field in schedule)
            assert "%" not in command, "cron takes it for a line feed"
            commands.append(command)
    return Crontab(variables, commands)
