"""Tells the kind of a msgpack value from its first byte. Counting records needs only this, and not the whole codec."""


def is_map(first: int) -> bool:
    """Whether a packed value with this first byte is a map."""
    return 0x80 <= first <= 0x8F or first in (0xDE, 0xDF)


def is_list(first: int) -> bool:
    """Whether a packed value with this first byte is a list."""
    return 0x90 <= first <= 0x9F or first in (0xDC, 0xDD)
