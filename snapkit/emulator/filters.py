"""Parses the `filter` parameter of Nomad's lists, such as `Status == "failed" and JobID matches "^web"`.

The grammar and the error messages are those of Nomad's library go-bexpr. A filter applies to the record in the state,
not to the stub in the list.
Source: hashicorp/go-bexpr 0.1.16, grammar.peg.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cache
from itertools import count
from typing import Any, NamedTuple

from snapkit._internal.schema.types import ANY, Type
from snapkit.emulator import filter_comparisons as comparisons
from snapkit.emulator.filter_comparisons import FilterError, Scope, Selector, Value

__all__ = ["FilterError", "Matcher"]

MAX_DEPTH = 50  # nested parentheses, `not`, `any` and `all`


class Matcher:
    """A parsed filter expression. Calling it tests an object, or raises FilterError if it can't be evaluated.

    Attributes:
        names: The names in the expression's selectors. They include all top-level fields that it reads.
    """

    def __init__(self, expression: str, struct: str = "") -> None:
        """`struct` names the objects' type in the schema. Without it, each value has its Python type."""
        parser = _Parser(expression)
        self._test = parser.parse()
        self.names = parser.names
        self._type = Type("struct", struct=struct) if struct else ANY
        self._elements = count(1)  # shared by all objects, because MAX_ELEMENTS limits the whole request

    def __call__(self, item: Mapping[str, Any]) -> bool:
        return self._test(Scope(Value(item, self._type), {}, self._elements))


# -- semantic actions of the grammar


def _make_selector(*names: str) -> Selector:
    return Selector(names, ".".join(names))


def _parse_json_pointer(text: str) -> Selector:
    """Return the selector for a JSON pointer in quotes, such as `"/Meta/owner"`."""
    path = tuple(step.replace("~1", "/").replace("~0", "~") for step in text[1:-1].split("/")[1:])
    return Selector(path, "/".join(path))


#: The content of a double-quoted Go string. Python accepts a superset of its escapes.
_GO_STRING = re.compile(
    r"""([^\\\n]|\\([abfnrtv\\"]|x[0-9a-fA-F]{2}|[0-3][0-7]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}))*""",
)


def _unquote_go_string(text: str) -> str:
    """Return the value of a Go string literal, like strconv.Unquote."""
    inner = text[1:-1]
    if text[0] == "`":
        return inner.replace("\r", "")
    if _GO_STRING.fullmatch(inner):
        with suppress(UnicodeDecodeError):  # an invalid code point
            return inner.encode("latin-1", "backslashreplace").decode("unicode_escape")
    raise FilterError("invalid syntax")


# -- the grammar


class _Rule(NamedTuple):
    #: The parsing expression (PEG). The first matching alternative wins. `x*` is any number of x, and `x?` is optional.
    #: `&x` and `!x` are positive and negative lookahead.
    pattern: str
    #: Builds the result from those of the parts: `comparison` gets three. If the parts have none, it gets the text that
    #: the rule matches, as for `operator`. Without this function, the results of the parts are passed on.
    result: Callable[..., Any] | None = None
    syntax_error: str = ""  # Nomad's error for this pattern, if it is never valid


#: For `Status == "dead"`, the result is `comparison(Selector(("Status",), "Status"), "==", "dead")`.
_RULES: Mapping[str, _Rule] = {
    "filter": _Rule("_ or _ EOF"),
    "or": _Rule("and or_and* or_collection / and or_and* / collection", comparisons.any_of),
    "or_and": _Rule('space "or" space and'),
    "or_collection": _Rule('space "or" space collection'),
    "and": _Rule("not and_not*", comparisons.all_of),
    "and_not": _Rule('space "and" space not'),
    "not": _Rule("negation / group"),
    "negation": _Rule('"not" space not', comparisons.negate),
    "group": _Rule('"(" _ or _ ")" / comparison / contained / no_selector / unmatched'),
    "unmatched": _Rule('"(" _ or _', syntax_error='rule "grouping": Unmatched parentheses'),
    "collection": _Rule("any / all"),
    "any": _Rule('"any" elements', comparisons.any_element),
    "all": _Rule('"all" elements', comparisons.every_element),
    "elements": _Rule('space selector space "as" space names _ "{" _ or _ "}"'),
    "names": _Rule('name _ "," _ name / name _ "," _ unused / unused _ "," _ name / name', lambda *names: names),
    "unused": _Rule('"_"', str),
    "comparison": _Rule("selector operator value / selector state", comparisons.comparison),
    "operator": _Rule('_ "==" _ / _ "!=" _ / space no? "contains" space / space no? "matches" space', str),
    "state": _Rule('space "is" space no? "empty" / space "is" space no? "nil"', str),
    "no": _Rule('"not" space'),
    "contained": _Rule("value in selector", lambda text, word, name: comparisons.comparison(name, word, text)),
    "no_selector": _Rule("value in", syntax_error='rule "match": Invalid selector'),
    "in": _Rule('space no? "in" space', str),
    "selector": _Rule("path / pointer"),
    "path": _Rule("name part*", _make_selector),
    "name": _Rule("[a-zA-Z] [a-zA-Z0-9_/]*", str),
    "part": _Rule('"." name / index / "." position'),
    "position": _Rule("digits", str),
    "index": _Rule('"[" _ string _ "]" / no_index / unclosed_index'),
    "no_index": _Rule('"[" _ !string', syntax_error='rule "index": Invalid index'),
    "unclosed_index": _Rule('"[" _ string _', syntax_error='rule "index": Unclosed index expression'),
    "pointer": _Rule(r'"\"" step* "\""', _parse_json_pointer),
    "step": _Rule(r'"/" [\pL\pN-_.~:|] [\pL\pN-_.~:|]*'),
    "value": _Rule("word / number / string"),
    "word": _Rule("selector", lambda selector: selector.text),  # the value in `Status == running`
    "number": _Rule("decimal &after_number / no_number"),
    "no_number": _Rule("decimal", syntax_error='rule "number": Invalid number literal'),
    "after_number": _Rule('space / EOF / ")"'),
    "decimal": _Rule('"-"? integer "." digits / "-"? integer', str),
    "integer": _Rule('"0" / [1-9] [0-9]*'),
    "digits": _Rule("[0-9] [0-9]*"),
    "string": _Rule("quoted / unterminated"),
    "quoted": _Rule(r'"`" [^`]* "`" / "\"" [^"]* "\""', _unquote_go_string),
    "unterminated": _Rule(r'"`" [^`]* EOF / "\"" [^"]* EOF', syntax_error='rule "string": Unterminated string literal'),
    "_": _Rule(r"[ \t\r\n]*"),
    "space": _Rule(r"[ \t\r\n] [ \t\r\n]*"),
}
_PART = re.compile(r'(?:"(?:\\"|[^"])*"|\[[^]]*]|\S)+')
#: The alternatives of each rule, each as a list of its parts.
_ALTERNATIVES = {
    name: [_PART.findall(alternative) for alternative in rule.pattern.split(" / ")] for name, rule in _RULES.items()
}
_NESTING = ("not", "collection")  # every nested expression passes one of these rules


