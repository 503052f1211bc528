"""Parses HCL 1 and its JSON form, the language of ACL rules, in the same way as a Nomad server.

It accepts everything that HCL's own parser accepts, such as `name =` at the end of the text, or text after the end of
JSON. Other parsers don't fit: HCL 2 is a different language, and parsers that return dictionaries lose repeated names.

Source: github.com/hashicorp/hcl 1.0.1-nomad-1: hcl/scanner, hcl/parser, hcl/strconv, json/scanner, json/parser.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

#: The value of an item. Literals are text: `1` and `true` become "1" and "true", and JSON's null becomes "".
Value: TypeAlias = "str | Object | list[Value]"


@dataclass(frozen=True, slots=True)
class BodyItem:
    """`key = value`, or a block: `key "label" … { … }`."""

    keys: tuple[str, ...]  # the name and its labels, without quotes
    value: Value  # a literal's text, an Object, or a list


@dataclass(frozen=True, slots=True)
class Object:
    """The items in braces, in order. Names may occur twice."""

    items: list[BodyItem]


class HclError(ValueError):
    """The text is not valid HCL. The message begins with the line number."""


def parse(text: str) -> list[BodyItem]:
    """Parse a string as HCL, or as JSON if it begins with a brace."""
    try:
        if text.lstrip().startswith("{"):
            return _parse_json(text)
        return _parse_hcl(text)
    except RecursionError:
        raise HclError("nested too deeply") from None


# HCL's parser drops an item without a value, and with it the rest of the object or text:
#
# | text | is read as | reason |
# | --- | --- | --- |
# | `a = 1 b =` | `a = 1` | the text ends |
# | `a { b = } }` | `a {}` | the first `}` is in place of the value, and the second one ends the object |
# | `a { b =` | an error | the object does not end |
# | `b = }` | an error | there is no object that could end |
# | `{"a": {"b": }}` | `{"a": {}}` | in JSON, the first `}` also ends the object |


class _ObjectEndsError(HclError):
    """A `}` appears instead of a value or an item. The enclosing object catches this error."""


class _TextEndsError(_ObjectEndsError):
    """The input ends instead of a value or an item. The enclosing object or `_parse_hcl()` catches this error."""


# -- HCL


def _parse_hcl(text: str) -> list[BodyItem]:
    if set(text) & {"\0", "\ue123"}:
        raise HclError("line 1: the text has a character that HCL reserves")
    tokens = _Tokens(text.replace("\r\n", "\n"), is_json=False)
    items: list[BodyItem] = []
    with suppress(_TextEndsError):
        while tokens.peek().kind != "end":
            items.append(_hcl_item(tokens))
    return items


def _hcl_item(tokens: _Tokens) -> BodyItem:
    """Read an item, and the comma after it."""
    keys: list[str] = []
    while (token := tokens.take()).kind in ("word", "string"):
        keys.append(token.text)
    if token.kind == "=" and len(keys) == 1:
        value = _hcl_value(tokens.take(), tokens)
    elif token.kind == "{" and keys:
        value = _hcl_object(tokens)
    else:
        raise tokens.unexpected(token, "'=' or '{' is expected after a name" if keys else "a name is expected")
    if tokens.peek().kind == ",":
        tokens.take()
    return BodyItem(tuple(keys), value)


def _hcl_value(first: _Token, tokens: _Tokens) -> Value:
    """Read a value. `first` is its first token."""
    match first.kind:
        case "string" | "heredoc" | "number" | "bool":
            return first.text
        case "{":
            return _hcl_object(tokens)
        case "[":
            return _hcl_list(tokens)
        case "}":
            raise tokens.unexpected(first, "a value is expected", _ObjectEndsError)
        case "end":
            raise tokens.unexpected(first, "a value is expected", _TextEndsError)
    raise tokens.unexpected(first, "a value is expected")


def _hcl_object(tokens: _Tokens) -> Object:
    """Read an object after its `{`."""
    items: list[BodyItem] = []
    with suppress(_ObjectEndsError):  # another `}` must follow
        while tokens.peek().kind not in ("}", "end"):
            items.append(_hcl_item(tokens))
    last = tokens.take()
    if last.kind != "}":
        raise tokens.unexpected(last, "'}' is expected")
    return Object(items)


def _hcl_list(tokens: _Tokens) -> list[Value]:
    """Read a list after its `[`. Commas may be repeated."""
    values: list[Value] = []
    expected = "a value"
    while (token := tokens.take()).kind != "]":
        if token.kind == ",":
            expected = "a value"
        elif expected == "a value" and token.kind in ("string", "heredoc", "number", "bool", "{", "["):
            values.append(_hcl_value(token, tokens))
            if token.kind != "[":  # HCL's parser needs no comma after a nested list
                expected = "','"
        else:
            error = _ObjectEndsError if token.kind == "}" else HclError
            raise tokens.unexpected(token, f"{expected} or ']' is expected", error)
    return values


# -- JSON


def _parse_json(text: str) -> list[BodyItem]:
    """Parse a JSON object, and ignore the text after it."""
    tokens = _Tokens(text, is_json=True)
    tokens.take()  # the first brace
    return list(_to_blocks(_json_object(tokens).items))


def _json_object(tokens: _Tokens) -> Object:
    """Read an object after its `{`. Any token other than a comma ends it."""
    items: list[BodyItem] = []
    with suppress(_ObjectEndsError):  # such as `{}` and `{"a": 1,}`, where no item follows
        items.append(_json_item(tokens))
        while tokens.take().kind == ",":
            items.append(_json_item(tokens))
    return Object(items)


def _json_item(tokens: _Tokens) -> BodyItem:
    keys: list[str] = []
    while (token := tokens.take()).kind == "string":
        keys.append(token.text)
    if token.kind != ":" or not keys:
        error = _ObjectEndsError if token.kind in ("}", "end") else HclError
        raise tokens.unexpected(token, "a name and ':' are expected", error)
    return BodyItem(tuple(keys), _json_value(tokens.take(), tokens))


def _json_value(first: _Token, tokens: _Tokens) -> Value:
    """Read a value. `first` is its first token."""
    match first.kind:
        case "null":
            return ""
        case "{":
            return _json_object(tokens)
        case "[":
            return _json_list(tokens)
    return _hcl_value(first, tokens)  # a literal, or an error


def _json_list(tokens: _Tokens) -> list[Value]:
    """Read a list after its `[`. HCL's parser ignores booleans in it, and the `[` of nested lists."""
    values: list[Value] = []
    while (token := tokens.take()).kind != "]":
        if token.kind in ("string", "number", "{"):
            values.append(_json_value(token, tokens))
        elif token.kind not in (",", "bool", "["):
            error = _ObjectEndsError if token.kind == "}" else HclError
            raise tokens.unexpected(token, "a value or ']' is expected", error)
    return values


