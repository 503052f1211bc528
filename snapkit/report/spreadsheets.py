"""Writes text for spreadsheets, which run text that begins like a formula.

Line feeds and tabs stay, because the rules of a policy mean something else without them. Other control characters are
replaced as on a terminal, because people also read CSV there.
"""

from __future__ import annotations

import re
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

#: Patterns for RE2 and their replacements: the beginning of a formula, unusual ends of lines, and characters that
#: control a terminal or reorder a line. `[^\P{Cc}\t\n]` is a control character, but none of these two. U+200D stays
#: after an emoji, which it joins to the next one.
_REPLACEMENTS = (
    (r"\A([=+\-@\t\r])", r"'\1"),
    (r"\r\n", "\n"),
    (r"[\r\v\f\x1c-\x1f\x{85}\p{Zl}\p{Zp}]", " "),
    (r"[^\P{Cc}\t\n]|[^\P{Cf}\x{200d}]", "\N{REPLACEMENT CHARACTER}"),
    (r"(\A|[^\x{2190}-\x{2bff}\x{fe0f}\x{1f000}-\x{1faff}])\x{200d}+", "\\1\N{REPLACEMENT CHARACTER}"),
)


def harmless(texts: pa.Array | pa.ChunkedArray) -> Any:
    """Return texts that no spreadsheet runs as a formula."""
    is_printable = pc.all(pc.ascii_is_printable(texts)).as_py()  # true of most columns, and much faster to check
    for pattern, replacement in _REPLACEMENTS[:1] if is_printable else _REPLACEMENTS:
        texts = pc.replace_substring_regex(texts, pattern, replacement)
    return texts


def harmless_text(text: str) -> str:
    """Return a string that no spreadsheet runs as a formula."""
    if re.fullmatch(r"[\w .,:/]*", text):  # most texts; this is faster
        return text
    return str(harmless(pa.array([text]))[0].as_py())


def harmless_table(table: pa.Table) -> pa.Table:
    """Return a table whose texts and column names no spreadsheet runs as formulas."""
    for number, field in enumerate(table.schema):
        if pa.types.is_string(field.type) or pa.types.is_large_string(field.type):
            table = table.set_column(number, field.name, harmless(table.column(number)))
    return table.rename_columns([harmless_text(name) for name in table.column_names])
