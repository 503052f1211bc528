"""Walks the directories of a URL, and expands its patterns, with the rules of `globbing.py`.

The walk of fsspec takes a directory that it can't list for an empty one. Here, that is an error.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from snapkit.archive.io.globbing import is_skipped

Info = Mapping[str, Any]  # what fsspec knows of a file or a directory


def matching_objects(system: Any, pattern: str) -> list[Info]:
    """Return the files and directories that match a pattern."""
    folder, slash, _ = re.split(r"[*?\[]", pattern)[0].rpartition("/")
    parts = pattern.removeprefix(folder + slash).split("/")
    if "**" in parts and system.async_impl:  # Object storage lists a whole tree at once, and raises its errors.
        return visible(system.glob(pattern, detail=True).values(), folder, parts)
    # glob() needs permission only for the names that begin like the pattern. But it may be empty after an error.
    first = [] if parts[0] == "**" else list(system.glob(folder + slash + parts[0], detail=True).values())
    matches = _walk(system, first or list_directory(system, folder), parts)
    return list({info["name"]: info for info in matches}.values())


def objects_below(system: Any, folder: str) -> Iterable[Info]:
    """Return what a directory and all directories below it have."""
    if system.async_impl:
        return list(system.find(folder, detail=True).values())
    return _walk(system, list_directory(system, folder), ["**"])


def objects_on_demand(system: Any, folder: str, first_page: int) -> Iterator[Info]:
    """Yield the same, but list only as far as the caller reads. fsspec can do that only for whole directories."""
    if "s3" not in system.protocol:
        yield from _walk(system, list_directory(system, folder), ["**"])
        return
    bucket, key, _ = system.split_path(folder)
    request = {"Bucket": bucket, "Prefix": f"{key}/", "MaxKeys": first_page, **system.req_kw}
    while True:
        page = system.call_s3("list_objects_v2", **request)
        for each in page.get("Contents", ()):
            yield {**each, "name": f"{bucket}/{each['Key']}", "size": each["Size"], "type": "file"}
        if not page.get("IsTruncated"):
            return
        request |= {"ContinuationToken": page["NextContinuationToken"], "MaxKeys": 1000}


def visible(infos: Iterable[Info], folder: str, parts: Sequence[str] = ("*",)) -> list[Info]:
    """Drop what is hidden below a directory, unless one of the parts of a pattern names it."""
    kept = []
    for info in infos:
        hidden = filter(is_skipped, info["name"].removeprefix(folder).split("/"))
        if all(any(_matches(name, part) for part in parts) for name in hidden):
            kept.append(info)
    return kept


def _walk(system: Any, entries: Sequence[Info], parts: Sequence[str]) -> Iterator[Info]:
    """Yield what the parts of a pattern match, beginning with the entries of one directory."""
    part, rest = parts[0], parts[1:]
    if part == "**":
        yield from _walk(system, entries, rest or ["*"])
        rest = parts
    for info in entries:
        path = info["name"].rstrip("/")
        if not _matches(path.rpartition("/")[2], part):
            continue
        if not rest:
            yield info
        elif info["type"] == "directory":
            yield from _walk(system, list_directory(system, path), rest)


def _matches(name: str, part: str) -> bool:
    return fnmatchcase(name, part) and not is_skipped(name, part)


def list_directory(system: Any, folder: str) -> list[Info]:
    try:
        listed = system.ls(folder, detail=True)
    except FileNotFoundError:  # In object storage, a directory disappears with its last file.
        return []
    return [info for info in listed if info["name"].rstrip("/") != folder]  # not the marker of the directory itself