def _to_blocks(items: Iterable[BodyItem]) -> Iterator[BodyItem]:
    """Turn nested JSON objects into blocks with labels: `{"a": {"b": {…}}}` becomes the item `a "b" {…}`.

    This applies to objects that contain only objects, and to lists that contain only objects.
    """
    for item in items:
        match item.value:
            case Object(inner) if inner and all(isinstance(each.value, Object) for each in inner):
                yield from _to_blocks(BodyItem((*item.keys, *each.keys), each.value) for each in inner)
            case list(values) if values and all(isinstance(each, Object) for each in values):
                yield from _to_blocks(BodyItem(item.keys, each) for each in values)
            case value:
                yield BodyItem(item.keys, _convert_value(value))


def _convert_value(value: Value) -> Value:
    if isinstance(value, Object):
        return Object(list(_to_blocks(value.items)))
    if isinstance(value, list):
        return [_convert_value(item) for item in value]
    return value


# -- tokens


class _Token(NamedTuple):
    #: One of the groups in `_HCL_TOKEN` and `_JSON_TOKEN`, such as `string`. Punctuation is its own kind, such as `{`.
    kind: str
    text: str  # strings are without quotes and escapes


#: Numbers as HCL's scanner reads them: `1e}` is one, and `.5e3` is two.
_NUMBER = r"""-? 0 [xX] [0-9a-fA-F]+
    | -? [0-9]+ (?: \. [0-9]* )? (?: [eE] [+-]? (?: [0-9]+ | . )? )?
    | \. [0-9]+ [eE]?"""
