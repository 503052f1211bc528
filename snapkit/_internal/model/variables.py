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
    CreateIndex: int = 0

    @property
    def is_active(self) -> bool:
        """Whether it encrypts new variables, and signs new identities (RootKey.IsActive)."""
        return self.State == "active"

    @property
    def is_prepublished(self) -> bool:
        """Whether Nomad will activate it later (RootKey.IsPrepublished)."""
        return self.State == "prepublished"

    @property
    def is_rekeying(self) -> bool:
        """Whether Nomad is re-encrypting its variables with the active key (RootKey.IsRekeying)."""
        return self.State == "rekeying"
