"""A block of plain commands that is pasted whole does no harm."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from snapkit._internal.procedures import PROCEDURES
from tests.runbooks.running import RUNBOOKS, plain_commands, shell
from tests.support.shells import each_shell, paste

BLOCKS = {}
for path in sorted(RUNBOOKS.glob("*.ipynb")):
    for title, blocks in plain_commands(path.stem).items():
        BLOCKS |= {f"{path.stem}: {title} {number}": block for number, block in enumerate(blocks, 1)}
for name, procedure in PROCEDURES.items():
    BLOCKS |= {f"{name} {number}": each.command for number, each in enumerate(procedure.instructions()) if each.command}
#: Without a PATH, bash calls the first function in place of each program, and zsh the second.
FAILING = """
command_not_found_handle() { echo "$1" >> "$CALLS"; return 1; }
command_not_found_handler() { command_not_found_handle "$@"; }
"""
HARMLESS = ("date", "diff", "grep")  # in pipes and in file names


def paste_with_failing_programs(
    block: str, shell: str, folder: Path, variables: dict[str, str]
) -> tuple[int, list[str]]:
    """Return the exit status of a block in which each program fails, and the programs that it has called."""
    calls = folder / "calls"
    calls.touch()
    environment = variables | {"PATH": str(folder / "none"), "CALLS": str(calls)}
    done = paste(FAILING + block, shell, cwd=folder, env=environment)
    assert not re.search("(parse|syntax) error|event not found|no matches found|bad substitution", done.stderr)
    return done.returncode, calls.read_text().splitlines()


@pytest.mark.parametrize("name", BLOCKS)
@each_shell
def test_a_block_stops_at_its_first_error(name: str, shell: str, tmp_path: Path) -> None:
    block = BLOCKS[name]
    (tmp_path / "value" / "server").mkdir(parents=True)
    variables = dict.fromkeys(re.findall(r"\$\{([A-Z_]+):\?\}", block), "value")
    status, calls = paste_with_failing_programs(block, shell, tmp_path, variables)
    commands = [call for call in calls if call not in HARMLESS]
    assert status != 0
    assert len(commands) <= 1 or ("trap" in block and commands == ["nomad", "rm"])


@pytest.mark.parametrize("name", BLOCKS)
def test_a_block_has_no_comment_and_no_unguarded_variable(name: str) -> None:
    """zsh takes a pasted comment for arguments."""
    block = BLOCKS[name]
    assert "# " not in block
    optional = {"KEYSTORE", "PWD"}
    assert set(re.findall(r"\$\{?([A-Z_]+)", block)) - optional <= set(re.findall(r"\$\{([A-Z_]+):\?\}", block))


def test_peers_json_is_written_only_with_the_servers_own_id(tmp_path: Path) -> None:
    entry, install = plain_commands("lost-quorum")["Generate peers.json"]
    raft = tmp_path / "server" / "raft"
    raft.mkdir(parents=True)
    (raft.parent / "node-id").write_text("5e0c91ab-0000-4000-8000-000000000000")
    for peers in ("", '{"id": "ID", "address": "10.0.0.5:4647"}'):
        shell(install, tmp_path, "nomad", check=False, DATA_DIR=tmp_path, PEERS=peers)
        assert not (tmp_path / "peers.json").exists()
    peers = shell(entry, tmp_path, "nomad", DATA_DIR=tmp_path, RPC_ADDRESS="127.0.0.1:4647")
    shell(install, tmp_path, "nomad", DATA_DIR=tmp_path, PEERS=peers)
    expected = {"id": "5e0c91ab-0000-4000-8000-000000000000", "address": "127.0.0.1:4647"}
    assert json.loads((tmp_path / "peers.json").read_text()) == [expected]
