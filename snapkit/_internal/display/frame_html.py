"""Shows snapkit's DataFrames in a notebook: the main columns first, text on the left, and low rows.

pandas writes the table, so its display options apply. An untrusted notebook drops style sheets, and some viewers drop
inline styles too. So a cell says in both a style and an attribute that it does not wrap.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from html import unescape
from typing import Any

import pandas as pd
from pandas.api.types import is_numeric_dtype

from snapkit._internal.display.frame_cells import (
    MAX_LENGTH,
    PANDAS_COLUMNS,
    PANDAS_LENGTH,
    UUID,
    both_ends,
    empty_caption,
    line_width,
    mask_caption,
    narrowed,
    size_caption,
    whole_numbers,
)
from snapkit._internal.display.frame_layout import display_order, layout_of, main_columns
from snapkit._internal.display.html import escaped, without_math

MAX_COLUMNS = 100  # unless the user sets `display.max_columns`. No table has as many, but a pivot table can
MAX_PROSE_LENGTH = 2_000  # characters of a cell in a table of one or two columns, which has room for sentences
SCREEN = 116  # characters that JupyterLab shows beside its file browser, on a screen of 1366 pixels
CHARACTER = 0.56  # the average width of a character, in em
MIN_WIDTH = 20  # characters of a column whose text wraps
SCROLLED_WIDTH = 60  # the same, in a table that can't fit on the screen anyway

_CELL = re.compile(r"<(?P<tag>t[dh])(?P<attributes>[^>]*)>(?P<text>[^<]*)</t[dh]>")  # pandas escapes the text
_ID = re.compile(rf"(?={UUID}$)(.{{8}})(.+)")
_SERVICE_ID = re.compile(rf"(?=_nomad-task-{UUID})(.{{20}})(.+)")
_TIME = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)([.\d]*\+00:00)")
#: The hidden end of a value has no size, but is still selected and copied. Without these rules, it is visible.
_SHORTENING = (
    ".sk-value{-webkit-user-select:all;user-select:all}"
    ".sk-value>span{font-size:0}"
    '.sk-value::after{content:"…"}'
    '.sk-shortened::after{content:" IDs and times (UTC) are shortened."}'
)


def to_html(frame: pd.DataFrame) -> str | None:
    """Return a frame as HTML. None if the user has turned that off in pandas."""
    if not pd.get_option("display.notebook_repr_html") or pd.get_option("display.large_repr") == "info":
        return _pandas_html(pd.DataFrame(frame))
    if len(frame) == 0:
        return without_math(f"<p>{escaped(empty_caption(frame))}</p>")

    max_rows = pd.get_option("display.max_rows") or len(frame)
    shown = both_ends(frame, max_rows)  # pandas still truncates these rows, but need not copy the others
    main_count = len(frame.columns)
    layout = layout_of(frame)
    if layout is not None:
        shown = shown[display_order(frame, layout)]
        main_count = len(main_columns(frame, layout))

    table = _pandas_html(shown) or ""
    table = _with_low_rows(table, _column_headings(shown), frame.index.nlevels + main_count)
    has_all_columns = len(frame.columns) <= (_max_columns() or len(frame.columns))
    style = ""
    if has_all_columns:  # otherwise the positions would be wrong
        name, style = _alignment_css(shown)
        table = table.replace('class="dataframe', f'class="dataframe {name}', 1)

    caption = []
    is_as_stored = has_all_columns and len(frame) <= max_rows and shown.columns.equals(frame.columns)
    show_dimensions = pd.get_option("display.show_dimensions")
    if show_dimensions is True or (show_dimensions and not is_as_stored):
        caption.append(size_caption(frame))
    if layout is not None and layout.hint:
        caption.append(layout.hint)
    if about_masks := mask_caption(frame, table):
        caption.append(about_masks)
    text = escaped(" ".join(caption))
    if '<span class="sk-value">' in table:
        style += _SHORTENING
        table = f'<small class="sk-shortened">{text}</small>{table}'
    elif text:
        table = f"<small>{text}</small>{table}"
    return f"<style>{style}</style>{without_math(table)}"


def _max_columns() -> int | None:
    chosen: int | None = pd.get_option("display.max_columns")
    return MAX_COLUMNS if chosen in (0, PANDAS_COLUMNS) else chosen


def _pandas_html(frame: pd.DataFrame) -> str | None:
    options: list[Any] = ["display.show_dimensions", False, "display.max_columns", _max_columns()]
    if pd.get_option("display.max_colwidth") == PANDAS_LENGTH:
        options += ["display.max_colwidth", MAX_LENGTH if len(frame.columns) > 2 else MAX_PROSE_LENGTH]
    with pd.option_context(*options), whole_numbers(frame):
        html: str | None = frame._repr_html_()  # type: ignore[operator]
    return html


def _column_headings(frame: pd.DataFrame) -> list[str]:
    names = [*frame.index.names, *frame.columns.get_level_values(-1)]
    return ["" if name is None else str(name) for name in names]


def _alignment_css(frame: pd.DataFrame) -> tuple[str, str]:
    """Return a class for the table, and the rule that aligns its text on the left."""
    positions = [position for position, dtype in enumerate(frame.dtypes, 1) if not is_numeric_dtype(dtype)]
    name = "-".join(map(str, ["snapkit", frame.index.nlevels, *positions]))
    cells = ["tbody th", "thead tr+tr th"]  # the index, and its names in the second header row
    for position in positions:
        cells += [f"td:nth-of-type({position})", f"th:nth-of-type({position + frame.index.nlevels})"]
    return name, f".dataframe.{name} :is({','.join(cells)}){{text-align:left}}"  # more specific than JupyterLab's rules


def _with_low_rows(table: str, headings: Sequence[str], main_count: int) -> str:
    """Rewrite the cells, so that text wraps only where that keeps the first `main_count` columns on the screen."""
    head, _, rest = table.partition("<tbody>")
    body, _, tail = rest.partition("</tbody>")
    rows = [list(_CELL.finditer(row)) for row in body.split("</tr>")[:-1]]
    shorten = pd.get_option("display.max_colwidth") == PANDAS_LENGTH
    count = max(map(len, rows), default=0)

    lengths = [0] * count
    for row in rows:
        # Below a cell of the index that spans several rows, a row lacks its first cells.
        for position, cell in enumerate(row, count - len(row)):
            visible, _ = _split(cell["text"], shorten)
            lengths[position] = max(lengths[position], len(unescape(visible)))
    widths = _main_widths(lengths[:main_count], headings) + lengths[main_count:]

    lines = []
    for row in rows:
        cells = [
            _cell_html(cell, widths[position], shorten=shorten, is_wide_table=count > main_count)
            for position, cell in enumerate(row, count - len(row))
        ]
        lines.append(f"<tr>{''.join(cells)}</tr>\n")
    return f"{head}<tbody>\n{''.join(lines)}</tbody>{tail}"


def _main_widths(lengths: Sequence[int], headings: Sequence[str]) -> list[int]:
    """Share the screen among the main columns, whose longest cells have these lengths."""
    widths = [max(length, len(heading)) for length, heading in zip(lengths, headings, strict=False)]
    fitted = narrowed(widths, [MIN_WIDTH] * len(widths), SCREEN)
    if line_width(fitted) <= SCREEN + MIN_WIDTH:  # the last column at least begins on the screen
        return fitted
    return [min(width, SCROLLED_WIDTH) for width in widths]


def _split(text: str, shorten: bool) -> tuple[str, str]:
    """Return the visible start of a cell, and the end that the style sheet hides."""
    for pattern in (_ID, _SERVICE_ID, _TIME):
        if shorten and (match := pattern.fullmatch(text)):
            return match[1], match[2]
    return text, ""


def _cell_html(cell: re.Match[str], width: int, *, shorten: bool, is_wide_table: bool) -> str:
    tag, attributes, text = cell.groups()
    visible, hidden = _split(text, shorten)
    if len(unescape(visible)) > width:
        if is_wide_table:  # without styles, a browser would squeeze the text to a word per line
            attributes += " nowrap"
        attributes += f' style="white-space:normal;overflow-wrap:anywhere;min-width:{width * CHARACTER + 1:.0f}em"'
    elif re.search(r"[^\w.]", text, re.ASCII):  # a single word can't wrap
        attributes += ' nowrap style="white-space:nowrap"'
    if hidden:
        text = f'<span class="sk-value">{visible}<span>{hidden}</span></span>'
    return f"<{tag}{attributes}>{text}</{tag}>"
