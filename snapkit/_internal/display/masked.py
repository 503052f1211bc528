"""The cell of a DataFrame that prints as its mask, and compares as its real value."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator
from functools import partial, partialmethod
from typing import Any, NoReturn

from snapkit._internal.schema.credentials import MASKED
from snapkit.errors import SnapshotError

#: The methods of `str` and of pandas' `.str` that answer yes or no, and those that keep a mask recognisable.
TESTS = {"contains", "match", "fullmatch", "startswith", "endswith", *(name for name in dir(str) if name[:2] == "is")}
CLEANUPS = {"lower", "upper", "casefold", "strip", "lstrip", "rstrip"}


def refuse_masked(*_: object, **__: object) -> NoReturn:
    """Raise the error for a question whose answer would show a real value, or a part of it."""
    advice = "Pass reveal=True to table(), or metadata=True for Meta. For the masks as text, call snapkit.plain()."
    raise SnapshotError("A masked value can be compared, but not read or converted.", advice=advice)


def asks_for_mask(*arguments: object) -> bool:
    """Whether a test such as `startswith("masked:")` is about the text that is shown."""
    return any(isinstance(argument, str) and "masked:" in argument for argument in arguments)


class Masked:
    """Text that prints, exports and pickles with its masks, and compares as the real text.

    `_real` is a function, and its result is never assigned to a name, so that neither a traceback with variables nor
    an inspector shows it.
    """

    __slots__ = ()
    _shown: str
    _real: Callable[[], str]

    def __str__(self) -> str:
        return self._shown

    def __repr__(self) -> str:
        return repr(self._shown)

    def __format__(self, spec: str) -> str:
        return format(self._shown, spec)

    def __dir__(self) -> list[str]:
        return []

    def __reduce__(self) -> tuple[Any, ...]:
        return str, (self._shown,)

    def __copy__(self, memo: object = None) -> Masked:
        return self

    __deepcopy__ = __copy__

    def __bool__(self) -> bool:
        return True

    def __hash__(self) -> int:
        return hash(self._real())

    def _compare(self, test: Callable[[str, str], bool], other: object) -> Any:
        if not isinstance(other, str | Masked):
            return NotImplemented
        return test(self._real(), real_text(other))

    def __eq__(self, other: object) -> Any:
        return (isinstance(other, str) and other == self._shown) or self._compare(operator.eq, other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __lt__ = partialmethod(_compare, operator.lt)
    __le__ = partialmethod(_compare, operator.le)
    __gt__ = partialmethod(_compare, operator.gt)
    __ge__ = partialmethod(_compare, operator.ge)

    def __add__(self, other: object) -> Any:
        if not isinstance(other, str | Masked):
            return NotImplemented
        return masked(f"{self}{other}", self._real() + real_text(other))

    def __radd__(self, other: object) -> Any:
        return masked(f"{other}{self}", other + self._real()) if isinstance(other, str) else NotImplemented

    def __contains__(self, part: str) -> bool:
        return real_text(part) in (self._shown if asks_for_mask(part) else self._real())


class _WholeMask(Masked):
    """It is no `str`, because pandas would copy a `str` into an ordinary column of text."""

    __slots__ = ("_real", "_shown")

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name.startswith("_") or name == "format" or not hasattr(str, name):  # pandas calls `format` to display
            raise AttributeError(f"A masked value has no attribute {name!r}")
        return partial(self._call, name) if name in TESTS | CLEANUPS else refuse_masked

    def _call(self, name: str, *arguments: Any) -> Any:
        shown = getattr(self._shown, name)(*arguments)
        if name in CLEANUPS:
            return masked(shown, getattr(self._real(), name)(*arguments))
        return shown if asks_for_mask(*arguments) else getattr(self._real(), name)(*arguments)

    def toDict(self) -> dict[str, str]:  # noqa: N802
        """Return what pandas' own `to_json()` writes for a mask in a column of objects, in place of `{}`."""
        return {"masked": self._shown}

    __len__ = __int__ = __float__ = refuse_masked


# If Python or Arrow refuses a mask, as in `cell[:4]` or `",".join(cells)`, its error has only the name of the type.
_WholeMask.__name__ = "mask (needs reveal=True)"


class _MaskedStr(Masked, str):  # type: ignore[misc]
    """A text with a masked part, whose rest programs read, or the result of `astype(str)`."""

    __slots__ = ("_real", "_shown")


def masked(shown: str, real: str, is_str: bool = False) -> Masked:
    """Return a cell that shows one text, and compares as another."""
    cell = _MaskedStr(shown) if is_str or not MASKED.fullmatch(shown.lower()) else _WholeMask()
    cell._shown, cell._real = shown, real.__str__
    return cell


def real_text(value: Any) -> Any:
    """Return the real text of a masked value, and any other value as it is. Never assign the result to a name."""
    return value._real() if isinstance(value, Masked) else value


def as_masks(cell: Any) -> Any:
    """Return a cell in which each masked value is the text that it shows."""
    return _replaced(cell, str)


def as_text(cell: Any) -> str | Masked:
    """Return `str(cell)`, which is masked if the cell has a masked value."""
    has_mask = any(isinstance(item, Masked) for item in items_of(cell))
    return masked(str(cell), str(_replaced(cell, real_text)), is_str=True) if has_mask else str(cell)


def _replaced(cell: Any, convert: Callable[[Masked], str]) -> Any:
    if type(cell) in (list, tuple, set):
        return type(cell)([_replaced(item, convert) for item in cell])
    if isinstance(cell, dict):
        return {key: _replaced(item, convert) for key, item in cell.items()}
    return convert(cell) if isinstance(cell, Masked) else cell


def with_real_values(shown: Any, real: Any, in_dict: bool = False) -> Any:
    """Return a cell whose masks know their real values. A dict inside a dict stays plain JSON, as do whole jobs."""
    if shown == real:
        return shown
    if isinstance(shown, str) and isinstance(real, str):
        return masked(shown, real)
    if isinstance(shown, list) and isinstance(real, list) and len(shown) == len(real):
        return [with_real_values(item, each, in_dict) for item, each in zip(shown, real, strict=True)]
    if isinstance(shown, dict) and isinstance(real, dict) and not in_dict:
        return {key: with_real_values(item, real.get(key), True) for key, item in shown.items()}
    return shown


def result_of_both(shown: Any, real: Any) -> Any:
    """Combine the results of a method on the shown and on the real text. They may differ only behind a mask."""
    if isinstance(shown, list | tuple) and isinstance(real, list | tuple) and len(shown) == len(real):
        return type(shown)(map(result_of_both, shown, real))
    if shown is real or shown == real or (shown != shown and real != real):  # NaN
        return shown
    if isinstance(shown, str) and isinstance(real, str) and MASKED.search(shown.lower()):
        return masked(shown, real)
    refuse_masked()


def items_of(cell: Any, in_dict: bool = False) -> Iterator[Any]:
    """Yield the single values in a cell, as deep as `with_real_values()` goes."""
    if isinstance(cell, list | dict):
        is_dict = isinstance(cell, dict)
        if not (is_dict and in_dict):
            for item in cell.values() if isinstance(cell, dict) else cell:
                if isinstance(item, list | dict):
                    yield from items_of(item, in_dict or is_dict)
                else:
                    yield item
    else:
        yield cell
