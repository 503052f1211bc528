"""Renders HTML pages and notebook output from the templates in `templates/`.

Templates escape each value, and control characters become U+FFFD. So a hostile snapshot can't inject scripts.
"""

from __future__ import annotations

import html
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from functools import cache
from importlib.resources import files
from typing import TYPE_CHECKING, Any

from snapkit._internal.display.dates import format_iso, format_time
from snapkit._internal.display.text import capitalized, counted
from snapkit._internal.display.theme import notebook_css, page_css, text_colour
from snapkit._internal.shortening import shorten

if TYPE_CHECKING:
    from jinja2 import Environment

#: CSS colours for text, with a contrast of at least 4.5 to 1 on a light and on a dark page. Browsers without
#: `color-mix` show the text in its usual colour.
RED = text_colour("down")
AMBER = text_colour("impaired-text")
BLUE = text_colour("note")
GREEN = text_colour("good")
#: The colour of each word that names a state or a change.
COLOURS: Mapping[str, str] = {
    **dict.fromkeys(("added", "back", "comes back", "created", "done", "ok", "written"), GREEN),
    **dict.fromkeys(("conflict", "deleted", "error", "failed", "goes away", "removed"), RED),
    **dict.fromkeys(("changed", "changes", "warning"), AMBER),
    **dict.fromkeys(("moved", "note"), BLUE),
}

_PAGES = ("page.html", "handout.html")  # the templates of whole pages; all others are fragments
_CSS_COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
_CSS_SPACE = re.compile(r"\s*([{};,])\s*|(:) ")
_MATH = re.compile(r"[$\\]")  # each of MathJax's delimiters and escapes has one of these
_JOINER = "\N{ZERO WIDTH JOINER}"
_EMOJI = "[\u2190-\u2bff\ufe0f\U0001f000-\U0001faff]"
_JOINER_OF_EMOJI = re.compile(f"(?<={_EMOJI}){_JOINER}(?={_EMOJI})")  # elsewhere it makes different names look equal


def plain_line(text: str) -> str:
    """Return a string as one line. U+FFFD replaces control characters, including bidirectional ones."""
    if text.isprintable():
        return text
    return _JOINER.join("".join(map(_plain_character, part)) for part in _JOINER_OF_EMOJI.split(text))


def _plain_character(character: str) -> str:
    if character.isprintable():
        return character
    if character.isspace():
        return " "
    return "\N{REPLACEMENT CHARACTER}"


@cache
def _jinja_environment() -> Environment:
    import jinja2

    environment = jinja2.Environment(
        loader=jinja2.PackageLoader("snapkit._internal.display"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        finalize=lambda value: value if hasattr(value, "__html__") else plain_line(str(value)),
    )
    environment.globals["COLOURS"] = COLOURS
    environment.filters["shorten"] = shorten
    environment.filters["capitalized"] = capitalized
    environment.filters["counted"] = counted
    environment.filters["format_time"] = format_time
    return environment


def render(template: str, **values: Any) -> str:
    """Render a template as HTML."""
    rendered = _jinja_environment().get_template(template).render(values)
    return rendered if template in _PAGES else without_math(rendered)


@cache
def style_sheet(package: str, name: str) -> str:
    """Return a CSS file of a package, without its comments and its layout."""
    css = files(package).joinpath(name).read_text("utf-8")
    return _CSS_SPACE.sub(r"\1\2", _CSS_COMMENT.sub("", css)).replace(";}", "}").strip()


def display(body: str) -> str:
    """Return HTML for a notebook, with the shared style sheet. `body` has to be readable without it."""
    style = notebook_css() + style_sheet("snapkit._internal.display", "display.css")
    return f'<style>{style}</style><div class="sk">{body}</div>'


def without_math(fragment: str) -> str:
    """Return HTML that MathJax leaves alone. JupyterLab would typeset `${A}-${B}` as a formula."""
    if not _MATH.search(fragment):
        return fragment
    return f'<div class="mathjax_ignore tex2jax_ignore" style="display:contents">{fragment}</div>'


def escaped(text: str) -> str:
    """Return one line of text as HTML."""
    return html.escape(plain_line(text))


def label(text: str, colour: str = "") -> str:
    """Return a label as non-wrapping HTML; bold if it has a colour."""
    if colour:
        return f'<b style="white-space:nowrap;color:{colour}">{escaped(text)}</b>'
    return f'<span style="white-space:nowrap">{escaped(text)}</span>'


def time_element(when: datetime) -> str:
    """Return a UTC time as HTML. A script may add the reader's local time (jupyter/static/front.js, the viewer)."""
    shown = f"{format_time(when)} UTC"
    return f'<time datetime="{format_iso(when)}" style="white-space:nowrap">{shown}</time>'


def table(rows: Iterable[Sequence[str]], names: Sequence[str] = (), numbers: Collection[int] = ()) -> str:
    """Return an HTML table of cells that are already HTML. `numbers`: the positions of right-aligned columns."""
    return render("table.html", rows=rows, names=names, numbers=numbers)


def page(title: str, parts: Iterable[str], style: str = "") -> str:
    """Return an ASCII HTML page from parts that are already HTML, with an optional style sheet."""
    return as_ascii(render("page.html", title=title, parts=parts, style=page_style() + style))


def page_style() -> str:
    """Return the style sheet of a page. Its parts must not come from `display()`, which follows a notebook's theme."""
    return (
        page_css()
        + style_sheet("snapkit._internal.display", "display.css")
        + style_sheet("snapkit._internal.display", "base.css")
    )


def as_ascii(text: str) -> str:
    """Return HTML with character references, so that it can be read in any encoding."""
    return text.encode("ascii", "xmlcharrefreplace").decode("ascii")
