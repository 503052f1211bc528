"""Replaces short strings and numbers without collisions, as in format-preserving encryption."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from math import prod

#: Character classes, each with its first code point and its size: `a` is in (0x61, 26). The characters of a class have
#: the same length in UTF-8.
_CLASSES = (
    *((0x30, 10), (0x41, 26), (0x61, 26), (0x80, 0x20), (0xA0, 0x20), (0xC0, 0x40), (0x100, 0x150), (0x250, 0x120)),
    *((0x370, 0x90), (0x400, 0x130), (0x530, 0x2D0), (0x800, 0x1800), (0x2000, 0x1041), (0x3041, 0x1DBF)),
    *((0x4E00, 0x5200), (0xA000, 0xC00), (0xAC00, 0x2BA4), (0xD7A4, 0x5C), (0xE000, 0x2000), (0x10000, 0x100000)),
)


class Permutations:
    """Replaces strings and numbers. `derive_bytes` is the method of `Pseudonyms`."""

    def __init__(self, derive_bytes: Callable[[str, bytes, int], bytes]) -> None:
        self._derive_bytes = derive_bytes

    def replace_characters(self, text: str, positions: Sequence[int], label: str) -> str:
        """Replace the characters at some positions with others of the same class.

        For example, `ab1` has the characters number 0, 1 and 1 of classes of 26, 26 and 10. So it has the number
        (0 * 26 + 1) * 10 + 1 = 11 among the 26 * 26 * 10 = 6760 strings of this format. If the permutation turns 11
        into 3364 = (12 * 26 + 24) * 10 + 4, the new characters are number 12, 24 and 4, which is `my4`.
        """
        classes = [_character_range(text[position]) for position in positions]
        if text.isdigit() and text.isascii() and text[0] != "0":
            classes[0] = (0x31, 9)  # 1 to 9, so that a number keeps its number of digits
        new = list(text)
        for position in positions:
            new[position] = "\0"  # the rest is the format of the string. Each format has its own permutation
        domain_size = prod(size for _, size in classes)  # the number of strings with this format
        if domain_size < 1 << 64:
            number = 0
            for position, (first, size) in zip(positions, classes, strict=True):
                number = number * size + ord(text[position]) - first
            number = self.replace_number(number, domain_size, f"{label} {''.join(new)} {classes}")
            for position, (first, size) in reversed([*zip(positions, classes, strict=True)]):
                number, offset = divmod(number, size)
                new[position] = chr(first + offset)
        else:  # so many that hash collisions are negligible
            stream = self._derive_bytes(label, text.encode(), 4 * len(classes))
            for i, (position, (first, size)) in enumerate(zip(positions, classes, strict=True)):
                new[position] = chr(first + int.from_bytes(stream[4 * i : 4 * i + 4], "big") % size)
        return "".join(new)

    def replace_number(self, number: int, size: int, tweak: str) -> int:
        """Return the number to which a permutation of the numbers below `size` maps a number.

        It is a Feistel network with cycle walking. `tweak` selects the permutation.
        """
        half = max(1, ((size - 1).bit_length() + 1) // 2)
        mask = (1 << half) - 1
        key = self._derive_bytes("feistel", tweak.encode(), 32)
        while True:
            left, right = number >> half, number & mask
            for round_number in range(8):
                digest = blake2b(right.to_bytes(8, "big"), key=key, digest_size=8, salt=bytes([round_number])).digest()
                left, right = right, left ^ (int.from_bytes(digest, "big") & mask)
            number = left << half | right
            if number < size:  # the network permutes all numbers of `2 * half` bits, so it can leave the range
                return number


def _character_range(character: str) -> tuple[int, int]:
    """Return the first code point and the size of a character's class."""
    code = ord(character)
    return next((first, count) for first, count in _CLASSES if first <= code < first + count)
