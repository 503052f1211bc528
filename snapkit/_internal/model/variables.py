"""Variables, and the root keys that encrypt them."""

from __future__ import annotations

import msgspec


class Variable(msgspec.Struct, gc=False):
    CreateTime: int = 0
    KeyID: str = ""


class RootKey(msgspec.Struct, gc=False):
    KeyID: str = ""
    State: str = ""
    WrappedKeys: list[msgspec.Raw] | None = None
