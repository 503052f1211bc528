"""The layout of an outcome."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import key_text, listed
from snapkit.restore.screens.lines import Line, laid_out

#: A whole command in a sentence, with the punctuation after it. One with a placeholder can't be pasted.
_COMMAND = re.compile(r"`(?![^`]* (?:FILE|DIRECTORY)\b)((?:nomad|snapkit|echo) [^`]* [^`]*)`[.,]?")


@dataclass(frozen=True, slots=True)
class OutcomeScreen:
    """The parts, in their order."""

    result: Sequence[Line]  # the answer, and the jobs that are not back
    warnings: Sequence[Line]
    closing: Sequence[Line]
    steps: Sequence[Line]
    commands: Sequence[str]  # the long ones, to which the steps refer

    def lines(self, *, file: Path | None = None, width: int = 0) -> list[str]:
        """Return the screen as text. `file` has the long commands, and is named in their place."""
        lines = []
        for part in filter(None, (self.result, self.warnings, self.closing, self.steps)):
            lines += ["", *laid_out(part, width)]
        if file is not None:
            lines.append(f"The commands are in {file}")
        elif self.commands:
            lines += ["", *self.commands]
        return [plain_line(line) for line in lines]


def short_names(jobs: Iterable[tuple[str, str]], most: int) -> str:
    """List jobs, without the default namespace."""
    names = [name if namespace == "default" else key_text((namespace, name)) for namespace, name in jobs]
    return listed(names, most)


def with_commands_apart(line: Line, names: str) -> Iterator[Line]:
    """Give each command in a sentence its own line. `names` has all text from the cluster that it may quote."""
    if "`" in names:  # Such a name could pose as a command.
        yield line
        return
    first, *rest = _COMMAND.split(line.text)
    yield Line(first.rstrip(), line.kind)
    for command, text in zip(rest[::2], rest[1::2], strict=True):
        yield Line(command, "command")
        if text.strip():
            yield Line(text.strip(), "item")
