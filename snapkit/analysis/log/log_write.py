"""One row of a Raft log: an object that an entry wrote, with its author."""

from __future__ import annotations

from typing import NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.raftlog.entries import Entry
from snapkit.analysis.log.authors import Author
from snapkit.analysis.log.written_objects import REJECTED, ObjectWrite


class LogWrite(NamedTuple):
    """An object that an entry wrote."""

    entry: Entry
    author: Author
    type: str  # Nomad's name of the request
    write: ObjectWrite  # the object and the action
    before: bytes | None = None  # the previous version of the object, packed; None if unknown or if there was none
    summary: str = ""  # a sentence without its subject, such as `registered shop/web, version 4`
    is_by_user: bool = False

    def __repr__(self) -> str:
        return plain_line(f"<LogWrite {self.entry.index}: {self.summary or self.type}>")

    @property
    def was_refused(self) -> bool:
        """Whether the servers rejected the request."""
        return self.write.action == REJECTED
