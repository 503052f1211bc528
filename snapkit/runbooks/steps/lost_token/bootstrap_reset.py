"""Explains how to reset the ACL bootstrap, and detects a reset file that was left behind."""

from __future__ import annotations

from typing import Literal

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.restore.messages import nomad_command
from snapkit.restore.planning.preflight_inputs import oldest_release, region_servers, release
from snapkit.runbooks.verdict import UNKNOWN_SERVER_DIRECTORY, Code, Detail

_RESET_FILE = f"{UNKNOWN_SERVER_DIRECTORY}/acl-bootstrap-reset"
REMOVE_RESET_FILE = f"rm {_RESET_FILE}"
RESET_SERVER = "the leader (with several regions, that of the authoritative one)"


def reset_instructions(address: str) -> list[Detail]:
    """Return the steps that create a management token without another one."""
    bootstrap = nomad_command("acl bootstrap", address=address)
    # zsh does not run the trap for EXIT after Ctrl-C.
    reset = (f"file={_RESET_FILE}", """trap 'rm -f "$file"' EXIT INT""", 'echo "${INDEX:?}" > "$file"', bootstrap)
    return [
        "Without a token from a backup, reset the ACL bootstrap. This command fails, and prints a reset index:",
        Code(bootstrap),
        f"On {RESET_SERVER}, set `INDEX` to it, and `DATA_DIR` to the data directory. "
        "Then this prints a new token. It removes the reset file, also after an error or Ctrl-C: "
        "after a later restore, that file would let anybody create a token.",
        Code("(\n  " + " &&\n  ".join(reset) + "\n)"),
    ]


def reset_file_state(client: Client) -> Literal["not found", "stale", "valid"]:
    """Return whether the leader has a reset file. A valid one allows a bootstrap now, a stale one after a restore.

    Nomad checks the file first, and then rejects a secret that is not a UUID, so this request writes nothing.
    """
    _, servers = region_servers(client)
    if release(oldest_release(servers)) < (1, 4):  # Old releases ignore the secret.
        return "not found"
    try:
        client.put("/v1/acl/bootstrap", {"BootstrapSecret": "not-a-uuid"})
    except ServerError as error:
        if "Invalid bootstrap reset index" in error.body:
            return "stale"
        if "bootstrap already done" in error.body or "ACL support disabled" in error.body:
            return "not found"
        if "invalid acl token" not in error.body:
            error.message = f"It is unknown whether a reset file allows an ACL bootstrap. {error.message}"
            raise
    return "valid"
