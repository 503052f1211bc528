"""Renders the names in `python_names.py` as Markdown, from their signatures and docstrings."""

from __future__ import annotations

import ast
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import is_dataclass
from functools import cache, cached_property
from pkgutil import resolve_name
from typing import Any, is_typeddict

from docs.python_names import CORE, INTERNAL, RESULTS, SECTIONS

WIDTH = 88  # columns of a signature
LISTS = {"Args": "Parameters", "Attributes": "Attributes", "Raises": "Raises"}  # a docstring's section -> its title


def python_reference() -> str:
    """Return the contents, and an entry for each name."""
    contents = ["| topic | names in `snapkit` |", "| --- | --- |"]
    blocks = []
    for heading, modules in SECTIONS.items():
        names = list(_paths_in(modules))
        links = [_link(name) for name in names if name.count(".") == 1]
        if links:
            contents.append(f"| {heading} | {', '.join(links)} |")
        blocks.append(f"## {heading}")
        for name in names:
            blocks += _entry(name, is_core=heading == CORE)
    return "\n" + "\n\n".join(["\n".join(contents), *blocks]) + "\n"


def _paths_in(modules: dict[str, str]) -> Iterator[str]:
    for module, names in modules.items():
        yield from (f"{module}.{name}" for name in names.split())


@cache
def _paths_by_object() -> dict[Any, str]:
    """Return the path of each function and class, which is the heading of its entry."""
    return {resolve_name(path): path for modules in SECTIONS.values() for path in _paths_in(modules)}


def _link(path: str) -> str:
    return f"[`{path.rpartition('.')[2]}`](#{_anchor(path)})"


def _anchor(path: str) -> str:
    """Return the anchor that code hosts give to the heading of an entry."""
    return path.replace(".", "").lower()


def _entry(path: str, is_core: bool) -> Iterator[str]:
    value = resolve_name(path)
    name = path.rpartition(".")[2]
    yield f'<a id="{_anchor(path)}"></a>'  # JupyterLab derives another anchor from the heading.
    yield f"### {path}"
    if inspect.isclass(value):
        yield from _class_blocks(name, value, is_core)
    else:
        yield _code(_signature(name, value))
        yield from _description(value)


# -- classes


def _class_blocks(name: str, cls: type, is_core: bool) -> Iterator[str]:
    """Yield the description of a class. Outside the core, a member has only its signature and its summary."""
    constructor = cls.__init__
    is_result = name in RESULTS or issubclass(cls, Exception)
    has_constructor = inspect.isfunction(constructor) and not is_dataclass(cls) and not is_result
    if has_constructor:
        yield _code(_signature(f"class {name}", constructor).removesuffix(" -> None"))
    yield from _description(cls)
    if has_constructor and "__init__" in vars(cls):
        yield from _description(constructor)
    for base in _bases(cls):
        if base in _paths_by_object():
            yield f"It extends {_link(_paths_by_object()[base])}."

    items = list(_fields(cls))
    sections = []
    for member, value in _members(cls).items():
        has_details = "\n\n" in value.__doc__
        if is_core and has_details:
            sections += [f"#### {name}.{member}", _code(_signature(member, value)), *_description(value)]
        else:
            items.append(f"- `{_signature(member, value, sys.maxsize)}`: {_summary(value)}")
    if items:
        yield "**Members**"
        yield "\n".join(items)
    yield from sections


def _members(cls: type) -> dict[str, Any]:
    """Return the public methods and properties that have a docstring, and the steps that a runbook inherits."""
    members = {}
    for base in cls.__bases__:
        if base not in _paths_by_object():
            members |= {name: value for name, value in _members(base).items() if _is_step(value)}
    for name, value in vars(cls).items():
        if isinstance(value, classmethod | staticmethod):
            value = value.__func__
        is_member = inspect.isfunction(value) or isinstance(value, property | cached_property)
        if is_member and value.__doc__ and not name.startswith("_"):
            members[name] = value
    return members


def _is_step(member: Any) -> bool:
    return hasattr(member, "__wrapped__") and inspect.signature(member).return_annotation == "Verdict"


@cache
def _source(cls: type) -> tuple[ast.ClassDef, list[str]]:
    """Return the definition of a class, and the lines of its module."""
    text = inspect.getsource(sys.modules[cls.__module__])
    [node] = [node for node in ast.parse(text).body if isinstance(node, ast.ClassDef) and node.name == cls.__name__]
    return node, text.splitlines()


def _bases(cls: type) -> list[Any]:
    """Return the bases that the definition names. A TypedDict does not keep them."""
    definition, _ = _source(cls)
    namespace = vars(sys.modules[cls.__module__])
    return [namespace.get(ast.unparse(base)) for base in definition.bases]


