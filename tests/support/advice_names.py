"""Finds the names in snapkit's messages that a user can't call, type, click or open.

A message is a string in the package that is no docstring, a value in a TOML file, or the text of a template. A Python
name exists only if it is in the Python reference, or is a member of one of its classes.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import json
import re
import runpy
import tomllib
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

import pandas as pd
import typer

import snapkit
from snapkit import cli
from snapkit.cli.app import app
from tests.conftest import ROOT
from tests.support.manual_links import LINK, anchors

PACKAGE = ROOT / "snapkit"
#: The variables that messages use for instances.
INSTANCES = {"snap": "Snapshot", "client": "Client", "plan": "Plan", "changes": "Changes", "catalog": "Catalog"}
INSTANCES |= {"exercise": "LiveExercise"}
#: Python's, an option that `snapkit lab` passes on to Jupyter, a shell function, and the arguments of pandas' plots.
NOT_OURS = {"timedelta()", "--allow-root", "replace_allocations()", "y="}
#: A message that runs one of these can have its options.
OTHER_PROGRAMS = re.compile(r"\b(age|aws|chown|curl|docker|journalctl|jupyter|mv|papermill|pip|rsync|systemctl|tar) ")
#: The parameters of a notebook are in backticks, after one of these words.
PARAMETER = re.compile(r"\b(?:[Ss]et|[Pp]arameter) `([a-z_]+)(?: = \w+)?`")


class Message(NamedTuple):
    text: str
    file: str = ""  # relative to the package
    front_end: str = ""  # its key in remedies.toml


def messages() -> Iterator[Message]:
    """Yield the texts that have several words. Others are keys and patterns."""
    for path in sorted(PACKAGE.rglob("*")):
        file = path.relative_to(PACKAGE).as_posix()
        if path.suffix == ".py":
            found = (Message(text, file) for text in _strings(ast.parse(path.read_bytes())))
            yield from (each for each in found if re.search(r"[a-z]+ [a-z`-]|^snapkit\.", each.text))
        elif path.suffix == ".toml":
            yield from (Message(text, file, key) for key, text in _values("", tomllib.loads(path.read_text("utf-8"))))
        elif path.suffix == ".html":
            markup = r"<(style|script).*?</\1>|{{.*?}}|{[%#].*?[%#]}|<[^>]*>"
            yield Message(re.sub(markup, " ", path.read_text("utf-8"), flags=re.S), file)


def _strings(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.JoinedStr):
        yield "".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in node.values)
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from _strings(child)


def _values(key: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield key, value
    elif isinstance(value, dict | list):
        for name, item in value.items() if isinstance(value, dict) else ((key, item) for item in value):
            yield from _values(name, item)


def wrong_names(message: Message) -> list[str]:
    """Return the names in a message that don't exist."""
    finders = (_calls, _members, _keywords, _commands, _options, _checks, _runbook_names, _labels, _links)
    return [name for find in finders for name, exists in find(message) if not exists and name not in NOT_OURS]


Found = Iterator[tuple[str, bool]]  # each name, and whether it exists

# -- Python


@cache
def _public() -> dict[str, Any]:
    sections = runpy.run_path(str(ROOT / "docs/python_names.py"))["SECTIONS"]
    modules = [pair for section in sections.values() for pair in section.items()]
    return {name: getattr(import_module(module), name) for module, names in modules for name in names.split()}


@cache
def _methods() -> dict[str, list[Any]]:
    """Return the public functions and the methods of the public classes, by name."""
    methods = {name: [each] for name, each in _public().items()}
    for owner in filter(inspect.isclass, _public().values()):
        for name, method in inspect.getmembers(owner, inspect.isroutine):
            if not name.startswith("_"):
                methods.setdefault(name, []).append(method)
    return methods


def _parameters(function: Any) -> set[str]:
    """Return its keywords, with those of `**options: Unpack[RestoreOptions]`, or of a base class."""
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):  # a cached property, or a built-in
        return set()
    names = set(signature.parameters)
    for options in re.findall(r"Unpack\[(\w+)]", str(signature)):
        names.update(getattr(_public().get(options), "__annotations__", ()))
    return names


@cache
def _all_parameters() -> set[str]:
    return {name for functions in _methods().values() for function in functions for name in _parameters(function)}


def _owner(name: str) -> Any:
    return snapkit if name == "snapkit" else _public().get(INSTANCES.get(name, name))


def _calls(message: Message) -> Found:
    """Find `name()`, and a call with arguments if it has an owner or a keyword. Other calls may be SQL."""
    for owner, name, arguments in re.findall(r"(?<![\w.\\])(?:(\w+)\.)?(\w\w+)\(([^()]*)\)", message.text):
        keywords = re.findall(r"(?:^|, )(\w+)=", arguments)
        if target := _owner(owner):
            functions = [getattr(target, name)] if hasattr(target, name) else []
        elif owner or (arguments and not keywords) or any(hasattr(each, name) for each in (builtins, pd.DataFrame)):
            continue
        else:
            functions = _methods().get(name, [])
        if message.front_end == "wizard" and "method" in message.text:
            functions = [getattr(snapkit.RestoreWizard, name)] if hasattr(snapkit.RestoreWizard, name) else []
        yield f"{name}()", bool(functions)
        for keyword in keywords if functions else ():
            yield f"{name}({keyword}=)", any(keyword in _parameters(function) for function in functions)


def _members(message: Message) -> Found:
    for owner, name in re.findall(r"`(\w+)\.([a-z_]+)`", message.text):
        target = _owner(owner)
        if target is snapkit:
            yield f"{owner}.{name}", hasattr(snapkit, name)
        elif inspect.isclass(target) and owner != "Meta":  # That is also a field of Nomad.
            is_attribute = re.search(rf"^    {name}:|self\.{name}\b", inspect.getsource(target), re.M)
            yield f"{owner}.{name}", hasattr(target, name) or bool(is_attribute)


