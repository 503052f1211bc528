"""Lists and creates the tokens of a live cluster. Each function raises `ClusterError` for a wrong response."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from snapkit._internal.model.acl import Token
from snapkit.client.client import Client
from snapkit.client.typed_reads import get_as, incomplete_response, parse_response

TOKENS_PATH = "/v1/acl/tokens"
OWN_TOKEN_PATH = "/v1/acl/token/self"


def live_tokens(client: Client) -> list[Token]:
    """Return the tokens without their secrets, the oldest first."""
    tokens = get_as(client, TOKENS_PATH, list[Token])
    if not all(token.AccessorID for token in tokens):  # Such a token can be neither deleted nor ignored.
        raise incomplete_response(client, TOKENS_PATH, "the accessor ID of a token")
    return sorted(tokens, key=lambda token: token.CreateIndex)


def own_accessor(client: Client) -> str:
    """Return the accessor ID of the token that a client sends."""
    token = parse_response(client, OWN_TOKEN_PATH, client.self_token(), Token)
    if not token.AccessorID:
        raise incomplete_response(client, OWN_TOKEN_PATH, "the accessor ID of your token")
    return token.AccessorID


def put_token(client: Client, body: Mapping[str, Any]) -> Token:
    """Create a token, and return it with its secret."""
    path = "/v1/acl/token"
    token = parse_response(client, path, client.put(path, body).value, Token)
    if not (token.AccessorID and token.SecretID and token.CreateIndex):
        raise incomplete_response(client, path, "the accessor ID, the secret or the Raft index of the new token")
    return token
