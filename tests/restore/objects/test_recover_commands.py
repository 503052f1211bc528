"""The commands that `recover --to` prints: a shell runs only `nomad`, and names never become options."""

from __future__ import annotations

import io
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import archive as container
from snapkit._internal.display.shell import shell_line
from snapkit._internal.schema.types import BY_TABLE
from snapkit.restore.messages import nomad_command
from snapkit.restore.objects.object_files import write_files
from snapkit.snapshot.edit import edited
from tests.conftest import path_of
from tests.support.shells import STRICTEST, each_shell, paste

#: The field of each table that contains the object's name.
NAMED = {
    "jobs": "ID",
    "variables": "Path",
    "acl_policies": "Name",
    "acl_roles": "Name",
    "acl_auth_methods": "Name",
    "acl_binding_rules": "ID",
    "acl_tokens": "AccessorID",
    "namespaces": "Name",
    "node_pools": "Name",
}
NAMES = ("-address=http://evil.example:4646", "x; touch INJECTED; $(touch INJECTED) `touch INJECTED` '\"")


def renamed(table: str, name: str) -> tuple[bytes, tuple[str, ...]]:
    """Return a snapshot whose first object of a table has another name, and the key of that object."""
    keys: list[tuple[str, ...]] = []

    def rename(record: dict[bytes, Any]) -> bool:
        if keys:
            return False
        record[NAMED[table].encode()] = name.encode()
        keys.append(tuple(bytes(record[field.encode()]).decode() for field in BY_TABLE[table].key))
        return True

    archive = (
        "v2.0.5/thursday" if table == "variables" else "every-table/every-table"
    )  # The root keys of `every-table` are lost.
    with snapkit.open(path_of(archive)) as snap:
        state = b"".join(edited(snap, {table: rename}))
        out = io.BytesIO()
        container.write_to(out, snap.archive.meta, [state], len(state))
    return out.getvalue(), keys[0]


@pytest.mark.parametrize("name", NAMES, ids=["option", "shell"])
@pytest.mark.parametrize("table", NAMED)
def test_a_hostile_name_is_a_single_argument(table: str, name: str, tmp_path: Path) -> None:
    snapshot, key = renamed(table, name)
    fake = tmp_path / "nomad"
    fake.write_text('#!/bin/sh\nprintf "%s\\0" "$@"\necho CreateIndex\n')
    fake.chmod(0o700)
    for written in write_files(snapshot, [(table, *key)], tmp_path / "out"):
        environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
        shell = STRICTEST if written.has_command else "bash"  # Only scripts get the comments.
        ran = paste(written.command, shell, cwd=tmp_path, env=environment, check=True)
        arguments = ran.stdout.split("\0")[:-1]
        assert not (tmp_path / "INJECTED").exists()
        options = arguments[: arguments.index("--")] if "--" in arguments else arguments
        assert not any(argument.startswith("-address") for argument in options)
        assert arguments or written.command.startswith("# ")


@each_shell
def test_a_pasted_command_gets_exactly_its_words(shell: str) -> None:
    words = ["=ls", "a!b", "#c", "*", "[d]", "~", "{e,f}", "it's", "two\nlines!x", "$(id)"]
    assert paste(shell_line(["printf", "%s|", *words]), shell, check=True).stdout == "|".join([*words, ""])


def test_arguments_are_quoted_if_needed() -> None:
    assert nomad_command("job eval", "web", namespace="shop") == "nomad job eval -namespace=shop web"
    assert nomad_command("job run", "-x.hcl", json=True) == "nomad job run -json -- -x.hcl"
    assert nomad_command("alloc stop", "a b", namespace="$(id)") == "nomad alloc stop '-namespace=$(id)' 'a b'"


@each_shell
@pytest.mark.parametrize(("response", "status"), [('{"CreateIndex":7}', 0), ("Permission denied", 1), ("", 1)])
def test_a_request_that_the_server_rejects_fails(response: str, status: int, shell: str, tmp_path: Path) -> None:
    """`nomad operator api` exits with 0 after any HTTP status."""
    [role] = write_files(path_of("v2.0.5/friday"), ["acl_roles/on-call"], tmp_path / "files")
    done = paste(f"nomad() {{ printf %s '{response}'; }}\n{role.command}", shell=shell, cwd=tmp_path)
    assert (done.returncode, response in done.stdout) == (status, True)