# -- the parser

#: The results of a match's parts, and its end offset. None if there is no match.
_Match = tuple[list[Any], int] | None


class _Parser:
    """Parses an expression according to `_RULES`."""

    def __init__(self, text: str) -> None:
        self._text = text
        self.names: set[str] = set()  # the parts of all selectors
        self._depth = 0
        self._syntax_errors: list[str] = []
        self._expected: dict[int, set[str]] = defaultdict(set)  # the expected tokens at each offset
        # Without memoization, each pair of parentheses would double the work.
        self._match_rule_once = cache(self._match_rule)

    def parse(self) -> comparisons.Predicate:
        match = self._match("filter", 0)
        if self._syntax_errors:
            raise FilterError("\n".join(dict.fromkeys(self._syntax_errors)))
        if match is None:
            furthest = max(self._expected)
            expected = sorted(self._expected[furthest], key=lambda part: (part == "EOF", part))
            alternatives = " or ".join(filter(None, [", ".join(expected[:-1]), expected[-1]]))
            raise FilterError(f"{self._format_position(furthest)}: no match found, expected: {alternatives}")
        test: comparisons.Predicate = match[0][0]
        return test

    def _format_position(self, offset: int) -> str:
        """Format a position as in Nomad's errors: `line:column (byte)`."""
        before = self._text[:offset]
        line, column = before.count("\n") + 1, offset - before.rfind("\n")
        if self._text[offset : offset + 1] == "\n":  # Go counts a newline as the start of the next line
            line, column = line + 1, 0
        return f"{line}:{column} ({len(before.encode('utf-8', 'surrogatepass'))})"

    def _match(self, part: str, start: int) -> _Match:
        """Match a part of a pattern at an offset."""
        if part in _RULES:
            self._depth += part in _NESTING
            if self._depth > MAX_DEPTH + 1:  # the whole expression is the first level
                raise FilterError("the expression is nested too deeply")
            match = self._match_rule_once(part, start)
            self._depth -= part in _NESTING
            return match
        if part[0] == "&":
            return self._match(part[1:], start) and ([], start)
        if part[0] == "!":
            return None if self._match(part[1:], start) else ([], start)
        if part[-1] == "?":
            return self._match(part[:-1], start) or ([], start)
        if part[-1] == "*":
            results, end = [], start
            while match := self._match(part[:-1], end):
                results += match[0]
                end = match[1]
            return results, end
        return self._match_text(part, start)

    def _match_text(self, part: str, start: int) -> _Match:
        """Match a literal, a character class, or the end of input."""
        pattern = part.replace(r"\pL\pN-_", r"-\w")  # letters and digits, for which Python has another name
        if part == "EOF":
            pattern = r"\Z"
        elif part[0] == '"':
            pattern = re.escape(part[1:-1].replace(r"\"", '"'))
        if match := re.compile(pattern).match(self._text, start):
            return [], match.end()
        self._expected[start].add(part)
        return None

    def _match_rule(self, name: str, start: int) -> _Match:
        for alternative in _ALTERNATIVES[name]:
            results, end = [], start
            for part in alternative:
                match = self._match(part, end)
                if match is None:
                    break
                results += match[0]
                end = match[1]
            else:
                return self._rule_match(_RULES[name], results, start, end)
        return None

    def _rule_match(self, rule: _Rule, results: list[Any], start: int, end: int) -> _Match:
        """Return the match of a rule, from the results of its parts. An error rule does not match."""
        if rule.syntax_error:
            self._syntax_errors.append(f"{self._format_position(end)}: {rule.syntax_error}")
            return None
        if rule.result is None:
            return results, end
        try:
            result = rule.result(*(results or [self._text[start:end]]))
        except FilterError as error:
            self._syntax_errors.append(f'{self._format_position(start)}: rule "string": {error.message}')
            return [""], end  # like Nomad, continue to find more errors
        if isinstance(result, Selector):
            self.names.update(result.path)
        return [result], end
