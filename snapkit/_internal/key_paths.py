"""Tells the path of a key file from the key itself, which CI systems and password managers supply in its place."""

from __future__ import annotations

import os
import re

NOT_SHOWN = "[not shown, because it may be a key and not a path]"
MIN_KEY_LENGTH = 32  # of a key in hex, or of a UUID
MIN_CASE_CHANGES = 3  # A key in base64 has about 10.
_KEY_TEXT = re.compile(r"AGE-SECRET-KEY-1|AGE-PLUGIN-|-----BEGIN|PRIVATE KEY|\n", re.IGNORECASE)


def shown_key_path(path: str | os.PathLike[str]) -> str:
    """Return the path of an unusable key file for a message, unless it may be a key in any encoding."""
    given = os.fspath(path)
    text = given.strip().strip("\"'")  # Some files with variables keep their quotes.
    if _KEY_TEXT.search(text):
        return NOT_SHOWN
    has_suffix = re.search(r"\.\w{1,8}$", text) is not None
    is_random = len(re.findall(r"[a-z0-9+][A-Z]", text)) >= MIN_CASE_CHANGES or text.endswith("=")
    is_words = not is_random and (len(text) < MIN_KEY_LENGTH or "/" in text or "\\" in text)
    return given if has_suffix or is_words or os.path.lexists(given) else NOT_SHOWN
