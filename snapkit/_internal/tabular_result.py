"""The base of results that users take for DataFrames."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from snapkit.errors import did_you_mean


class TabularResult:
    """A result with `to_frame()`. The error for an attribute that it lacks says what it has."""

    __slots__ = ()

    def _attribute_hint(self, name: str) -> str:
        members = [member for member in dir(self) if not member.startswith("_")]
        return f"{did_you_mean(name, members)} To filter its rows, call .to_frame(), which returns a DataFrame.".strip()

    if not TYPE_CHECKING:  # A type checker that sees it accepts every name, also a misspelled one.

        def __getattr__(self, name: str) -> Any:
            if name.startswith("_") or hasattr(type(self), name):  # The error of a property stays as it is.
                return object.__getattribute__(self, name)
            raise AttributeError(
                f"{type(self).__name__!r} object has no attribute {name!r}. {self._attribute_hint(name)}"
            )
