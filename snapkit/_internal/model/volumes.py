"""CSI volumes and host volumes."""

from __future__ import annotations

from typing import Any

import msgspec


class CsiVolume(msgspec.Struct, gc=False):
    PluginID: str = ""
    AccessMode: str = ""
    ReadAllocs: dict[str, Any] | None = None  # the IDs of the allocations that claim it
    WriteAllocs: dict[str, Any] | None = None

    @property
    def has_single_writer(self) -> bool:
        return self.AccessMode in ("single-node-writer", "multi-node-single-writer")


class Capability(msgspec.Struct, frozen=True, gc=False):
    """A way in which a dynamic host volume can be mounted."""

    AccessMode: str = ""
    AttachmentMode: str = ""


class HostVolume(msgspec.Struct, gc=False):
    """A host volume as a node reports it, or the servers' record of a dynamic one."""

    ID: str = ""  # empty for a static volume
    Name: str = ""
    Namespace: str = ""
    NodeID: str = ""
    State: str = ""
    Path: str = ""
    ReadOnly: bool = False
    RequestedCapabilities: list[Capability] | None = None
