"""What the steps of unwrapping share: the names of wrappers, the limit on their size, and what else they hold."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TypeAlias

from snapkit.archive.io import age_encryption
from snapkit.archive.io.spool import Spool
from snapkit.archive.model import (
    Limits,
    check_ratio,
)

#: The name of a wrapper, such as "leading HTTP headers", and its content. None if the wrapper is absent.
Unwrapped: TypeAlias = tuple[str, Spool] | None


class Packing(StrEnum):
    """The wrappers in which a script packs one backup on purpose. Any other wrapper points to a fault."""

    GZIP = "gzip"
    XZ = "xz"
    BZIP2 = "bzip2"
    ZSTD = "zstd"
    BASE64 = "base64"
    ZIP = "a zip file"
    TAR = "a tar archive that is not gzipped"
    GZIPPED_TAR = "a repacked tar archive"


class SeveralSaves(str):
    """The name of a wrapper that has further saves, which are not read."""


@dataclass(slots=True)
class OtherData:
    """What the wrappers of a file have apart from the snapshot."""

    never_prune: bool = False  # whether deleting the file would lose more than this snapshot
    doubtful_members: list[str] = field(default_factory=list)  # the paths of those that can have a state


class Budget:
    """Tracks the decompressed size of all layers and members of a file. The outer file's size sets the limit."""

    def __init__(self, outer_size: int, limits: Limits, identity: age_encryption.Identity | None = None) -> None:
        self.limits = limits
        self.identity = identity  # shows which of a bundle's encrypted members are snapshots
        self._outer_size = outer_size
        self._spent = 0
        self.other_data = OtherData()

    def counted(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Yield decompressed chunks, and raise LimitError as soon as they exceed the budget."""
        for chunk in chunks:
            self._spent += len(chunk)
            check_ratio(self._spent, self._outer_size, self.limits)
            yield chunk
