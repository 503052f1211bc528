"""A small state with its meta.json, and a reader that collects the state of an archive."""

from __future__ import annotations

from typing import Any

from snapkit import archive as container
from snapkit.archive import Archive
from tests.support import forge

STATE = forge.state(forge.record(2, {"Key": "jobs", "Value": 7}), forge.record(0, {"ID": "n1", "Name": "client1"}))
META = forge.meta_json(len(STATE))


class StateSink:
    """A sink that collects state.bin."""

    def __init__(self) -> None:
        self.data = b""

    def write(self, chunk: bytes | memoryview) -> None:
        self.data += chunk


def read(source: Any, **kwargs: Any) -> tuple[Archive, bytes]:
    sink = StateSink()
    return container.read(source, sink, **kwargs), sink.data
