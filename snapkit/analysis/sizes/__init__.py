"""Measures which objects and fields use the most space in the state."""

from snapkit.analysis.sizes.parts import By, duplication, growth, sizes

__all__ = ["By", "duplication", "growth", "sizes"]
