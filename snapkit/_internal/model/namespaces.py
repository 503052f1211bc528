"""Namespaces, and what they allow their jobs to use."""

from __future__ import annotations

import msgspec


class NamespaceCapabilities(msgspec.Struct, gc=False):
    EnabledTaskDrivers: list[str] | None = None
    DisabledTaskDrivers: list[str] | None = None
    EnabledNetworkModes: list[str] | None = None
    DisabledNetworkModes: list[str] | None = None


class Namespace(msgspec.Struct, gc=False):
    Capabilities: NamespaceCapabilities | None = None
