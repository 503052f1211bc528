"""Exports a case beside its file, so that the page with the case's name is the current one, and nothing is lost.

A page names the hash of the newest entry, which shows whose export it is. It ends with a checksum of itself, which
shows that nobody has edited it. Neither needs a memory of earlier exports.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.files import atomic, open_regular
from snapkit._internal.hash_chain import digest
from snapkit.errors import SnapshotError
from snapkit.investigate.case import Case

_NEWEST = re.compile(rb"The newest is <code>([0-9a-f]{64})</code>")  # in case.html
_NO_ENTRIES = b"<p>The case has no entries yet.</p>"  # Up to 0.18.0, the button exported an empty case too.
_CHECKSUM = "<!-- SHA-256 of this page without this line: {} -->\n"


class Export(NamedTuple):
    """The page that was written."""

    page: Path
    remark: str  # what else the user has to know about it, or ""


def export_case(case: Case) -> Export:
    """Write the page of a case. Of all files, it replaces only an unedited export of this case.

    Raises:
        SnapshotError: The case has no entries, or the page can't be written.
    """
    hashes = case._chain.hashes
    if not hashes:
        raise SnapshotError("The case has no entries, so nothing was exported.", str(case.path), "Add one first.")
    stem = case.path.with_suffix("")
    remarks = []
    for page in _numbered_pages(stem):
        earlier = _own_export(page, case, hashes)
        if earlier is not None or not os.path.lexists(page):
            break
        remarks = [f"{stem.name}.html is no export of this case, so it was left as it is."]
    if earlier is not None and not _is_unedited(earlier):
        copy = next(path for path in _numbered_pages(Path(f"{stem}-earlier")) if not os.path.lexists(path))
        with atomic(copy) as file:
            file.write(earlier)
        remarks.append(f"The previous page may have been edited, so it is kept as {copy.name}.")
    content = case._exported_page(page, overwrite=earlier is not None)
    with atomic(page, overwrite=earlier is not None) as file:
        file.write(content + _checksum_line(content))
    return Export(page, " ".join(remarks))


def _numbered_pages(stem: Path) -> Iterator[Path]:
    yield Path(f"{stem}.html")
    yield from (Path(f"{stem}-{number}.html") for number in count(2))


def _own_export(page: Path, case: Case, hashes: list[str]) -> bytes | None:
    """Return the content of a file if it is an export of this case, at any earlier entry."""
    with suppress(OSError, SnapshotError), open_regular(page) as file:
        content = file.read()
        is_empty = _NO_ENTRIES in content and f"<h1>Case file {case.path.name}</h1>".encode() in content
        if is_empty or any(newest.decode() in hashes for newest in _NEWEST.findall(content)):
            return content
    return None


def _is_unedited(content: bytes) -> bool:
    page = content[: -len(_checksum_line(b""))]
    return content == page + _checksum_line(page)


def _checksum_line(page: bytes) -> bytes:
    return _CHECKSUM.format(digest(page)).encode()
