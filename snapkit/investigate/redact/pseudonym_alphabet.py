"""Replaces long strings with pseudonyms from a small alphabet, so that `looks_replaced()` recognises them.

`Tr0ub4dor-and-3-horses` becomes `Hm5mh7nhh-mhn-5-knnnmg`. The entropy is low: at most 4 bits per character, 3 in hex.
So secret detectors ignore pseudonyms, and 20 characters of other text never match the alphabet by chance.
"""

from __future__ import annotations

import re
import string

ALPHABETS = {"hex": b"abcd2357", "digit": b"2357", "lower": b"ghjkmn", "upper": b"GHJKMN"}
#: For each alphabet, the `bytes.translate()` table that maps random bytes to its letters.
TABLES = {name: bytes(letters[i % len(letters)] for i in range(256)) for name, letters in ALPHABETS.items()}
LONG = 16  # characters; from this length on, the alphabets above are enough for different pseudonyms
REPLACED = frozenset(b"".join(ALPHABETS.values()).decode() + "ABCD")  # ABCD: UUIDs in uppercase
_OTHER_CHARACTERS = "".join(sorted(set(string.ascii_letters + string.digits) - REPLACED))
#: A string with no other letters and digits than those in `REPLACED`, except in escape sequences.
_PSEUDONYM = re.compile(rf"(?>[^{_OTHER_CHARACTERS}\\]++|\\[nrtbfu]?+)*+")
_JWT = re.compile(r"eyJ[\w-]+\.[\w-]+\.(?P<signature>[\w-]+)", re.ASCII)

#: `_NEW[old][random]` is the new byte for a byte of a string. `_NEW[ord("a")]` is `TABLES["lower"]`, so it has a letter
#: for each random byte. `_NEW[ord("-")]` has only `-`.
_NEW = [bytes([old]) * 256 for old in range(256)]
for _kind, _letters in ("digit", string.digits), ("upper", string.ascii_uppercase), ("lower", string.ascii_lowercase):
    for _letter in _letters.encode():
        _NEW[_letter] = TABLES[_kind]
_HEX = re.compile(rb"(?<![A-Za-z0-9])(?=\d*[a-f])[0-9a-f]{16,}(?![A-Za-z0-9])")
_ESCAPED = re.compile(rb'\\[nrtbfu"\\/]')
#: The replacement ranges for UTF-8 characters of two, three and four bytes: the first code point, and the size.
_NON_ASCII = {2: (0x410, 0x40), 3: (0x4E00, 0x5000), 4: (0x20000, 0xA000)}


def looks_replaced(text: str) -> bool:
    """Whether a string looks like the pseudonym of a secret."""
    if jwt := _JWT.fullmatch(text):
        text = jwt["signature"]
    return _PSEUDONYM.fullmatch(text) is not None


def random_bytes_for(text: str) -> int:
    """Return how many random bytes `replace_letters()` needs: one per character, or three if some are not ASCII."""
    return len(text) if text.isascii() else 3 * len(text)


def replace_letters(text: str, random: bytes) -> str:
    """Replace the letters and digits of a string: `Müller-7` becomes `Nлmhmk-2`, which has the same length in UTF-8.

    Hexadecimal digits stay hexadecimal. Escape sequences are preserved, except the digits of `\\u0041`.
    """
    old = text.encode("ascii", "replace")  # with ? for each non-ASCII character
    new = bytearray([_NEW[byte][choice] for byte, choice in zip(old, random, strict=False)])
    # In a non-ASCII string, the letter of an escape sequence is not a hexadecimal digit. In ASCII, `b` and `f` are.
    searched = old if text.isascii() else _ESCAPED.sub(lambda match: match[0].upper(), old)
    for match in _HEX.finditer(searched):
        span = slice(*match.span())
        new[span] = random[span].translate(TABLES["hex"])
    for match in _ESCAPED.finditer(old):
        new[slice(*match.span())] = match[0]
    if text.isascii():
        return new.decode()
    characters = list(new.decode())
    for position, character in enumerate(text):
        if not character.isascii():
            first, count = _NON_ASCII[len(character.encode())]
            # Some of these bytes also choose a letter above. That does no harm: they reveal nothing about the text.
            choice = int.from_bytes(random[3 * position : 3 * position + 3], "big")
            characters[position] = chr(first + choice % count)
    return "".join(characters)