_HCL_TOKEN = re.compile(
    rf"""(?P<skipped> [ \t\r\n]+ | (?: \# | // ) [^\n]* | /\* .*? \*/ )
        | (?P<bad_hex> -? 0 [xX] (?! [0-9a-fA-F] ) )
        | (?P<bad_octal> -? 0 [0-9] [0-7]* [89] [0-9]* (?! [0-9.eE] ) )  # such as 018. 08 is valid
        | (?P<number> {_NUMBER} )
        | (?P<bool> (?: true | false ) (?! [\w.-] ) )
        | (?P<word> [^\W\d] [\w.-]* )
        | (?P<string> " )
        | (?P<heredoc> < )
        | (?P<mark> [][{{}},=.+-] )
        | (?P<end> \Z )
        | (?P<comment> /\* )
        | (?P<other> . )""",
    re.VERBOSE | re.DOTALL,
)
_JSON_TOKEN = re.compile(
    rf"""(?P<skipped> [ \t\r\n]+ )
        | (?P<bad_zero> -? 0 (?: [xX] [0-9a-fA-F]+ | [0-9]+ (?! [0-9.eE] ) ) )  # such as 0x1 and 01. 01.5 is valid
        | (?P<number> {_NUMBER} )
        | (?P<bool> (?: true | false ) (?! [\w-] ) )
        | (?P<null> null (?! [\w-] ) )
        | (?P<string> " )
        | (?P<mark> [][{{}},:.] )
        | (?P<end> \Z | \0 )
        | (?P<other> [^\W\d] [\w-]* | . )""",
    re.VERBOSE | re.DOTALL,
)
#: A part of a string: an escape, the beginning of an interpolation, some text, or a single character.
_PART = re.compile(
    r"""\\ (?: [abfnrtv\\"] | [0-7]{3} | x [0-9a-fA-F]{2} | u [0-9a-fA-F]{4} | U [0-9a-fA-F]{8} )
        | \$\{ | [^\\"${}\n\0]+ | [^\\]""",
    re.VERBOSE,
)
_HEREDOC = re.compile(r"<<(?P<minus>-?)(?P<word>\w+)\n")


