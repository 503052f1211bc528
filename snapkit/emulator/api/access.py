"""The endpoints that read namespaces, variables, root keys and ACL objects."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Any

from snapkit._internal.schema.codec import go_duration
from snapkit._internal.time_units import SECOND
from snapkit.emulator.api.core import (
    ONE_TIME_SECONDS,
    Api,
    ApiError,
    Object,
    Request,
    Response,
    authorize,
    route,
    without,
)
from snapkit.emulator.api.lists import Selection, full_list, paginate
from snapkit.emulator.api.table import Row
from snapkit.emulator.go import zero_struct
from snapkit.snapshot.keyring import Keyring
from snapkit.snapshot.wrapped_root_keys import KeyringError

# -- namespaces, variables, root keys


@route("/namespaces")
def namespaces(api: Api, request: Request) -> Response:
    rows = [row for row in api.rows("namespaces") if request.acl.sees_namespace(row["Name"])]
    return full_list(api, request, "namespaces", rows)


@route("/namespace/{name}")
def namespace(api: Api, request: Request) -> Response:
    authorize(request.acl.sees_namespace(request.path["name"]))
    namespace_ = api.get("namespaces", request.path["name"], missing="Namespace not found")
    return Response(namespace_, namespace_["ModifyIndex"])


#: The fields of a variable without its items, each with its default.
_VARIABLE_STUB: Mapping[str, Any] = {
    "Namespace": "", "Path": "", "Lock": None, "CreateIndex": 0, "CreateTime": 0, "ModifyIndex": 0, "ModifyTime": 0,
}  # fmt: skip


@route("/vars")
def variables(api: Api, request: Request) -> Response:
    def is_allowed(row: Row) -> bool:
        return request.acl.allow_variable(row["Namespace"], row["Path"], "list")

    selection = Selection("variables", predicate=is_allowed).in_namespace(request.namespace)
    return paginate(api, request, selection, fields=_VARIABLE_STUB, stub=variable_stub, reversible=False)


def variable_stub(variable_: Object) -> Object:
    """Return a variable without its items."""
    stub = {name: variable_.get(name, default) for name, default in _VARIABLE_STUB.items()}
    if lock := stub["Lock"]:  # Nomad's API writes these durations as strings, such as "10m0s".
        stub["Lock"] = lock | {name: go_duration(lock.get(name) or 0) for name in ("TTL", "LockDelay")}
    return stub


@route("/var/{path:path}")
def variable(api: Api, request: Request) -> Response:
    path = request.path["path"]
    authorize(request.acl.allow_variable(request.namespace, path, "read"))
    variable_ = api.get("variables", request.namespace, path, missing="variable not found")
    return Response(variable_stub(variable_) | {"Items": decrypt(api, variable_)}, variable_["ModifyIndex"])


def decrypt(api: Api, variable_: Object) -> dict[str, str]:
    try:
        keyring = Keyring(api.snapshot.objects, api.keystore)
        data = base64.b64decode(variable_["Data"])
        return keyring.open_variable(variable_["Namespace"], variable_["Path"], variable_["KeyID"], data)
    except KeyringError as error:
        raise ApiError(500, f"failed to decrypt variable: {error}") from error


@route("/operator/keyring/keys")
def keyring_keys(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    keys = [*api.objects("root_keys"), *api.objects("root_key_meta")]
    keys = [key for key in keys if key["KeyID"].startswith(request.query.get("prefix", ""))]
    keys.sort(key=itemgetter("CreateIndex", "KeyID"))
    return Response(list(map(without("WrappedKeys"), keys)), api.index("root_keys", "root_key_meta"))


# -- ACL

#: The token that /v1/acl/token/self returns if the request has none.
ANONYMOUS_TOKEN = zero_struct("ACLToken") | {
    "AccessorID": "anonymous", "Name": "Anonymous Token", "Type": "client", "Policies": ["anonymous"],
    "CreateTime": "0001-01-01T00:00:00Z",
}  # fmt: skip
#: The token that it returns if ACLs are disabled.
DISABLED_TOKEN = ANONYMOUS_TOKEN | {"AccessorID": "acls-disabled", "Name": "ACLs disabled token", "Policies": None}


@route("/acl/tokens")
def acl_tokens(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    return paginate(api, request, Selection("acl_tokens"), stub=without("SecretID", "ExpirationTTL"))


@route("/acl/token/self")
def acl_token_self(api: Api, request: Request) -> Response:
    accessor = request.identity.accessor_id
    if accessor is not None:
        return _acl_token(api, accessor)
    if not api.authority.enabled:
        return Response(DISABLED_TOKEN, 0)
    if request.acl.management:  # of all tokens, only the session's has no accessor in the state
        return Response(_session_token(api), api.index("acl_tokens"))
    return Response(ANONYMOUS_TOKEN, 0)


def _session_token(api: Api) -> Object:
    """Return the session's management token, which is not in the snapshot."""
    session = {"AccessorID": api.session.accessor_id, "SecretID": api.session.token, "Name": api.session.name}
    return zero_struct("ACLToken") | session | {"Type": "management"}


