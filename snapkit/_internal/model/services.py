"""The records of Nomad's service discovery."""

from __future__ import annotations

import msgspec


class Registration(msgspec.Struct, gc=False):
    """An instance of a service in Nomad's service discovery."""

    AllocID: str = ""
    NodeID: str = ""
    ServiceName: str = ""
    Address: str = ""
    Port: int = 0
    ID: str = ""
    Namespace: str = ""
