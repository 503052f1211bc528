"""What the API reports of the servers and of an agent. Snapshots have no such records."""

from __future__ import annotations

import msgspec


class Member(msgspec.Struct, gc=False):
    """A server in the gossip pool."""

    Name: str = ""
    Status: str = ""
    Tags: dict[str, str] | None = None


class ServerMembers(msgspec.Struct, gc=False):
    ServerRegion: str = ""
    Members: list[Member] | None = None


class ServerConfig(msgspec.Struct, gc=False):
    AuthoritativeRegion: str = ""


class AgentConfig(msgspec.Struct, gc=False):
    Server: ServerConfig = msgspec.field(default_factory=ServerConfig)


class AgentSelf(msgspec.Struct, gc=False):
    config: AgentConfig = msgspec.field(default_factory=AgentConfig)
    member: Member = msgspec.field(default_factory=Member)