def _fields(cls: type) -> Iterator[str]:
    """Yield a list item for each field of a record, and for each other attribute that has a `#:` comment."""
    for base in filter(is_typeddict, _bases(cls)):
        if base not in _paths_by_object():
            yield from _fields(base)
    definition, lines = _source(cls)
    is_record = is_dataclass(cls) or issubclass(cls, tuple | dict)
    for node in ast.walk(definition):
        if not isinstance(node, ast.Assign | ast.AnnAssign):
            continue
        target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
        name = ast.unparse(target).removeprefix("self.")
        is_field = is_record and isinstance(node, ast.AnnAssign) and node in definition.body
        comment = _comment(node, lines, "#:?" if is_field else "#:")
        is_in_docstring = re.search(rf"^ +{re.escape(name)}: ", cls.__doc__ or "", re.M)
        if name.startswith("_") or is_in_docstring or not (is_field or comment):
            continue
        if isinstance(node, ast.AnnAssign):
            name += f": {ast.unparse(node.annotation)}"
        if is_field and node.value is not None and not isinstance(node.value, ast.Call):
            name += f" = {ast.unparse(node.value)}"
        yield f"- `{name}`: {_prose(comment)}" if comment else f"- `{name}`"


def _comment(node: ast.stmt, lines: list[str], mark: str) -> str:
    """Return the comment after an assignment, or else the `#:` lines above it."""
    if found := re.search(rf"  {mark} (?!type:|noqa)(.+)", lines[node.end_lineno - 1]):
        return found[1]
    above: list[str] = []
    for line in reversed(lines[: node.lineno - 1]):
        if not line.lstrip().startswith("#:"):
            break
        above.insert(0, line.lstrip().removeprefix("#:"))
    return " ".join(above)


# -- signatures


class _Text(str):
    """Text that a signature shows without quotes."""

    __slots__ = ()
    __repr__ = str.__str__


def _signature(name: str, function: Any, width: int = WIDTH) -> str:
    """Return a signature in one line, or with a line for each parameter if it is too wide."""
    if isinstance(function, property | cached_property):
        getter = function.fget if isinstance(function, property) else function.func
        return f"{name}: {inspect.signature(getter).return_annotation}"
    signature = inspect.signature(function)
    parts: list[str] = []
    for parameter in signature.parameters.values():
        if parameter.name in ("self", "cls", *INTERNAL.get(name, ())):
            continue
        if parameter.kind is parameter.KEYWORD_ONLY and not any(part.startswith("*") for part in parts):
            parts.append("*")
        parts.append(_parameter(parameter))
    result = f" -> {signature.return_annotation}"
    line = f"{name}({', '.join(parts)}){result}"
    if len(line) <= width:
        return line
    return "\n".join([f"{name}(", *(f"    {part}," for part in parts), f"){result}"])


def _parameter(parameter: inspect.Parameter) -> str:
    default = parameter.default
    if default is not parameter.empty and not isinstance(default, str | bytes | int | float | tuple | None):
        default = _Text("...")  # Its repr can be long, or have an address.
    return str(parameter.replace(annotation=_Text(parameter.annotation), default=default))


def _code(text: str) -> str:
    return f"```py\n{text}\n```"  # The tests would run a block that is marked `python`.


# -- docstrings


def _summary(value: Any) -> str:
    return _prose(inspect.cleandoc(value.__doc__).partition("\n\n")[0])


def _description(value: Any) -> Iterator[str]:
    """Yield the Markdown blocks of a docstring in Google's style."""
    docstring = inspect.cleandoc(value.__doc__ or "")
    for block in filter(None, re.split(r"\n\n(?=\S)", docstring)):
        introduction, has_example, example = block.partition("::\n\n")
        first_line, _, rest = block.partition("\n")
        section = first_line.removesuffix(":")
        if has_example:
            yield f"{_prose(introduction)}:"
            yield _code(textwrap.dedent(example))
        elif section in LISTS:
            yield f"**{LISTS[section]}**"
            items = [item.partition(":") for item in re.split(r"\n(?=\S)", textwrap.dedent(rest))]
            yield "\n".join(f"- `{name}`: {_prose(meaning)}" for name, _, meaning in items)
        elif section in ("Returns", "Yields"):
            yield f"**{section}**"
            yield from _paragraphs(textwrap.dedent(rest))
        else:
            yield from _paragraphs(block)


def _paragraphs(text: str) -> Iterator[str]:
    for paragraph in text.split("\n\n"):
        if paragraph.startswith("    "):
            yield _code(textwrap.dedent(paragraph))
        else:
            yield "\n".join(map(_prose, re.split(r"\n(?=- |\|)", paragraph)))  # Items and rows keep their lines.


def _prose(text: str) -> str:
    """Return text as one line of Markdown, in which only backticks have a meaning."""
    parts = " ".join(text.split()).split("`")
    parts[::2] = [re.sub(r"([*<\\\[$])", r"\\\1", part) for part in parts[::2]]
    return "`".join(parts)
