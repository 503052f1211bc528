"""Checks whether the servers will have the root keys that a backup and the live nodes need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from snapkit._internal.display.text import counted, listed
from snapkit._internal.model.decoding import read_intact
from snapkit._internal.model.nodes import Node
from snapkit._internal.procedures import BRING_KEYS
from snapkit._internal.remedies import remedy
from snapkit.findings import Finding
from snapkit.restore.messages import CHECKS, node_label
from snapkit.restore.planning.job_effect_prediction import rebuilt_clients
from snapkit.restore.planning.preflight_inputs import PreflightInputs
from snapkit.snapshot import Snapshot
from snapkit.snapshot.key_uses import key_uses

MAX_LISTED = 20  # names in one sentence


def key_findings(inputs: PreflightInputs, backup: Snapshot) -> Iterator[Finding]:
    """Yield the root keys that are needed, and that the backup lacks. See `Snapshot.keyring()` for the columns."""
    keyring = backup.keyring(inputs.options.keystore)
    uses = key_uses(backup)
    for key_id, row in keyring[keyring["Orphaned"] != "unused"].iterrows():
        if row["Material"] != "here" or "state" not in str(row["Places"]).split(", "):
            yield _root_key_finding(inputs, str(key_id), row, uses.get(str(key_id), {}))
    if inputs.live is not None:
        yield from identity_findings(inputs.live, backup)


def identity_findings(live: Snapshot, backup: Snapshot) -> Iterator[Finding]:
    """Name the nodes whose identities a restore or a rollback will renew."""
    if nodes := nodes_without_key(nodes_by_signing_key(live), backup):
        rebuilt = rebuilt_clients(live, backup)
        names = listed([node_label(name, "new", rebuilt) for name in sorted(nodes.values())], MAX_LISTED)
        message = f"The upload deletes the root key that has signed the node identity of {names}."
        yield CHECKS["preflight.node-identity"].finding("the clients", message)


def nodes_by_signing_key(live: Snapshot) -> dict[str, dict[str, str]]:
    """Return the names of the nodes that are not down: by the root key that has signed their identity, and by ID."""
    by_key: dict[str, dict[str, str]] = {}
    for node in read_intact(live, "nodes", Node):
        if node.IdentitySigningKeyID and not node.is_terminal:
            by_key.setdefault(node.IdentitySigningKeyID, {})[node.ID] = node.Name
    return by_key


def nodes_without_key(by_key: Mapping[str, Mapping[str, str]], backup: Snapshot) -> dict[str, str]:
    """Return those of `nodes_by_signing_key()` whose key a backup lacks: their names by ID."""
    names: dict[str, str] = {}
    for key_id, nodes in by_key.items():
        if not _lists_key(backup, key_id):
            names.update(nodes)
    return names


def _root_key_finding(inputs: PreflightInputs, key_id: str, row: Any, counts: Mapping[str, int]) -> Finding:
    uses = " and ".join(counted(count, noun) for noun, count in counts.items()) or "New variables"
    need = f"{uses} {'needs' if sum(counts.values()) == 1 else 'need'} this key"
    is_listed = inputs.live is not None and _lists_key(inputs.live, key_id)
    works = inputs.decrypts_with(key_id) if is_listed else None

    def finding(check: str, fact: str, advice: str = "") -> Finding:
        return CHECKS[f"preflight.{check}"].finding(f"root key {key_id}", f"{need}, and {fact}.", advice)

    if row["Material"] == "external":
        fact = f"{row['Providers']} has to unwrap it"
        if works:
            return replace(finding("key-external", f"{fact}. The live servers decrypt a variable with it"), advice="")
        return finding("key-external", fact)
    if works:
        return finding("key-on-disk", "the backup lacks it. The live servers decrypt a variable with it")
    if is_listed and works is None:
        return finding("key-on-disk", "the backup lacks it. The live servers list it, but may lack its file")
    if row["Material"] == "here":
        return finding("key-in-keystore", "the live servers do not use it")
    if is_listed:  # The cluster has this fault already, so it does not block the restore.
        return replace(finding("key-missing", "the live servers can't decrypt a variable with it"), severity="warning")
    fact = "its only copy is damaged" if row["Material"] == "damaged" else "no copy of it was found"
    advice = f"{BRING_KEYS.reference} Then {remedy('new_plan_with_keystore')} a copy of the keystore"
    return finding("key-missing", fact, advice)


def _lists_key(snapshot: Snapshot, key_id: str) -> bool:
    return any((key_id,) in snapshot.records(table) for table in ("root_key_meta", "root_keys"))
