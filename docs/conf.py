"""Sphinx configuration for `make docs`. It generates the commands' options and the Python reference's entries."""

from __future__ import annotations

import inspect
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import typer
from docutils import nodes
from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx
from sphinx.util.docutils import SphinxDirective

import snapkit
from snapkit import cli
from snapkit.cli.app import app as command

ROOT = Path(__file__).parent.parent
WIDTH = 90  # columns of the help text

project = "snapkit"
author = "the snapkit authors"
version = release = snapkit.__version__
extensions = ["myst_parser"]
source_suffix = {".md": "markdown", ".myst": "markdown"}

html_theme = "furo"
html_title = f"snapkit {release}"
html_static_path = ["_static"]
html_css_files = ["pages.css"]
html_copy_source = False
html_show_copyright = False
html_show_sphinx = False

myst_heading_anchors = 3


class Commands(SphinxDirective):
    """A section for each subcommand: its usage, description, options and examples, from `--help`."""

    def run(self) -> list[nodes.Node]:
        cli.load()
        group = typer.main.get_command(command)
        context = group.make_context("snapkit", ["--help"], resilient_parsing=True, terminal_width=WIDTH)
        return list(self._sections(group, context, "snapkit"))

    def _sections(self, group: Any, context: Any, name: str) -> Iterator[nodes.Node]:
        for word in group.list_commands(context):
            one = group.get_command(context, word)
            called = f"{name} {word}"
            inner = one.make_context(word, [], parent=context, resilient_parsing=True, terminal_width=WIDTH)
            section = nodes.section(ids=[called.replace(" ", "-")], names=[called])
            section += nodes.title(called, called)
            section += self.parse_text_to_nodes("\n".join(self._lines(one, inner)))
            if hasattr(one, "list_commands"):
                section += list(self._sections(one, inner, called))
            yield section

    def _lines(self, one: Any, context: Any) -> Iterator[str]:
        text = one.get_help(context)  # names the values of the options
        yield from ("```text", *text[: text.index("\n\n")].splitlines(), "```", "")
        yield from (markdown(inspect.cleandoc(one.help or "")), "")
        records = [(param, param.get_help_record(context)) for param in one.get_params(context)]
        rows = [
            (param.display_name_raw if param.param_type_name == "argument" else record[0], record[1])
            for param, record in records
            if record
        ]
        yield from ("| argument or option | meaning |", "| --- | --- |")
        yield from (f"| `{name.replace('|', chr(92) + '|')}` | {markdown(meaning)} |" for name, meaning in rows)
        if one.epilog and "$ snapkit" in one.epilog:
            yield from ("", "```console", *(line.strip() for line in one.epilog.splitlines() if "$ " in line), "```")


def markdown(text: str) -> str:
    """Convert help text to Markdown, with options as code."""
    parts = text.split("`")
    parts[::2] = [re.sub(r"([*_<|\\\[])", r"\\\1", part) for part in parts[::2]]
    parts[::2] = [re.sub(r"(?<!\S)--[a-z-]+", r"`\g<0>`", part) for part in parts[::2]]
    return "`".join(parts)


OUTSIDE = re.compile(r"\[([^\]]*)\]\(\.\./([^)#]+)(?:#[^)]*)?\)")  # A copy is plain text, without anchors.


def link_outside(app: Sphinx, docname: str, source: list[str]) -> None:
    """Rewrite links to project files outside docs/ so that they point to copies, or to the changelog's page."""
    source[0] = source[0].replace("](../CHANGELOG.md", "](changelog.myst")
    if "/" not in docname:  # in reference/, `../` leads to another page
        source[0] = OUTSIDE.sub(r'<a href="project/\2">\1</a>', source[0])


def copy_outside(app: Sphinx, error: Exception | None) -> None:
    """Copy the project files that pages link to."""
    for page in ROOT.glob("docs/*.md") if error is None else ():
        for _, name in OUTSIDE.findall(page.read_text(encoding="utf-8")):
            target = app.outdir / "project" / name
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, target)


def add_python_entries(app: Sphinx, docname: str, source: list[str]) -> None:
    """Replace the index of the Python reference with the entries."""
    if docname != "reference/python":
        return
    sys.path.append(str(ROOT))
    from docs.generate import MARK
    from docs.python_reference import python_entries

    source[0] = source[0].partition(MARK)[0] + python_entries()
    app.env.note_reread()  # A docstring can change while the page does not.


PAGE_LINK = re.compile(r"\]\(([\w/-]+)\.md[#)]")
#: The index does not link to the answers, because the learners' copy of the manual lacks them.
ANSWERS = "reference/course-answers"


def add_navigation(app: Sphinx, docname: str, source: list[str]) -> None:
    """Build the sidebar from the sections of the index. A code host would show a `toctree` as a code block."""
    if docname != "index":
        return
    introduction, *sections = source[0].split("\n## ")
    links = {"Start": PAGE_LINK.findall(introduction)}
    for section in sections:
        heading, _, text = section.partition("\n")
        links[heading] = PAGE_LINK.findall(text)
    links["Reference"] += ["options", "changelog", ANSWERS]
    home = {page: heading for heading, pages in links.items() for page in pages}  # the last section that links to it
    for heading, pages in links.items():
        entries = "\n".join(page for page in dict.fromkeys(pages) if home[page] == heading)
        source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {heading}\n\n{entries}\n```\n"


def setup(app: Sphinx) -> None:
    app.add_directive("commands", Commands)
    for language in ("cron", "hcl"):  # Pygments' HCL lexer supports only Terraform
        app.add_lexer(language, TextLexer)
    app.connect("source-read", add_navigation)
    app.connect("source-read", add_python_entries)
    app.connect("source-read", link_outside)
    app.connect("build-finished", copy_outside)
