"""Collects the links into the manual, each as `PAGE.md` or `PAGE.md#ANCHOR`, relative to docs/."""

from __future__ import annotations

import ast
import json
import lzma
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from snapkit._internal.procedures import PROCEDURES
from tests.conftest import ROOT

LINK = re.compile(r"docs/([\w/-]+\.md(?:#[\w-]+)?)")
PACKAGE_FILES = (".py", ".toml", ".html", ".js", ".json", ".txt", ".md")
#: The messages of 0.18.0 could put these into a plan, a journal or a timeline. Its stored files have only some.
RELEASED = {
    "broken-server.md#the-state-has-gone-back",
    "install.md#a-nomad-on-your-laptop",
    "lock-out.md#after-the-lock-out",
    "lock-out.md#without-acls",
    "procedures.md#bring-keys-to-a-server",
    "procedures.md#install-peersjson",
    "procedures.md#rejoin-a-cluster",
    "procedures.md#restart-an-agent",
    "procedures.md#start-an-empty-server",
    "reference/lock-out.md#in-several-regions",
    "reference/restore.md#a-job-stays-down",
    "reference/restore.md#node-identities",
    "restore-new-servers.md#a-client-does-not-connect",
    "restore-new-servers.md#start-the-servers",
    "sticky-data.md#a-job-runs-without-its-data",
    "sticky-data.md#delete-the-copies",
    "sticky-data.md#put-the-sticky-data-back",
    "sticky-data.md#save-the-sticky-data",
}


def anchors(text: str) -> set[str]:
    """Return the anchors that code hosts give to the headings."""
    titles = re.findall(r"^#+ (.*)$", re.sub(r"^```.*?^```$", "", text, flags=re.M | re.S), re.M)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in titles}


@cache
def message_links() -> set[str]:
    """Return the links in the package, with those that `manual_page()` and the procedures build."""
    links = {procedure.page.removeprefix("docs/") for procedure in PROCEDURES.values()}
    for path in (ROOT / "snapkit").rglob("*"):
        if path.suffix in PACKAGE_FILES:
            text = path.read_text(encoding="utf-8")
            links.update(LINK.findall(text))
            if path.suffix == ".py" and "manual_page(" in text and path.name != "manual.py":
                links.update(_manual_page_arguments(text))
    return links


def _manual_page_arguments(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "manual_page":
            page = ast.literal_eval(node.args[0])  # A computed link fails here, because no test could check it.
            if page:  # "" stands for the directory
                yield page


def notebook_cells() -> Iterator[tuple[Path, dict[str, Any]]]:
    for path in sorted(ROOT.glob("notebooks/**/*.ipynb")):
        for cell in json.loads(path.read_bytes())["cells"]:
            yield path, cell


@cache
def notebook_links() -> set[str]:
    """Return the links in the cells and in their stored outputs."""
    return {link for _, cell in notebook_cells() for link in LINK.findall(json.dumps(cell))}


@cache
def stored_links() -> set[str]:
    """Return the links in the files of all releases. Unpacked, a tar file has the text of its members."""
    links = set(RELEASED)
    for path in ROOT.glob("tests/stored/*/stored/**/*"):
        if path.is_file():
            content = lzma.decompress(path.read_bytes()) if path.suffix == ".xz" else path.read_bytes()
            links.update(LINK.findall(content.decode("ascii", errors="replace")))
    return links
