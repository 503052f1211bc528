"""Finds installed fonts for the characters that DejaVu Sans lacks, such as Chinese ones."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from snapkit.investigate.charts.labels import FAMILY

if TYPE_CHECKING:
    from matplotlib.figure import Figure

#: matplotlib 3.11 draws boxes with this font. Unless a text names it, matplotlib warns about each character.
LAST_RESORT = "Last Resort High-Efficiency"
NORMAL, BOLD = 400, 700  # font weights


class Fallbacks(NamedTuple):
    families: tuple[str, ...]
    missing: frozenset[str]  # the characters that no font has


def add_fallbacks(figure: Figure) -> frozenset[str]:
    """Give each text of a figure the fonts that it needs, and return the characters that no font has."""
    from matplotlib.font_manager import findfont, get_font
    from matplotlib.text import Text

    lacking: dict[Text, set[str]] = {}
    for text in figure.findobj(Text):
        if text.get_text().isascii():
            continue
        font = get_font(findfont(text.get_fontproperties()))
        characters = set(text.get_text()) - {"\n"}
        if absent := {character for character in characters if not font.get_char_index(ord(character))}:
            lacking[text] = absent
    if not lacking:
        return frozenset()
    fallbacks = _find_fallback_fonts(frozenset().union(*lacking.values()))
    for text in lacking:
        text.set_fontfamily(list(dict.fromkeys([*text.get_fontfamily(), *fallbacks.families])))
    return fallbacks.missing


@lru_cache(maxsize=32)
def _find_fallback_fonts(characters: frozenset[str]) -> Fallbacks:
    """Search the system's fonts. matplotlib's own list lacks those that were installed after its first use."""
    from matplotlib.font_manager import findSystemFonts, fontManager
    from matplotlib.ft2font import FT2Font

    families = []
    missing = set(characters)
    for path in sorted(findSystemFonts(), key=_font_sort_key):
        with suppress(OSError, RuntimeError, ValueError):  # a damaged font, or one with only bitmaps
            font = FT2Font(path)
            found = {character for character in missing if font.get_char_index(ord(character))}
            has_only_boxes = "LastResort" in font.family_name.replace(" ", "")
            if found and font.family_name != FAMILY and not has_only_boxes:
                _register(path, font.family_name)
                families.append(font.family_name)
                missing -= found
        if not missing:
            break
    if missing:
        boxes = next((entry for entry in fontManager.ttflist if entry.name == LAST_RESORT), None)
        if boxes is not None:
            _register(boxes.fname, LAST_RESORT)
            families.append(LAST_RESORT)
    return Fallbacks(tuple(families), frozenset(missing))


def _font_sort_key(path: str) -> tuple[bool, bool, str]:
    """Sort regular fonts without serifs first."""
    name = path.lower()
    is_styled = any(style in name for style in ("bold", "black", "light", "thin", "medium", "italic", "oblique"))
    return is_styled, "serif" in name, name


def _register(path: str, family: str) -> None:
    """Offer a font in both weights of a chart. matplotlib logs a warning for a weight that a family lacks."""
    from matplotlib.font_manager import fontManager, get_font, ttfFontProperty

    entry = ttfFontProperty(get_font(path))
    known = {each.weight for each in fontManager.ttflist if each.name == family}
    for weight in {NORMAL, BOLD} - known:
        fontManager.ttflist.append(replace(entry, weight=weight))