@route("/acl/token/onetime", "PUT", "POST", bodiless=True)
def issue_one_time_token(api: Api, request: Request) -> Response:
    """Return a new one-time token, with which `nomad ui -authenticate` logs in to the web UI."""
    authorize(request.identity.accessor_id is not None or request.secret == api.session.token)
    token = {
        "OneTimeSecretID": api.session.issue(request.secret, ONE_TIME_SECONDS),
        "AccessorID": request.identity.accessor_id or api.session.accessor_id,
        "ExpiresAt": api.time(ONE_TIME_SECONDS * SECOND),
        "CreateIndex": 0,
        "ModifyIndex": 0,
    }
    return Response({"OneTimeToken": token})


@route("/acl/token/onetime/exchange", "PUT", "POST", public=True)
def exchange_one_time_token(api: Api, request: Request) -> Response:
    secret = api.session.exchange(str(request.body.get("OneTimeSecretID") or ""))
    if secret == api.session.token:
        token = _session_token(api)
    else:
        authorize(api.authority.has(secret.lower()))  # the token may have been deleted
        token = _acl_token(api, api.authority.resolve(secret.lower()).accessor_id or "").body
    return Response({"Token": token})


@route("/acl/token/{id}")
def acl_token(api: Api, request: Request) -> Response:
    authorize(request.acl.management or request.path["id"] == request.identity.accessor_id)
    return _acl_token(api, request.path["id"])


def _acl_token(api: Api, accessor: str) -> Response:
    """Return a complete token, with the current names of its roles."""
    token = api.computed("acl_tokens", accessor, missing="ACL token not found")
    if token.get("Roles") is not None:
        token["Policies"] = token["Policies"] or []  # Nomad copies such a token, which turns nil into an empty list
    return Response(token, token["ModifyIndex"])


@route("/acl/policies")
def acl_policies(api: Api, request: Request) -> Response:
    own_policies = request.identity.policies
    policies = [p for p in api.rows("acl_policies") if request.acl.management or p["Name"] in own_policies]
    response = full_list(api, request, "acl_policies", policies, stub=without("Rules", "RulesJSON"))
    return replace(response, index=response.index or 1)  # a blocking query can't wait on index 0


@route("/acl/policy/self")
def acl_policy_self(api: Api, request: Request) -> Response:
    authorize(request.identity.accessor_id is not None or request.acl.management)
    return acl_policies(api, request)


@route("/acl/policy/{name}")
def acl_policy(api: Api, request: Request) -> Response:
    name = request.path["name"]
    authorize(request.acl.management or name == "anonymous" or name in request.identity.policies)
    policy = api.computed("acl_policies", name, missing="ACL policy not found")
    return Response(policy, policy["ModifyIndex"])


@route("/acl/roles")
def acl_roles(api: Api, request: Request) -> Response:
    identity = request.identity
    roles = [r for r in api.rows("acl_roles") if identity.acl.management or r["ID"] in identity.roles]
    return full_list(api, request, "acl_roles", roles)


@route("/acl/role/{ID}")
@route("/acl/role/name/{Name}")
def acl_role(api: Api, request: Request) -> Response:
    identity = request.identity
    role = next(api.objects("acl_roles", **request.path), None)  # the path has the ID or the name
    authorize(identity.acl.management or (role is not None and role["ID"] in identity.roles))
    if role is None:
        raise ApiError(404, "ACL role not found", api.index("acl_roles"))
    return Response(role, role["ModifyIndex"])


@route("/acl/auth-methods", public=True)
def acl_auth_methods(api: Api, request: Request) -> Response:
    return _all_stubs(api, "acl_auth_methods", ("Name", "Type", "Default", "Hash", "CreateIndex", "ModifyIndex"))


def _all_stubs(api: Api, table: str, names: Sequence[str]) -> Response:
    """Return some fields of all objects, sorted by the first of these fields."""
    return Response(sorted(api.objects(table, names), key=lambda item: str(item[names[0]])), api.index(table))


@route("/acl/auth-method/{name}")
def acl_auth_method(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    method = api.get("acl_auth_methods", request.path["name"], missing="ACL auth-method not found")
    return Response(redact_auth_method(method), method["ModifyIndex"])


def redact_auth_method(method: Object) -> Object:
    """Replace the secrets in an auth method, as Nomad does."""
    config = method.get("Config") or {}
    assertion = config.get("OIDCClientAssertion") or {}
    for fields, name in (
        (config, "OIDCClientSecret"),
        (assertion, "ClientSecret"),
        (assertion.get("PrivateKey") or {}, "PemKey"),
    ):
        if fields.get(name):
            fields[name] = "redacted"
    return method


@route("/acl/binding-rules")
def acl_binding_rules(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    return _all_stubs(
        api, "acl_binding_rules", ("ID", "Description", "AuthMethod", "Hash", "CreateIndex", "ModifyIndex")
    )


@route("/acl/binding-rule/{id}")
def acl_binding_rule(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    rule = api.get("acl_binding_rules", request.path["id"], missing="ACL binding rule not found")
    return Response(rule, rule["ModifyIndex"])
