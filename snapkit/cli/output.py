"""Prints text and JSON for all commands. `snapkit.cli.tables` prints tables.

Commands use `say()` for lines, `note()` for remarks and `print_prose()` for long text. `answer()` prints a result as
lines or as JSON. `deliver()` writes a document to standard output or to a file.
"""

from __future__ import annotations

import re
import shutil
import sys
from textwrap import fill
from typing import TYPE_CHECKING, Any

import typer

from snapkit.cli.progress import writing_to
from snapkit.errors import SnapshotError
from snapkit.progress import paused
from snapkit.report.html import brief, plain
from snapkit.report.text import printable_json

if TYPE_CHECKING:
    from pathlib import Path

    from snapkit.archive import Archive
    from snapkit.archive.records import TypeCount

PIPE_WIDTH = 160  # characters of a line for a pipe or file, as far as columns are chosen to fit


def print_text(text: str, *, err: bool = False) -> None:
    """Write text to stdout or stderr without control characters, so that no snapshot can control the terminal.

    All text of snapshots goes through this function.
    """
    if not text:
        return
    stream = sys.stderr if err else sys.stdout
    encoding = stream.encoding or "utf-8"
    text = printable(text).encode(encoding, "replace").decode(encoding)
    with writing_to(stream, text):
        stream.write(text)
        stream.flush()


def prompt(question: str) -> str:
    """Prompt on stderr, and return the user's input."""
    with paused():
        return str(typer.prompt(question, err=True))


def say(*lines: object, err: bool = False) -> None:
    """Print lines. A line feed in a value begins no new line, so no value can pretend to be a message of snapkit."""
    print_text("".join(f"{plain(str(line))}\n" for line in lines), err=err)


def note(*texts: object, kind: str = "note") -> None:
    """Print remarks to stderr, a line each."""
    say(*(f"snapkit: {kind}: {text}" for text in texts), err=True)


def printable(text: str) -> str:
    """Replace control characters, except line feeds."""
    return re.sub(r"[^ -~\n]", lambda match: match[0] if match[0].isprintable() else "\N{REPLACEMENT CHARACTER}", text)


def cell(text: str) -> str:
    """Shorten a text for a table's cell, which has one line."""
    return plain(brief(text, 2_000))


def note_warnings(archive: Archive, tallies: dict[int, TypeCount] | None = None) -> None:
    """Print the warnings about a snapshot that could be read. `tallies` has its record types: name the unknown ones."""
    from snapkit.schema.types import BY_BYTE, type_name

    for warning in archive.warnings:
        message = warning.message
        if warning.place:
            message = f"{warning.place}: {message}"
        if warning.refused:
            message += "; a server refuses this archive"
        note(message)
    for byte in sorted((tallies or {}).keys() - BY_BYTE.keys()):
        advice = "It is from Nomad Enterprise or a newer release. Its text is masked; --reveal shows it."
        note(f"record type {type_name(byte)} is not known. {advice}")


def note_decrypted(archive: Archive, target: object) -> None:
    """Say that a copy of an encrypted archive is not encrypted."""
    if archive.encrypted:
        advice = "To encrypt it: age -r RECIPIENT. Then delete the plain file."
        message = f"{archive.source} is encrypted, and {target} is not: it holds every secret in plaintext. {advice}"
        note(message, kind="warning")


def width() -> int:
    """Return the width of the terminal, or `PIPE_WIDTH` for a pipe."""
    return shutil.get_terminal_size((PIPE_WIDTH, 24)).columns


def print_prose(text: str) -> None:
    """Print text for people. A terminal gets lines that are broken between words, except commands to copy."""
    if sys.stdout.isatty():
        text = "".join(f"{_broken(line)}\n" for line in text.splitlines())
    print_text(text)


def _broken(line: str) -> str:
    """Break a line that is too long. The rest begins where its last column does."""
    room = width()
    if len(line) <= room or re.search(r"(?:^|: |`)(?:snapkit|nomad|export) ", line):  # people copy commands
        return line
    start = len(line) - len(line.lstrip())
    # A column in the right half would leave too little room for the rest.
    columns = [gap.end() for gap in re.finditer(r"\S {2,}(?=\S)", line) if gap.end() <= room // 2]
    indent = " " * max([start, *columns])
    return fill(line, room, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def form_of(json_: bool, format_: str | None) -> str:
    """Return the form of the output that `--json` and `--format` ask for."""
    if json_ and format_ not in (None, "json"):
        raise SnapshotError(f"--json contradicts --format {format_}.", advice="Use one of them.")
    if json_:
        return "json"
    return format_ or "text"


def deliver(text: str, form: str, output: Path | None, overwrite: bool) -> None:
    """Write a text to a file, or else print it. `form`: `text` is for people, and others are for programs."""
    if output is not None:
        from snapkit.files import atomic

        with atomic(output, overwrite) as file:
            file.write(text.encode("utf-8", "replace"))
    elif form == "text":
        print_prose(text)
    else:
        print_text(text)


def print_json(value: Any) -> None:
    """Print a value as JSON."""
    print_text(f"{json_text(value)}\n")


def answer(json_: bool, value: Any, *lines: object) -> None:
    """Print the value as JSON, or the lines that say the same."""
    if json_:
        print_json(value)
    else:
        say(*lines)


def json_text(value: Any) -> str:
    """Return a value as JSON that the terminal can show."""
    encoding = (sys.stdout.encoding or "").lower().replace("-", "")
    return printable_json(value, indent=2, ensure_ascii=encoding != "utf8")
