"""Checks that the operator has a management token before and after a restore, and says how to get one."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

from snapkit._internal.display.text import counted
from snapkit._internal.model.acl import AuthMethod, BindingRule, Token
from snapkit._internal.model.decoding import read_intact
from snapkit._internal.remedies import remedy
from snapkit._internal.time_units import SECOND
from snapkit.findings import Finding, Severity
from snapkit.restore.messages import CHECKS, nomad_command
from snapkit.restore.options import TIMEOUT
from snapkit.restore.planning.preflight_inputs import PreflightInputs
from snapkit.snapshot import Snapshot

EXPIRES_SOON = timedelta(minutes=15)


def token_findings(inputs: PreflightInputs) -> Iterator[Finding]:
    token = inputs.token
    if token.Type and not token.is_management:
        name = token.Name or token.AccessorID
        message = f"{name!r} is a {token.Type} token, and a restore needs a management token."
        yield CHECKS["preflight.token"].finding("the token", message)
    elif token.AccessorID and not token.SecretID:
        message = "The server did not return the token's secret, so it is unknown whether the backup has this token."
        yield CHECKS["preflight.untold"].finding("the token", message)
    elif token != Token() and inputs.backup is not None:
        yield from _check_token_expiry("Your token", token, inputs.now)
        yield from _token_after(inputs, inputs.backup)


def _check_token_expiry(subject: str, token: Token, now: datetime, advice: str = "") -> Iterator[Finding]:
    left = timedelta(seconds=token.expires_at / SECOND - now.timestamp())
    if not timedelta(0) < left < EXPIRES_SOON:
        return
    severity: Severity = "error" if left.total_seconds() < TIMEOUT else "warning"
    message = f"{subject} expires in {counted(int(left.total_seconds()), 'second')}, so the restore could stop halfway."
    yield CHECKS["preflight.token"].finding("the token", message, advice, severity)


def _token_after(inputs: PreflightInputs, backup: Snapshot) -> Iterator[Finding]:
    """Yield the findings on which token works after the restore."""
    token_after = (inputs.options.token_after or "").strip()
    valid = _management_tokens(backup, inputs.now)
    successor = valid.get(token_after)
    accessor = inputs.token.AccessorID
    is_in_state = inputs.live is None or (accessor,) in inputs.live.records("acl_tokens")
    stays = CHECKS["preflight.token-stays"]
    lost = CHECKS["preflight.token-lost"]
    # Nomad finds a token by its secret. `nomad acl bootstrap FILE` gives an old secret a new accessor.
    if inputs.token.SecretID in valid:
        yield stays.finding("the token", "Your token is a management token in the backup, too.")
    elif not valid and accessor and is_in_state:
        yield lost.finding("the token", "The backup has no valid management token.", _without_token(inputs, backup))
    elif token_after and successor is None:
        yield lost.finding("the token", "The token to use after the restore is not a management token in the backup.")
    elif successor is not None:
        subject = f"Token {successor.AccessorID} from the backup"
        yield stays.finding("the token", f"Your token is not in the backup. {subject} will be used.")
        yield from _check_token_expiry(subject, successor, inputs.now, lost.advice)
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
    return inputs.is_secondary and inputs.token.Global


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
    if _management_tokens(restored, now):
        return f"{use} a management token from the restored state"
    if ("acl_token_bootstrap",) in restored.records("indexes"):
        return "get a management token with the runbook lost-token"
    return f"run `nomad acl bootstrap`, {use} the new secret"


def _management_tokens(snapshot: Snapshot, now: datetime) -> dict[str, Token]:
    """Return those that have not expired, by their secrets."""
    moment = int(now.timestamp() * SECOND)
    valid = [token for token in read_intact(snapshot, "acl_tokens", Token) if not token.is_expired(moment)]
    return {token.SecretID: token for token in valid if token.is_management and token.SecretID}


def expired_tokens(snapshot: Snapshot, now: datetime) -> set[str]:
    """Return the accessor IDs of the tokens that Nomad deletes by itself after a restore."""
    moment = int(now.timestamp() * SECOND)
    return {token.AccessorID for token in read_intact(snapshot, "acl_tokens", Token) if token.is_expired(moment)}


def _login_command(snapshot: Snapshot) -> str:
    """Return the command of a login that can give a management token, or "". People use OIDC rather than JWT."""
    rules = read_intact(snapshot, "acl_binding_rules", BindingRule)
    granting = {rule.AuthMethod for rule in rules if rule.BindType == "management"}
    command = ""
    for method in read_intact(snapshot, "acl_auth_methods", AuthMethod):
        if method.Name not in granting:
            continue
        if method.Type == "OIDC":
            return nomad_command("login", method=method.Name)
        command = nomad_command("login", method=method.Name, login_token="YOUR_JWT")
    return command
