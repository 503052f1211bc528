"""Tells the path of a key file from the key itself, which CI systems and password managers supply in its place."""

from __future__ import annotations

import os
import re

from snapkit._internal.parameters import expand_home
from snapkit._internal.urls import shown_url
from snapkit.errors import NOT_SHOWN, shown_place

MIN_KEY_LENGTH = 32  # of a key in hex, or of a UUID
MIN_CASE_CHANGES = 3  # A key in base64 has about 10.


def shown_key_path(path: str | os.PathLike[str]) -> str:
    """Return the path of an unusable key file for a message, unless it may be a key in any encoding."""
    given = os.fspath(path)
    text = given.strip().strip("\"'")  # Some files with variables keep their quotes.
    if "\n" in text:
        return NOT_SHOWN
    if "://" in text:
        return shown_place(shown_url(text))
    has_suffix = re.search(r"\.\w{1,8}$", text) is not None
    is_random = len(re.findall(r"[a-z0-9+][A-Z]", text)) >= MIN_CASE_CHANGES or text.endswith("=")
    has_words = re.search(r"[/\\]|[g-z][-_]", text) is not None  # A UUID has dashes too.
    is_name = not is_random and (has_words or len(text) < MIN_KEY_LENGTH)
    return shown_place(given) if has_suffix or is_name or os.path.lexists(given) else NOT_SHOWN


def identity_file(identity: str | None) -> str:
    """Return the path of an identity for a printed command, or "" if it is no file: it can be the key itself."""
    path = expand_home(identity or "")
    return path if os.path.isfile(path) else ""  # noqa: PTH113 - never raises
