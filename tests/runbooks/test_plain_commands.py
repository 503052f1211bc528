"""The commands under each step work without snapkit."""

from __future__ import annotations

import re

import nbformat
import pytest

from tests.runbooks.running import RUNBOOKS, plain_commands

NAMES = sorted(path.stem for path in RUNBOOKS.glob("*.ipynb"))
#: These commands contact no cluster.
LOCAL = (
    "nomad agent ",
    "nomad operator snapshot inspect ",
    "nomad operator snapshot state ",
    "nomad operator raft info ",
)


def blocks_of(name: str) -> list[str]:
    return [block for blocks in plain_commands(name).values() for block in blocks]


@pytest.mark.parametrize("name", NAMES)
def test_each_step_has_commands_or_says_that_nomad_has_none(name: str) -> None:
    cells = nbformat.read(RUNBOOKS / f"{name}.ipynb", 4).cells
    steps = [cell.source for cell in cells if re.match("## (?!Summary)", cell.source)]
    assert steps
    assert [step for step in steps if "```sh" not in step and not re.search("Nomad (has no|can't)", step)] == []


@pytest.mark.parametrize("name", NAMES)
def test_no_command_falls_back_to_nomad_addr(name: str) -> None:
    lines = [line.partition("   #")[0] for line in "".join(blocks_of(name)).splitlines()]
    commands = [command for line in lines for command in re.findall(r"(?<!-u )\bnomad [a-z][^|&]*", line)]
    assert commands
    address = r'-address=("\$\{\w+:\?\}"|http://127\.0\.0\.1:14646)'
    assert [each for each in commands if not re.search(address, each) and not each.startswith(LOCAL)] == []
