"""Looks up the secrets of the ACL tokens in the recorded clusters."""

from __future__ import annotations

import json
from functools import cache

import snapkit
from tests.conftest import ORACLES
from tests.support.damage import valid_archive


@cache
def secrets(cluster: str = "v2.0.5") -> dict[str, str]:
    """Return the secret ID of each recorded token by its accessor ID."""
    tokens = list(json.loads((ORACLES / cluster / "tokens.json").read_text()).values())
    tokens.append(json.loads((ORACLES / cluster / "bootstrap.json").read_text()))
    return {token["AccessorID"]: token["SecretID"] for token in tokens}


@cache
def token_of(base: str) -> str:
    """Return the secret of a management token in a valid archive."""
    with snapkit.open(valid_archive(base)) as snap:
        tokens = snap.table("acl_tokens", reveal=True)
        return str(tokens[tokens["Type"] == "management"]["SecretID"].iloc[0])
