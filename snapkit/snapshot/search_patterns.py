"""Compiles the text or regular expression of a search.

A search has two steps. First, RE2 (in pyarrow) scans the packed records for bytes that a hit can have. It is very fast,
but knows neither the values in a record nor all of Python's syntax. So it gets a broader pattern than the user's, which
may give false positives. Then Python's `re` searches each value in the records that were found.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache

# The parser and compiler of `re`. No public module has them, because sre_parse is deprecated.
from re import _compiler, _parser  # type: ignore[attr-defined]
from typing import Any, NamedTuple

from snapkit._internal.schema.codec import text, text_field
from snapkit.errors import SnapshotError

MAX_REPEAT = 1_000  # the highest `{n}` that RE2 accepts

#: Finds the records of dispatched jobs, because a search also has to decompress their payload. It matches the name of
#: the field Payload, and the first byte of a string that is not empty.
PAYLOAD = rb"Payload[\xa1-\xbf\xc4-\xc6\xd9-\xdb]"
REPLACEMENT = "\N{REPLACEMENT CHARACTER}"  # replaces a byte that is not UTF-8
ANYTHING = r"[\x00-\xff]*"
NON_ASCII = r"[\x80-\xff]+"  # a character beyond ASCII, or a byte that is not UTF-8
MATCH_NON_ASCII = "IKSiks"  # letters that match a character beyond ASCII with re.IGNORECASE, such as the Kelvin sign
TYPE_FLAGS = re.ASCII | re.LOCALE | re.UNICODE  # only one of them can be set

Pattern = re.Pattern[str] | re.Pattern[bytes]
#: The text before a hit, the hit, and the text after it.
HitParts = tuple[str, str, str]


class Query(NamedTuple):
    """A compiled search."""

    #: Returns the first hit in a value with the text around it. None if there is no hit.
    find: Callable[[bytes], HitParts | None]
    literal: bytes  # bytes that every hit contains. Empty if the hits have no bytes in common
    #: RE2 patterns for bytes, the fastest first. Each matches every value that contains a hit, and maybe others.
    scans: Sequence[str]


def compile_query(pattern: str | bytes | Pattern, *, regex: bool = False, ignore_case: bool = False) -> Query:
    """Compile a search. See `Snapshot.search()` for the arguments."""
    flags = re.NOFLAG
    if ignore_case:
        flags = re.IGNORECASE
    if isinstance(pattern, re.Pattern):
        compiled, tree = _compile(pattern.pattern, pattern.flags | flags)
    elif not isinstance(pattern, str | bytes | bytearray | memoryview):
        advice = "For several texts, use `snapkit.Backups(FILES).search(texts)` with a list, or with `open(FILE)`."
        raise SnapshotError(f"The text to search for has the type {type(pattern).__name__}.", "", advice)
    elif not pattern:
        raise SnapshotError("The text to search for is empty.")
    elif regex:
        compiled, tree = _compile(pattern, flags)
    elif ignore_case:
        compiled, tree = _compile(re.escape(pattern), flags)
    else:
        compiled, tree = _compile(re.escape(_as_bytes(pattern)), flags)
    if tree.getwidth()[0] == 0:
        message = "The regular expression matches the empty string."
        raise SnapshotError(message, f"{compiled.pattern!r:.60}", "Add a literal that every match must contain.")
    is_str = isinstance(compiled.pattern, str)
    literal = max(_required_literals(tree, compiled.flags, is_str), key=len)
    scans = [_widened_pattern(tree, compiled.flags, is_str)]
    if literal:
        scans.insert(0, literal_pattern(literal))
    return Query(_compile_finder(compiled, is_str), literal, scans)


def _compile(source: Any, flags: int) -> tuple[Pattern, Any]:
    """Return a compiled pattern, and the tree that `re` parses it into: `ab` is [(LITERAL, 97), (LITERAL, 98)]."""
    try:
        with warnings.catch_warnings(action="ignore", category=FutureWarning):  # about a later syntax for sets
            pattern = re.compile(source, flags)
            return pattern, _parser.parse(source, pattern.flags)
    except (re.error, RecursionError, OverflowError) as error:
        raise SnapshotError(f"The regular expression is not valid ({error}).", f"{source!r:.60}") from error


def _as_bytes(pattern: str | bytes) -> bytes:
    try:
        return pattern.encode(errors="surrogateescape") if isinstance(pattern, str) else bytes(pattern)
    except UnicodeEncodeError as error:
        raise SnapshotError(f"The text to search for is not valid ({error.reason}).") from error


def _compile_finder(pattern: Any, is_str: bool) -> Callable[[bytes], HitParts | None]:
    """Return a function that searches bytes for a pattern. A str pattern searches the decoded string."""

    def find(value: bytes) -> HitParts | None:
        searched: Any = value
        if is_str:
            searched = text(value)
        match = pattern.search(searched)
        if match is None:
            return None
        start, end = match.span()
        return text_field(searched[:start]), text_field(match[0]), text_field(searched[end:])

    return find


# -- patterns for the scan
#
# `re` parses a pattern into a list of nodes, which are pairs of a name and an argument. `_widened_pattern()` shows them
# all. `is_str` is whether it is a str pattern, which searches decoded values instead of bytes.


def _required_literals(tree: Iterable[tuple[Any, Any]], flags: int, is_str: bool) -> Iterator[bytes]:
    """Yield byte strings that every match contains, such as `web-` and `prod` for `web-[0-9]+(prod)`."""
    literal = b""  # consecutive characters. Assertions such as `^` have zero width, so they don't end them
    for op, argument in tree:
        if op.name == "LITERAL" and _is_plain(argument, flags):
            literal += _encode_character(argument, is_str)
        elif op.name not in ("AT", "ASSERT", "ASSERT_NOT"):
            yield literal
            literal = b""
            if op.name == "SUBPATTERN":
                _, added, removed, inner = argument
                yield from _required_literals(inner, _group_flags(flags, added, removed), is_str)
    yield literal


def _widened_pattern(tree: Iterable[tuple[Any, Any]], flags: int, is_str: bool) -> str:
    """Return an RE2 pattern, in parentheses, that matches the bytes of every hit.

    Syntax that RE2 lacks becomes a wildcard. Zero-width assertions, such as `^`, are omitted.
    """

    def widened(inner: Iterable[tuple[Any, Any]], flags: int = flags) -> str:
        return _widened_pattern(inner, flags, is_str)

    parts = []
    for op, argument in tree:
        match op.name:
            case "LITERAL" | "NOT_LITERAL" | "ANY":  # `a`, `[^a]`, `.`
                parts.append(_character_pattern((op, argument), flags, is_str))
            case "IN":  # `[a-z]`
                parts.append(_character_pattern((op, tuple(argument)), flags, is_str))
            case "MAX_REPEAT" | "MIN_REPEAT" | "POSSESSIVE_REPEAT":  # `a{2,3}`, `a{2,3}?`, `a{2,3}+`
                minimum, maximum, inner = argument  # 2, 3, `a`
                limit = str(maximum) if maximum <= MAX_REPEAT else ""
                parts.append(f"{widened(inner)}{{{min(minimum, MAX_REPEAT)},{limit}}}")
            case "SUBPATTERN":  # `(?i-s:a)`
                _, added, removed, inner = argument  # the number of the group, the flags `i` and `s`, `a`
                parts.append(widened(inner, _group_flags(flags, added, removed)))
            case "ATOMIC_GROUP":  # `(?>a)`
                parts.append(widened(argument))
            case "BRANCH":  # `ab|cd`: (None, [`ab`, `cd`])
                parts.append(f"(?:{'|'.join(map(widened, argument[1]))})")
            case "GROUPREF_EXISTS":  # `(?(1)a|b)`: (1, `a`, `b`)
                parts.append(f"(?:{'|'.join(widened(inner or ()) for inner in argument[1:])})")
            case "AT" | "ASSERT" | "ASSERT_NOT":  # `^`, `(?=a)`, `(?!a)`
                pass
            case _:  # `\1`, or the syntax of a newer Python
                parts.append(ANYTHING)
    return f"(?:{''.join(parts)})"


def _group_flags(flags: int, added: int, removed: int) -> int:
    """Return the flags inside a group such as `(?i-s:…)`."""
    if added & TYPE_FLAGS:
        flags &= ~TYPE_FLAGS
    return (flags | added) & ~removed


@lru_cache(1_000)  # A list of indicators repeats the same characters.
def _character_pattern(node: tuple[Any, Any], flags: int, is_str: bool) -> str:
    """Return an RE2 pattern for a node that matches one character, such as `a`, `.` or `[a-z]`.

    `re` itself decides which bytes or ASCII characters match. Any non-ASCII character is assumed to match.
    """
    op, argument = node
    if op.name == "LITERAL" and _is_plain(argument, flags):
        return literal_pattern(_encode_character(argument, is_str))
    matches = _compile_node(node, flags).match
    if not is_str:
        return _set([byte for byte in range(256) if matches(bytes([byte]))])
    ascii_ = _set([byte for byte in range(128) if matches(chr(byte))])
    if op.name == "LITERAL" and argument < 128 and chr(argument) not in MATCH_NON_ASCII:
        return ascii_  # `a` with re.IGNORECASE matches only `a` and `A`
    return f"(?:{ascii_}|{NON_ASCII})"


def _compile_node(node: tuple[Any, Any], flags: int) -> Any:
    """Compile a pattern that has only this node."""
    state = _parser.State()
    state.flags = flags
    return _compiler.compile(_parser.SubPattern(state, [node]), flags)


def _is_plain(character: int, flags: int) -> bool:
    """Whether a character matches only its own bytes. U+FFFD also matches each byte that is not UTF-8."""
    return not flags & re.IGNORECASE and character != ord(REPLACEMENT)


def _encode_character(character: int, is_str: bool) -> bytes:
    if is_str:
        return chr(character).encode(errors="surrogatepass")
    return bytes([character])


def literal_pattern(literal: bytes) -> str:
    return "".join(f"\\x{byte:02x}" for byte in literal)


def _set(members: Sequence[int]) -> str:
    if members:
        return f"[{literal_pattern(bytes(members))}]"
    return "[^\\x00-\\xff]"  # matches nothing
