"""Formats a command so that a shell splits it into exactly its words. Names from a snapshot are untrusted."""

from __future__ import annotations

import shlex
from collections.abc import Sequence


def shell_line(words: Sequence[str]) -> str:
    """Return a command as one printable line. It keeps its `--` only if a name after it looks like an option."""
    names = words[words.index("--") + 1 :] if "--" in words else ()
    needs_separator = any(name.startswith("-") for name in names)
    return " ".join(_quoted(word) for word in words if word != "--" or needs_separator)


def _quoted(word: str) -> str:
    """Quote a word. Displays replace a line feed, which would name another job, so `$'…'` spells out its bytes."""
    if word.isprintable():
        return shlex.quote(word)
    parts = []
    for character in word:
        if character.isprintable() and character not in "'\\":
            parts.append(character)
        else:
            parts += [f"\\x{byte:02x}" for byte in character.encode(errors="surrogateescape")]
    return f"$'{''.join(parts)}'"
