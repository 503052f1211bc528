"""Finds and uses the controls of a browser, and runs the code that it writes."""

import contextlib
import html
import json
import re
from pathlib import Path
from typing import Any


def widgets(widget):
    yield widget
    for child in getattr(widget, "children", ()):
        yield from widgets(child)


def control(widget, label):
    return next(each for each in widgets(widget) if getattr(each, "description", "").startswith(label))


def text_of(widget):
    markup = " ".join(each.value for each in widgets(widget) if isinstance(getattr(each, "value", None), str))
    return html.unescape(re.sub(r"<[^>]*>", "", markup.replace("</div>", "\n")))


def select(browser, position):
    place = browser.grid.positions.tolist().index(position)
    browser.grid._receive(None, {"ask": "choose", "version": browser.grid._version, "place": place}, None)


def buttons(widget: Any) -> dict[str, Any]:
    """Return the buttons in a widget by their names."""
    found = {}
    for child in getattr(widget, "children", ()):
        if hasattr(child, "click"):
            found[child.description] = child
        found |= buttons(child)
    return found


def run(written: Any, **texts: str) -> str:
    """Run the cells of a notebook, and return its name."""
    names: dict[str, Any] = {}
    name = str(written.data["name"])
    for cell in json.loads(Path(name).read_text())["cells"]:
        if cell["cell_type"] == "code":
            source = cell["source"]
            for old, new in texts.items():
                source = source.replace(old, new)
            with contextlib.chdir(Path(name).parent):
                exec(source, names)
    return name


def run_code(code):
    *setup, last = code.splitlines()
    names = {}
    exec("\n".join(setup), names)
    return eval(last, names)


def sort_by(grid, name):
    grid._receive(None, {"ask": "sort", "column": grid.columns.index(name)}, None)
