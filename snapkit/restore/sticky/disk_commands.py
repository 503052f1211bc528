"""The commands that keep sticky data, as lines to paste, and their file beside a plan or a journal.

On new servers, only the nodes know where the data is. The file then begins with the recipe, a script that asks them.
"""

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
from snapkit._internal.manual import manual_page
from snapkit.errors import SnapshotError
from snapkit.restore.messages import put_disk_command, save_disk_command
from snapkit.restore.planning.job_effect import JobEffect, StickyDisk

#: The first line of each file. snapkit replaces no file that lacks it, or that of version 0.8.0.
HEADER = ": 'Commands for sticky data, written by snapkit.'"
_OLD_HEADER = "# Commands for sticky data, written by snapkit."
PASTED_FILE = "sticky.disks.txt"  # what the operator writes, if snapkit has written no file
WORKSTATION = "your machine"


class NodeCommand(NamedTuple):
    node: str  # its name, or `WORKSTATION`
    command: str


def caption(text: str) -> str:
    """Return a command that does nothing. An interactive zsh has no comments."""
    return shell_line([":", text])


def node_blocks(*stages: Iterable[NodeCommand]) -> list[str]:
    """Return the commands of each stage in turn, with a block for each node."""
    lines = [
        caption("Paste one block at a time, as root on the nodes. Stop at the first error. In each shell, set"),
        caption("DATA_DIR to the data_dir of the agent, and SAVE_DIR to an existing, absolute path outside it."),
    ]
    for stage in stages:
        by_node = defaultdict(list)
        for node, command in stage:
            by_node[node].append(command)
        for node, commands in sorted(by_node.items()):
            lines += ["", caption(f"On {node}"), *commands]
    return lines


def save_commands(jobs: Iterable[JobEffect]) -> list[str]:
    """Return the commands that save the disks that an upload deletes, and unpack those for which that is safe now."""
    saves = []
    transfers = []
    unpacks = []
    for job in jobs:
        for disk in job.disks:
            saves.append(NodeCommand(disk.node, save_disk_command(disk.allocation)))
            if disk.to_node:
                transfers.append(NodeCommand(WORKSTATION, _transfer_command(disk)))
            if disk.to_allocation and not disk.is_late:
                unpack = put_disk_command(disk.allocation, disk.to_allocation)
                unpacks.append(NodeCommand(disk.to_node or disk.node, unpack))
    return node_blocks(saves, transfers, unpacks) if saves else []


def _transfer_command(disk: StickyDisk) -> str:
    """Return the command that copies a saved disk to its new node. Unlike `cat`, tar notices a broken connection."""
    source = shell_line([f"root@{disk.node}"])
    target = shell_line([f"root@{disk.to_node}"])
    file = shell_line([shell_line([f"./{disk.allocation}.tar"])])  # for this shell, and for that of the node
    pack = f"ssh {source} \"tar -C '${{SAVE_DIR:?}}' -cf -\" {file} </dev/null"
    unpack = f"ssh {target} \"mkdir -p '$SAVE_DIR' && tar -C '$SAVE_DIR' -xpf -\""
    return f"{pack} | {unpack}"


def sticky_recipe(backup: str, sha256: str, nodes: Iterable[str]) -> list[str]:
    """Return the script for new servers, given the backup's path or URL, its checksum, and the clients' names."""
    names = " ".join(shell_line([name]) for name in sorted(nodes))
    disk_list = f"sticky-disks-{sha256[:8]}.tsv"  # The list of another backup would put stale data back.
    settings = f"backup={shell_line([backup])} nodes=({names}) list={shell_line([disk_list])}"
    filled_in = {"{settings}": settings, "{limits}": f"# Its limits: {manual_page('sticky-data.md')}"}
    return [filled_in.get(line, line) for line in _recipe_template()]


def _recipe_template() -> list[str]:
    return files(__package__).joinpath("sticky_recipe.txt").read_text(encoding="utf-8").splitlines()


def to_paste(commands: Sequence[str]) -> list[str]:
    """Return the commands for a screen that names no file. The recipe becomes a command that writes `PASTED_FILE`."""
    template = _recipe_template()
    if not commands or commands[0] != template[0]:
        return list(commands)
    recipe = commands[: len(template)]
    others = commands[len(template) :]
    return [f"cat >{PASTED_FILE} <<'END_OF_RECIPE'", *recipe, "END_OF_RECIPE", *others]


def write_beside(plan_or_journal: str | os.PathLike[str], lines: Sequence[str]) -> Path | None:
    """Write commands to `NAME.disks.txt`, and return its path. If that fails, return None: the caller shows them."""
    path = next(filter(_is_replaceable, _file_names(Path(plan_or_journal))))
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


def _is_replaceable(path: Path) -> bool:
    if not os.path.lexists(path):
        return True
    try:
        with open_regular(path) as file:
            return file.read(len(HEADER)).startswith((HEADER.encode(), _OLD_HEADER.encode()))
    except (SnapshotError, OSError):
        return False
