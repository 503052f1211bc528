"""Finds the tokens that lack a recovered role. Nomad links a token to a role's ID, and gives that role a new one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.remedies import remedy
from snapkit.client.client import Client
from snapkit.restore.objects.api_objects import ApiObject
from snapkit.restore.objects.live_objects import find_live
from snapkit.restore.objects.older_states import file_of
from snapkit.restore.objects.recovery_result import Step
from snapkit.snapshot import Snapshot

MAX_LISTED = 10


def note_role_tokens(client: Client, snapshot: Snapshot, steps: Sequence[Step]) -> None:
    """Name them for each role that is created, or that has got a new ID since the snapshot."""
    written = {step.obj.live_key for step in steps if step.action in ("create", "update")}
    for step in steps:
        if step.obj.table != "acl_roles" or step.action == "blocked":
            continue
        if step.live is not None and step.live.get("ID") == step.obj.key[0]:
            continue
        tokens = [key_text(token) for token in _tokens_without(client, snapshot, step) if token not in written]
        if not tokens:
            continue
        problem = "The role gets a new ID, so the tokens that had it do not get its permissions back."
        advice = "Afterwards, recover"
        if step.live is not None:
            problem = "The role has a new ID, so the tokens that had it lack its permissions."
            advice = "Recover"
        source = file_of(snapshot) or "the same state"  # A later backup can have a token without its role.
        names = listed(tokens, MAX_LISTED)
        step._add_task(problem, f"{advice} these tokens from {source} with {remedy('overwrite')}: {names}.")


def _tokens_without(client: Client, snapshot: Snapshot, role: Step) -> Iterator[tuple[str, str]]:
    """Yield the live tokens that have lost a role. A deleted token may have been revoked, so it is left out."""
    for saved in snapshot._text_objects("acl_tokens", {"AccessorID": None, "Roles": None}):
        if not any(link and link.get("ID") == role.obj.key[0] for link in saved.get("Roles") or ()):
            continue
        accessor = str(saved["AccessorID"])
        live = find_live(client, ApiObject("acl_tokens", (accessor,), (accessor,), {}))
        if live is None:
            continue
        if role.live is None or {"Name": role.obj.target[0]} not in live["Roles"]:
            yield "acl_tokens", accessor
