"""Renders the names in `python_names.py` as Markdown, from their signatures and docstrings."""

from __future__ import annotations

import ast
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator
from functools import cache, cached_property
from pkgutil import resolve_name
from typing import Any

from docs.python_names import INTERNAL, MEMBERS, SECTIONS

WIDTH = 88  # columns of a signature
LISTS = {"Args": "Parameters", "Raises": "Raises"}  # a docstring's section -> its title


def python_entries() -> str:
    """Return the contents, and the entry of each name."""
    contents = ["| task | names in `snapkit` |", "| --- | --- |"]
    blocks = []
    for heading, modules in SECTIONS.items():
        paths = list(_paths_in(modules))
        contents.append(f"| {heading} | {', '.join(_link(path) for path in paths if path.count('.') == 1)} |")
        blocks.append(f"## {heading}")
        for path in paths:
            anchor = f'<a id="{_anchor(path)}"></a>'  # JupyterLab derives another anchor from the heading.
            blocks += [anchor, f"### {path}", entry(path)]
    return "\n" + "\n\n".join(["\n".join(contents), *blocks]) + "\n"


def entry(path: str) -> str:
    """Return the signature and the description of a function, or of a class and its chosen members."""
    value = resolve_name(path)
    name = path.rpartition(".")[2]
    if inspect.isclass(value):
        return "\n\n".join(_class_blocks(name, value))
    return "\n\n".join([_code(_signature(name, value)), *_description(value)])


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


# -- classes


def _class_blocks(name: str, cls: type) -> Iterator[str]:
    """Yield the description of a class, a list of its simple members, and a section for each of the others."""
    members = MEMBERS.get(name, "").split()
    if has_constructor := "__init__" in members:
        members.remove("__init__")
        yield _code(_signature(f"class {name}", cls.__init__).removesuffix(" -> None"))
    yield from _description(cls)
    if bases := [base for base in _lineage(cls)[1:] if base in _paths_by_object()]:
        yield f"It extends {_link(_paths_by_object()[bases[0]])}."
    if has_constructor:
        yield from _description(cls.__init__)

    items, sections = [], []
    for member in members:
        value = inspect.getattr_static(cls, member, None)
        if isinstance(value, classmethod | staticmethod):
            value = value.__func__
        if not (inspect.isfunction(value) or isinstance(value, property | cached_property)):
            items.append(_attribute(cls, member))
        elif "\n\n" in value.__doc__:
            sections += [f"#### {name}.{member}", _code(_signature(member, value)), *_description(value)]
        else:
            items.append(f"- `{_signature(member, value, sys.maxsize)}`: {_summary(value)}")
    if items:
        yield "**Members**"
        yield "\n".join(items)
    yield from sections


@cache
def _source(cls: type) -> tuple[ast.ClassDef, list[str]]:
    """Return the definition of a class, and the lines of its module."""
    text = inspect.getsource(sys.modules[cls.__module__])
    [node] = [node for node in ast.parse(text).body if isinstance(node, ast.ClassDef) and node.name == cls.__name__]
    return node, text.splitlines()


def _lineage(cls: type) -> list[type]:
    """Return a class and its ancestors in snapkit, from the source, because a TypedDict does not keep its bases."""
    definition, _ = _source(cls)
    namespace = vars(sys.modules[cls.__module__])
    lineage = [cls]
    for node in definition.bases:
        base = namespace.get(ast.unparse(node))
        if inspect.isclass(base) and base.__module__.startswith("snapkit."):
            lineage += _lineage(base)
    return lineage


def _attribute(cls: type, name: str) -> str:
    """Return the list item of an attribute. Its text is from `Attributes` in a docstring, or else from its comment."""
    attributes = "\n".join(inspect.cleandoc(each.__doc__ or "").partition("Attributes:")[2] for each in _lineage(cls))
    described = re.search(rf"^    {name}: (.+(?:\n {{8}}.+)*)", attributes, re.M)
    for owner in _lineage(cls):
        definition, lines = _source(owner)
        for node in ast.walk(definition):
            if not isinstance(node, ast.Assign | ast.AnnAssign):
                continue
            target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
            is_field = node in definition.body
            targets = target.elts if isinstance(target, ast.Tuple) else [target]
            if (name if is_field else f"self.{name}") not in map(ast.unparse, targets):
                continue
            label = f"{name}: {ast.unparse(node.annotation)}" if isinstance(node, ast.AnnAssign) else name
            if is_field and node.value is not None and not isinstance(node.value, ast.Call):
                default = ast.unparse(node.value)
                label += "" if default in ("''", "()", "None", "True", "False") else f" = {default}"
            text = described[1] if described else _comment(node, lines)
            return f"- `{label}`: {_prose(text)}" if text else f"- `{label}`"
    raise LookupError(f"{cls.__name__} has no member {name}.")


def _comment(node: ast.stmt, lines: list[str]) -> str:
    """Return the comment after an assignment, or else the `#:` lines above it."""
    if found := re.search(r"  #:? (?!type:|noqa)(.+)", lines[node.end_lineno - 1]):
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
        if section == "Attributes":  # `_attribute()` reads those that the entry shows.
            continue
        if has_example:
            yield f"{_prose(introduction)}:"
            yield _code(textwrap.dedent(example))
        elif section in LISTS:
            yield f"**{LISTS[section]}**"
            items = [item.partition(":") for item in re.split(r"\n(?=\S)", textwrap.dedent(rest))]
            hidden = INTERNAL.get(getattr(value, "__name__", ""), ())
            yield "\n".join(f"- `{name}`: {_item_text(meaning)}" for name, _, meaning in items if name not in hidden)
        elif section in ("Returns", "Yields"):
            yield f"**{section}**"
            yield from _paragraphs(textwrap.dedent(rest))
        else:
            yield from _paragraphs(block)


def _item_text(text: str) -> str:
    """Return the text of a list item, which can end with a list of its own."""
    return "\n  - ".join(map(_prose, re.split(r"\n\s+- ", text)))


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
