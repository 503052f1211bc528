"""Lists the parts that today's code offers for a subject: a Python name, a command, its JSON, or a table."""

import inspect
import json
import re
import shlex
from contextlib import chdir, suppress
from pathlib import Path
from pkgutil import resolve_name

import typer.main

import snapkit
from snapkit import cli
from tests.cli import run
from tests.conftest import DATA, path_of

RECORDED = Path(__file__).with_name("previous_release.txt")


def parts_of_name(path):
    """Return the parameters as `name=`, and the members of a class with theirs, as `member` and `member.name=`."""
    value = resolve_name(path)
    parts = _parameters(value)
    for base in value.__mro__ if inspect.isclass(value) else ():
        if base.__module__.startswith("snapkit."):
            assigned = re.findall(r"\bself\.(\w+)(?:: [^=\n]+)? = ", inspect.getsource(base))
            parts |= {*vars(base), *inspect.get_annotations(base), *assigned}
            for name, member in vars(base).items():
                if inspect.isfunction(member) or isinstance(member, classmethod):
                    parts |= {f"{name}.{each}" for each in _parameters(getattr(base, name))}
    return {part for part in parts if not re.search(r"(^|\.)(_|self=)", part)}


def _parameters(function):
    with suppress(ValueError):  # Exceptions and TypedDicts have no signature.
        return {f"{name}=" for name in inspect.signature(function).parameters}
    return set()


def commands():
    """Return each command by its words, such as `snapkit fleet check`."""
    cli.load()
    found, pending = {}, [("snapkit", typer.main.get_command(cli.app.app))]
    for words, command in pending:
        found[words] = command
        pending += [(f"{words} {name}", inner) for name, inner in getattr(command, "commands", {}).items()]
    return found


def parts_of_command(words):
    """Return the options that its help lists."""
    options = [each for each in commands()[words].params if each.param_type_name == "option" and not each.hidden]
    return {name for option in options for name in (*option.opts, *option.secondary_opts)}


def parts_of_json(line):
    """Return the path of each key in the output, such as `findings.id`."""
    with chdir(DATA / "v2.0.5"):
        return set(_keys(json.loads(run(*shlex.split(line), "--json").out), ""))


def _keys(value, path):
    if isinstance(value, list):
        for item in value:
            yield from _keys(item, path)
    elif isinstance(value, dict):
        for key in filter(str.isidentifier, value):
            yield f"{path}{key}"
            yield from _keys(value[key], f"{path}{key}.")


def parts_of_table(name):
    """Return the key and the default columns."""
    with snapkit.open(path_of("every-table/every-table")) as snapshot:
        frame = snapshot[name]
    return {*frame.columns, *filter(None, frame.index.names)}


PARTS_OF = {"name": parts_of_name, "command": parts_of_command, "json": parts_of_json, "table": parts_of_table}