class _Tokens:
    """Splits a string into tokens, lazily."""

    def __init__(self, text: str, *, is_json: bool) -> None:
        self._text = text
        self._is_json = is_json
        self._start = 0  # the position of the last token
        self._at = 0  # the position after it

    def peek(self) -> _Token:
        """Return the next token without consuming it."""
        at = self._at
        token = self.take()
        self._at = at
        return token

    def take(self) -> _Token:
        """Consume and return the next token."""
        pattern = _JSON_TOKEN if self._is_json else _HCL_TOKEN
        matched = pattern.match(self._text, self._at)
        while matched is not None and matched.lastgroup == "skipped":
            matched = pattern.match(self._text, matched.end())
        assert matched is not None  # `other` matches every character
        self._start, self._at = matched.span()
        kind, text = str(matched.lastgroup), matched[0]
        match kind:
            case "mark":
                return _Token(text, text)
            case "string":
                return _Token(kind, self._string())
            case "heredoc":
                return _Token(kind, self._read_heredoc())
            case "bad_hex" | "bad_octal":
                raise self._syntax_error(f"{text} does not begin a number")
            case "bad_zero":
                raise self._syntax_error(f"{text} begins with 0")
            case "comment":
                raise self._syntax_error("unterminated comment")
            case "word" if all(character in ".-" or _is_word(character) for character in text):
                return _Token(kind, text)
            case "word" | "other":
                raise self._syntax_error(f"{text!r:.60} is not allowed here")
        return _Token(kind, text)

    def unexpected(self, token: _Token, message: str, error: type[HclError] = HclError) -> HclError:
        """Return the error for the last token."""
        shown = "the end" if token.kind == "end" else repr(token.text)
        return self._syntax_error(f"{message}, not {shown:.60}", error)

    def _syntax_error(self, message: str, error: type[HclError] = HclError) -> HclError:
        return error(f"line {self._text.count(chr(10), 0, self._start) + 1}: {message}")

    def _string(self) -> str:
        """Return the value of a string, after its first quote."""
        parts: list[bytes] = []  # an escape can be a part of a character
        while (part := self._read_string_part()) != '"':
            if part in ("\n", "\0"):
                raise self._syntax_error("unterminated string")
            if part == "${" and not self._is_json:
                parts.append(self._read_interpolation().encode())
            elif part.startswith("\\"):
                parts.append(self._unescape(part))
            else:
                parts.append(part.encode())
        return b"".join(parts).decode("utf-8", "replace")

    def _read_string_part(self) -> str:
        """Return the next part of a string, as it is written."""
        match = _PART.match(self._text, self._at)
        if match is None:
            if self._at == len(self._text):
                raise self._syntax_error("unterminated string")
            raise self._syntax_error(f"{self._text[self._at : self._at + 2]!r} is not a valid escape")
        self._at = match.end()
        return match[0]

    def _read_interpolation(self) -> str:
        """Return an interpolation, such as `${f("{}")}`, as it is written. Quotes and braces in it don't end it."""
        parts = ["${"]  # which was already read
        braces = 1
        while braces:
            parts.append(self._read_string_part())
            braces += {"${": 1, "{": 1, "}": -1}.get(parts[-1], 0)
        return "".join(parts)

    def _unescape(self, escape: str) -> bytes:
        if escape[1] in "uU":
            code = int(escape[2:], 16)
            is_surrogate = 0xD800 <= code < 0xE000
            if code > 0x10FFFF or (is_surrogate and self._is_json):
                raise self._syntax_error(f"{escape} is not a valid character")
            return ("\N{REPLACEMENT CHARACTER}" if is_surrogate else chr(code)).encode()
        if escape[1].isdecimal() and escape > r"\377":  # all octal escapes have three digits
            raise self._syntax_error(f"{escape} is not a valid byte")
        return escape.encode().decode("unicode_escape").encode("latin-1")

    def _read_heredoc(self) -> str:
        """Return the text between `<<EOF` and `EOF`. After `<<-EOF`, it is without the indentation of the last line."""
        opening = _HEREDOC.match(self._text, self._start)
        if opening is None or not all(map(_is_word, opening["word"])):
            raise self._syntax_error("'<' does not begin a heredoc")
        is_indented = bool(opening["minus"])
        spaces = r"[ \t\v\f\r]+" if is_indented else r"[ \t\v\f\r]*"  # after `<<-`, HCL's scanner requires one
        last_line = re.compile(rf"^(?P<indentation>{spaces}){opening['word']}\r*\n", re.MULTILINE)
        end = last_line.search(self._text, opening.end())
        if end is None:
            raise self._syntax_error("unterminated heredoc")
        self._at = end.end()
        indentation = end["indentation"]
        text = self._text[opening.end() : end.start()] + indentation  # HCL's parser keeps that of the last line
        if not is_indented:
            return text
        lines = text.split("\n")
        if not all(line.startswith(indentation) for line in lines):
            return text.rstrip(" \t")
        return "\n".join(line.removeprefix(indentation) for line in lines)


def _is_word(character: str) -> bool:
    return character == "_" or character.isalpha() or character.isdecimal()
