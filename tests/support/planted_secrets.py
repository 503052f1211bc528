"""Builds records with a secret in each secret field, and searches text for that secret."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from typing import Any

from snapkit._internal.schema.types import TYPES, Type, fields
from tests.support import forge


def with_secrets(value: Any, kind: Type, secret: str, inside: bool = False) -> Any:
    """Replace each text at or below a secret field with a secret."""
    if isinstance(value, dict):
        known = fields(kind.struct)
        return {
            name: with_secrets(item, known[name].type, secret, inside or known[name].secret)
            if name in known
            else with_secrets(item, kind.element or Type("any"), secret, inside)
            for name, item in value.items()
        }
    if isinstance(value, list):
        return [with_secrets(item, kind.element or Type("any"), secret, inside) for item in value]
    if inside and isinstance(value, str | bytes):
        return secret if isinstance(value, str) else secret.encode()
    return value


def records(secret: str) -> dict[str, list[Any]]:
    made = {}
    for kind in TYPES:
        value = {name: forge.example(known.type) for name, known in fields(kind.struct).items()}
        made[kind.table] = [with_secrets(value, Type("struct", struct=kind.struct), secret)]
    return made


def forms(secret: str) -> Iterator[str]:
    yield secret
    yield secret.encode().hex()
    for ahead in range(3):
        encoded = base64.b64encode(bytes(ahead) + secret.encode()).decode()
        yield encoded[-(-8 * ahead // 6) : 8 * (ahead + len(secret)) // 6]


def shows(text: str, *secrets: str) -> bool:
    return any(form in text for secret in secrets for form in forms(secret))
