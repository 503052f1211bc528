"""Writes commands for sticky data to a file beside a plan or a journal, or formats them for pasting."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from importlib.resources import files
from itertools import count
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.display.shell import shell_line
from snapkit._internal.files import atomic, open_regular
from snapkit.errors import SnapshotError

#: The first line of each file. snapkit replaces no file that lacks it, or that of version 0.8.0.
HEADER = ": 'Commands for sticky data, written by snapkit.'"
_OLD_HEADER = "# Commands for sticky data, written by snapkit."
PASTED_FILE = "sticky.disks.txt"  # what the operator writes, if snapkit has written no file


class NodeCommand(NamedTuple):
    node: str  # its name
    command: str


def caption(text: str) -> str:
    """Return a command that does nothing. An interactive zsh has no comments."""
    return shell_line([":", text])


def node_blocks(commands: Iterable[NodeCommand]) -> list[str]:
    """Return a block of commands for each node."""
    lines = [
        caption("Paste one block at a time, as root on the nodes. Stop at the first error. In each shell, set"),
        caption("DATA_DIR to the data_dir of the agent, and SAVE_DIR to an existing, absolute path outside it."),
    ]
    by_node = defaultdict(list)
    for node, command in commands:
        by_node[node].append(command)
    for node, of_node in sorted(by_node.items()):
        lines += ["", caption(f"On {node}"), *of_node]
    return lines


def recipe_template() -> list[str]:
    return files(__package__).joinpath("sticky_recipe.txt").read_text(encoding="utf-8").splitlines()


def to_paste(script: Sequence[str]) -> list[str]:
    """Return a command that writes the script to `PASTED_FILE`, for a screen that names no file."""
    return [f"cat >{PASTED_FILE} <<'END_OF_RECIPE'", *script, "END_OF_RECIPE"] if script else []


def write_beside(
    plan_or_journal: str | os.PathLike[str], lines: Sequence[str], *, overwrite: bool = True
) -> Path | None:
    """Write commands to `NAME.disks.txt`, and return its path. If that fails, return None: the caller shows them."""
    names = _file_names(Path(plan_or_journal))
    path = next(name for name in names if not os.path.lexists(name) or (overwrite and _has_header(name)))
    text = "".join(f"{line}\n" for line in (HEADER, *lines))
    try:
        with atomic(path, overwrite=True) as file:
            file.write(text.encode(errors="replace"))
    except (SnapshotError, OSError):
        return None
    return path


def _file_names(beside: Path) -> Iterator[Path]:
    yield beside.with_name(f"{beside.stem}.disks.txt")
    for number in count(2):
        yield beside.with_name(f"{beside.stem}-{number}.disks.txt")


def _has_header(path: Path) -> bool:
    try:
        with open_regular(path) as file:
            return file.read(len(HEADER)).startswith((HEADER.encode(), _OLD_HEADER.encode()))
    except (SnapshotError, OSError):
        return False
