"""Finds statements and calls in the HCL2 of job files and variable files, without evaluating it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

#: A part that is not closed extends to the end, so that no text is scanned twice.
_TOKEN = re.compile(
    r"""
      (?P<comment> (?:\#|//)[^\n]* | /\*.*?(?:\*/|\Z) )
    | (?P<text> "(?> \\. | \$\$\{ | \$\{ (?>[^{}"\n]|"[^{"\n]*+")*+ \} | [^"\\\n] )*+"?
              | <<-?(?P<marker>[\w-]++)\r?\n .*? (?:^[ \t]*+(?P=marker)[ \t]*+(?=\r?$)|\Z) )
    | (?P<open> [(\[{] )
    | (?P<close> [)\]}] )
    | (?P<newline> \n )
    """,
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)
_INTERPOLATION = re.compile(r"(?<![$%])[$%]\{(?>[^{}]|\{[^{}]*+\})*+")
_FILE_CALL = re.compile(r"(?<![\w.])file(?:base64|exists|set)?\s*+\((?P<arguments>[^)]{0,200})")


def statements(text: str) -> Iterator[str]:
    """Split text after each line break that is outside of brackets, strings and comments."""
    depth = start = 0
    for token in _TOKEN.finditer(text):
        if token["open"]:
            depth += 1
        elif token["close"]:
            depth -= 1
        elif token["newline"] and depth <= 0:
            yield text[start : token.end()]
            start = token.end()
    if start < len(text):
        yield text[start:]


def without_comments(text: str) -> str:
    return _TOKEN.sub(lambda token: " " if token["comment"] else token[0], text)


def files_read(source: str) -> list[str]:
    """Return the files that a job file reads when it is parsed. A computed name is returned as its expression."""
    code = without_comments(source)
    is_literal = bytearray(len(code))  # a script in a template can have a function of the same name
    for token in _TOKEN.finditer(code):
        if token["text"]:
            is_literal[token.start() : token.end()] = b"\1" * len(token[0])
            for expression in _INTERPOLATION.finditer(code, *token.span()):
                is_literal[expression.start() : expression.end()] = bytes(len(expression[0]))
    names = []
    for call in _FILE_CALL.finditer(code):
        if not is_literal[call.start()]:
            innermost = call["arguments"].rpartition("(")[2]
            names.append("/".join(re.findall(r'"([^"]*)"', innermost)) or innermost.strip())
    return list(dict.fromkeys(names))


def as_expression(value: Any) -> str:
    """Return a JSON value as an HCL expression."""
    # `$${` and `%%{` are escapes for the literal `${` and `%{`, which would begin an expression.
    return re.sub(r"([$%])\{", r"\1\1{", json.dumps(value, ensure_ascii=False))
