"""The way back to a management token follows from the restored state, and a token must outlast the restore."""

from datetime import timedelta

import pytest

import snapkit
from snapkit._internal.model.acl import Token
from snapkit._internal.model.json_values import from_api
from snapkit.restore.options import Options
from snapkit.restore.planning.token_checks import token_findings
from tests.restore.preflight_inputs import NOW, inputs_of
from tests.support import samples

TOKEN = {"Type": "management", "AccessorID": "a", "SecretID": "secret"}
BOOTSTRAPPED = {"indexes": [{"Key": "acl_token_bootstrap", "Value": 7}]}


def with_login(bind_type):
    rule = {"ID": "r", "AuthMethod": "my sso", "BindType": bind_type}
    return BOOTSTRAPPED | {"acl_auth_methods": [{"Name": "my sso", "Type": "OIDC"}], "acl_binding_rules": [rule]}


def findings(tables, token=TOKEN):
    with snapkit.open(samples.archive(tables)) as backup:
        return list(token_findings(inputs_of(token=from_api(token, Token), backup=backup)))


@pytest.mark.parametrize(
    ("tables", "way"),
    [
        (with_login("management"), "`nomad login '-method=my sso'`"),
        (with_login("role"), "runbook lost-token"),
        ({}, "`nomad acl bootstrap`"),
    ],
    ids=["a login", "a weak login", "no ACLs"],
)
def test_the_way_to_a_token_depends_on_the_backup(tables, way):
    (lost,) = findings(tables)
    assert way in lost.advice


@pytest.mark.runs("always")
@pytest.mark.parametrize(("seconds", "severities"), [(13, ["error"]), (300, ["warning"]), (3600, [])])
def test_a_token_that_expires_soon_is_named(seconds, severities):
    token = TOKEN | {"ExpirationTime": (NOW + timedelta(seconds=seconds)).isoformat()}
    found = findings({"acl_tokens": [TOKEN]}, token)
    assert [each.severity for each in found if each.check == "preflight.token"] == severities


def test_a_response_without_the_secret_does_not_stop_the_restore():
    (finding,) = findings({"acl_tokens": [TOKEN]}, TOKEN | {"SecretID": None})
    assert (finding.check, finding.severity) == ("preflight.untold", "warning")


EXPIRED = {"ExpirationTime": (NOW - timedelta(days=1)).isoformat()}
SUCCESSOR = {"Type": "management", "AccessorID": "b", "SecretID": "next"}


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("tokens", "token_after", "check"),
    [
        ([TOKEN | EXPIRED], None, "preflight.token-lost"),
        ([TOKEN | {"Type": "client"}], None, "preflight.token-lost"),
        ([SUCCESSOR], None, "preflight.token-lost"),
        ([SUCCESSOR], "wrong", "preflight.token-lost"),
        ([SUCCESSOR | {"ExpirationTime": (NOW + timedelta(seconds=5)).isoformat()}], "next", "preflight.token"),
    ],
    ids=["expired", "weaker", "missing", "wrong successor", "expiring successor"],
)
def test_a_restore_that_would_lock_the_operator_out_is_an_error(tokens, token_after, check):
    with snapkit.open(samples.archive({"acl_tokens": tokens})) as backup:
        inputs = inputs_of(token=from_api(TOKEN, Token), backup=backup)
        inputs.options = Options(token_after=token_after)
        assert [each.check for each in token_findings(inputs) if each.severity == "error"] == [check]
