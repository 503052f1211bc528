"""Sphinx configuration for `make docs`."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx

import snapkit

ROOT = Path(__file__).parent.parent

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
    links["Reference"] += ["changelog", ANSWERS]
    home = {page: heading for heading, pages in links.items() for page in pages}  # the last section that links to it
    for heading, pages in links.items():
        entries = "\n".join(page for page in dict.fromkeys(pages) if home[page] == heading)
        source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {heading}\n\n{entries}\n```\n"


def setup(app: Sphinx) -> None:
    for language in ("cron", "hcl"):  # Pygments' HCL lexer supports only Terraform
        app.add_lexer(language, TextLexer)
    app.connect("source-read", add_navigation)
    app.connect("source-read", link_outside)
    app.connect("build-finished", copy_outside)
