"""Checks that the operator has a management token before and after a restore, and says how to get one."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

import pandas as pd

from snapkit._internal.display.text import counted
from snapkit._internal.remedies import remedy
from snapkit.findings import Finding, Severity
from snapkit.restore.messages import CHECKS, nomad_command
from snapkit.restore.options import TIMEOUT
from snapkit.restore.planning.preflight_inputs import PreflightInputs
from snapkit.snapshot import Snapshot

EXPIRES_SOON = timedelta(minutes=15)


def token_findings(inputs: PreflightInputs) -> Iterator[Finding]:
    token = inputs.token
    if token and token.get("Type") != "management":
        name = token.get("Name") or token.get("AccessorID")
        message = f"{name!r} is a {token.get('Type')} token, and a restore needs a management token."
        yield CHECKS["preflight.token"].finding("the token", message)
    elif token and inputs.backup is not None:
        expiry = pd.to_datetime(str(token.get("ExpirationTime")), errors="coerce", utc=True)
        yield from _expiry("Your token", expiry, inputs.now)
        yield from _token_after(inputs, inputs.backup)


def _expiry(subject: str, expiry: object, now: datetime, advice: str = "") -> Iterator[Finding]:
    if not isinstance(expiry, pd.Timestamp) or not now < expiry < now + EXPIRES_SOON:  # NaT: it never expires
        return
    left = expiry - now
    severity: Severity = "error" if left.total_seconds() < TIMEOUT else "warning"
    message = f"{subject} expires in {counted(int(left.total_seconds()), 'second')}, so the restore could stop halfway."
    yield CHECKS["preflight.token"].finding("the token", message, advice, severity)


def _token_after(inputs: PreflightInputs, backup: Snapshot) -> Iterator[Finding]:
    """Yield the findings on which token works after the restore."""
    token_after = (inputs.options.token_after or "").strip()
    valid = _management_tokens(backup, inputs.now)
    successors = valid[valid["SecretID"] == token_after]
    accessor = str(inputs.token.get("AccessorID") or "")
    is_in_state = inputs.live is None or (accessor,) in inputs.live.records("acl_tokens")
    stays = CHECKS["preflight.token-stays"]
    lost = CHECKS["preflight.token-lost"]
    # Nomad finds a token by its secret. `nomad acl bootstrap FILE` gives an old secret a new accessor.
    if (valid["SecretID"] == inputs.token.get("SecretID")).any():
        yield stays.finding("the token", "Your token is a management token in the backup, too.")
    elif valid.empty and accessor and is_in_state:
        yield lost.finding("the token", "The backup has no valid management token.", _without_token(inputs, backup))
    elif token_after and successors.empty:
        yield lost.finding("the token", "The token to use after the restore is not a management token in the backup.")
    elif token_after:
        subject = f"Token {successors.index[0]} from the backup"
        yield stays.finding("the token", f"Your token is not in the backup. {subject} will be used.")
        yield from _expiry(subject, successors["ExpirationTime"].iloc[0], inputs.now, lost.advice)
    elif not accessor or not is_in_state:  # such as the token of a cluster without ACLs
        yield stays.finding("the token", "Your token is not part of the state, so the restore does not change it.")
    else:
        message = "The backup does not have this token."
        if (accessor,) in backup.records("acl_tokens"):
            message = "In the backup, this token has a different secret or different permissions, or it has expired."
        advice = lost.advice
        if _login_command(backup) or _is_replicated(inputs):
            advice += f". Without one: {_without_token(inputs, backup)}"
        yield lost.finding(f"token {accessor}", message, advice)


def _is_replicated(inputs: PreflightInputs) -> bool:
    return inputs.is_secondary and bool(inputs.token.get("Global"))


def _without_token(inputs: PreflightInputs, backup: Snapshot) -> str:
    accept = remedy("accept_lost_token")
    if _is_replicated(inputs):
        return f"{accept}. Your token is global, so it returns as soon as replication works."
    return f"{accept}. After the restore, {way_to_access(backup, inputs.now)}, and {remedy('check_again')}."


def way_to_access(restored: Snapshot, now: datetime) -> str:
    """Return how to get a management token of a restored state, as a part of a sentence."""
    use = remedy("use_token")
    if login := _login_command(restored):
        return f"log in again with `{login}`, {use} the new secret"
    if not _management_tokens(restored, now).empty:
        return f"{use} a management token from the restored state"
    if ("acl_token_bootstrap",) in restored.records("indexes"):
        return "get a management token with the runbook lost-token"
    return f"run `nomad acl bootstrap`, {use} the new secret"


def _management_tokens(snapshot: Snapshot, now: datetime) -> pd.DataFrame:
    tokens = snapshot.table("acl_tokens", ["SecretID", "Type", "ExpirationTime"], reveal=True)
    return tokens[(tokens["Type"] == "management") & ~(tokens["ExpirationTime"] <= now)]


def _login_command(snapshot: Snapshot) -> str:
    """Return the command of a login that can give a management token, or "". People use OIDC rather than JWT."""
    rules = snapshot.table("acl_binding_rules", ["AuthMethod", "BindType"])
    granting = set(rules["AuthMethod"][rules["BindType"] == "management"])
    command = ""
    for name, kind in snapshot.table("acl_auth_methods", ["Type"])["Type"].items():
        if name not in granting:
            continue
        if kind == "OIDC":
            return nomad_command("login", method=str(name))
        command = nomad_command("login", method=str(name), login_token="YOUR_JWT")
    return command
