"""Renders the arguments and options of each command as Markdown, from the declarations that `--help` reads."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from typing import Any

import typer
from typer.core import TyperArgument

from snapkit import cli
from snapkit.cli.app import ORDER, app


def command_entries() -> str:
    """Return the contents, and the entry of each command, in the order of `snapkit --help`."""
    cli.load()
    group: Any = typer.main.get_command(app)
    context = typer.Context(group, info_name="snapkit")
    contents = ["| purpose | commands |", "| --- | --- |"]
    blocks: list[str] = []
    for purpose, names in ORDER.items():
        links = ", ".join(f"[`{name}`](#snapkit-{name})" for name in names)
        contents.append(f"| {purpose} | {links} |")
        for name in names:
            blocks += _entry(group.commands[name], name, context, "##")
    return "\n" + "\n\n".join(["\n".join(contents), *blocks]) + "\n"


def _entry(command: Any, name: str, parent: typer.Context, level: str) -> Iterator[str]:
    """Yield the usage, the description, the parameters and the examples of a command, and then its subcommands."""
    context = typer.Context(command, parent=parent, info_name=name)
    path = context.command_path
    yield f'<a id="{path.replace(" ", "-")}"></a>'  # JupyterLab derives another anchor from the heading.
    yield f"{level} {path}"
    yield _code([" ".join([path, *command.collect_usage_pieces(context)])])
    yield from map(_prose, inspect.cleandoc(command.help).split("\n\n"))
    if rows := list(_parameter_rows(command, context)):
        yield "\n".join(["| argument or option | meaning |", "| --- | --- |", *rows])
    if examples := re.findall(r"^ *\$ (.+)", command.epilog or "", re.M):
        yield "For example:"
        yield _code(examples)
    for inner_name, inner in getattr(command, "commands", {}).items():
        if not inner.hidden:
            yield from _entry(inner, inner_name, context, f"{level}#")


def _parameter_rows(command: Any, context: typer.Context) -> Iterator[str]:
    for parameter in command.params:
        if parameter.hidden:
            continue
        name, meaning = parameter.get_help_record(context)
        if isinstance(parameter, TyperArgument):
            name = parameter.display_name_raw
        cells = [f"`{name}`", _prose(meaning)]
        yield "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def _code(lines: list[str]) -> str:
    return "\n".join(["```text", *lines, "```"])  # The tests would run a block that is marked `console`.


def _prose(text: str) -> str:
    """Return help text as one line of Markdown, with options as code."""
    parts = " ".join(text.replace("\b", "").split()).split("`")
    parts[::2] = [re.sub(r"([*<\\\[$])", r"\\\1", part) for part in parts[::2]]
    parts[::2] = [re.sub(r"(?<![^\s(])--[a-z][a-z-]*", r"`\g<0>`", part) for part in parts[::2]]
    return "`".join(parts)