def _keywords(message: Message) -> Found:
    """Find `pass overwrite=True`, and `call resume_restore() with accept=[…]`."""
    for sentence in message.text.split(". "):
        called = re.search(r"(\w+)\(\) with ", sentence)
        function = "RestoreWizard" if re.search(r"wizard (again )?with ", sentence) else called and called[1]
        for keyword in re.findall(r"(?:with|pass|Pass|and|in|out|set|only|Use) `?([a-z_]+)=", sentence):
            if function in _public():
                yield f"{function}({keyword}=)", keyword in _parameters(_public()[function])
            else:
                yield f"{keyword}=", keyword in _all_parameters()


# -- the command line


@cache
def _command_options() -> dict[str, set[str]]:
    """Return the options of each command, such as `fleet check`. Those of snapkit itself are under ""."""
    cli.load()
    options = {}
    pending: list[tuple[str, Any]] = [("", typer.main.get_command(app))]
    while pending:
        path, command = pending.pop()
        options[path] = {"--help"} | {name for each in command.params for name in (*each.opts, *each.secondary_opts)}
        pending += [(f"{path} {name}".strip(), each) for name, each in getattr(command, "commands", {}).items()]
    return options


def _commands(message: Message) -> Found:
    known = _command_options()
    text = message.text.replace("{resume_command}", "snapkit restore --resume JOURNAL")
    for line in re.findall(r"`snapkit ([a-z]+(?: [^`]*)?)`", text):
        first, *rest = re.split(r"[|;&]", line)[0].split()
        has_subcommands = any(name.startswith(f"{first} ") for name in known)
        command = f"{first} {rest[0]}" if has_subcommands and rest and rest[0].isalpha() else first
        yield f"snapkit {command}", command in known
        for option in re.findall(r" (--?[a-z][a-z-]*)", " ".join(["", *rest])) if command in known else ():
            yield f"snapkit {command} {option}", option in known[command]


def _options(message: Message) -> Found:
    """Find the options outside of commands. In the module of a command, they are its own, unless another is named."""
    text = re.sub(r"`(snapkit|{resume_command}) [^`]*`", "", message.text)
    if OTHER_PROGRAMS.search(text):
        return
    own = message.file.removeprefix("cli/commands/").removesuffix(".py")
    known = _command_options()
    named = {own, "", *re.findall(r"[a-z]+", message.text)}
    commands = [name for name in known if not own or own not in known or name.partition(" ")[0] in named]
    for option in re.findall(r"(?<![\w-])--[a-z][a-z-]*[a-z]\b(?![…:-])", text):
        yield option, any(option in known[name] for name in commands)


# -- checks, runbooks, the wizard and the manual


@cache
def _check_ids() -> set[str]:
    files = [tomllib.loads(path.read_text("utf-8")) for path in PACKAGE.rglob("checks.toml")]
    return {value for file in files for key, value in _values("", file) if key == "id"}


def _checks(message: Message) -> Found:
    families = {check.partition(".")[0] for check in _check_ids()}
    for family, name in re.findall(r"(?<![\w./-])([a-z]+)\.([a-z]+(?:-[a-z]+)+)(?![\w*-]|\.\w)", message.text):
        if family in families:
            yield f"{family}.{name}", f"{family}.{name}" in _check_ids()


@cache
def _runbooks() -> dict[str, tuple[str, set[str]]]:
    """Return the text and the parameters of each runbook."""
    runbooks = {}
    for path in ROOT.glob("notebooks/runbooks/*.ipynb"):
        cells = json.loads(path.read_bytes())["cells"]
        (first,) = ("".join(cell["source"]) for cell in cells if "parameters" in cell["metadata"].get("tags", ()))
        text = "\n".join("".join(cell["source"]) for cell in cells)
        runbooks[path.stem] = text, set(re.findall(r"^(\w+) = ", first, re.M))
    return runbooks


def _runbook_names(message: Message) -> Found:
    """Find runbooks and their parameters. In the module of a runbook, they are its own."""
    for name in re.findall(r"\brunbook `?([a-z]+(?:-[a-z]+)+)", message.text):
        yield name, name in _runbooks()
    if message.front_end == "runbook" or message.file.startswith("runbooks/"):
        own = [name for name in _runbooks() if name.replace("-", "_") in message.file] or _runbooks()
        for name in PARAMETER.findall(message.text):
            yield f"`{name}`", any(name in _runbooks()[runbook][1] for runbook in own)


@cache
def _wizard_strings() -> set[str]:
    files = [PACKAGE / "jupyter/wizard.py", *PACKAGE.glob("restore/screens/*.py")]
    strings = {text for path in files for text in _strings(ast.parse(path.read_bytes()))}
    templates = " ".join(path.read_text("utf-8") for path in PACKAGE.rglob("*.html"))
    return strings.union(re.findall(r"<summary>([^<{]+)", templates))


def _labels(message: Message) -> Found:
    for label in re.findall(r"“([^”{…]+)”", message.text):
        if message.front_end == "wizard":
            yield label, label in _wizard_strings()
        elif message.front_end == "runbook":
            yield label, any(re.search(rf"^#+ (\d+\. )?{label}$", text, re.M) for text, _ in _runbooks().values())


def _links(message: Message) -> Found:
    for link in LINK.findall(message.text):
        page, _, anchor = link.partition("#")
        path = ROOT / "docs" / page
        yield link, path.is_file() and (not anchor or anchor in anchors(path.read_text("utf-8")))
