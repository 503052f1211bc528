"""Refers to pages of the manual by their absolute paths, so that a reference resolves from any directory."""

from __future__ import annotations

import re

from snapkit._internal.bundled import shared
from snapkit.errors import SourceError


def manual_page(page: str) -> str:
    """Return where a page such as `reference/restore.md#in-a-script` is, in a checkout or an installed wheel."""
    try:
        return f"{shared('docs')}/{page}"
    except SourceError:  # Packagers strip documentation, and that must not stop a restore.
        return f"docs/{page}"


def with_manual_paths(text: str) -> str:
    """Resolve the relative path of each page. The text must be snapkit's own, not that of a snapshot."""
    return re.sub(r"(?<![\w/])docs/([\w/-]+\.md)", lambda match: manual_page(match[1]), text)
