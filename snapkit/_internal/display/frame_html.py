"""Shows snapkit's DataFrames in a notebook: text is left-aligned, and not truncated after 50 characters."""

from __future__ import annotations

import pandas as pd
from pandas.api.types import is_numeric_dtype

from snapkit._internal.display.html import without_math

PANDAS_WIDTH = 50  # characters after which pandas truncates a string, unless the user sets `display.max_colwidth`
WIDTH = 200  # characters after which snapkit does so


def to_html(frame: pd.DataFrame) -> str | None:
    """Return pandas' HTML with a style sheet for the text columns. None if pandas renders no HTML."""
    width = pd.get_option("display.max_colwidth")
    with pd.option_context("display.max_colwidth", WIDTH if width == PANDAS_WIDTH else width):
        html: str | None = pd.DataFrame(frame)._repr_html_()  # type: ignore[operator]
    columns = [position for position, dtype in enumerate(frame.dtypes, 1) if not is_numeric_dtype(dtype)]
    if html is None or len(frame.columns) > (pd.get_option("display.max_columns") or len(frame.columns)):
        # With columns omitted, the positions would be wrong.
        return html and without_math(html)
    name = "-".join(map(str, ["snapkit", frame.index.nlevels, *columns]))
    cells = ["tbody th", "thead tr+tr th"]  # the index, and its names in the second header row
    for position in columns:
        cells += [f"td:nth-of-type({position})", f"th:nth-of-type({position + frame.index.nlevels})"]
    cells = [f".dataframe.{name} {cell}" for cell in cells]  # more specific than the rules of JupyterLab
    named = html.replace('class="dataframe"', f'class="dataframe {name}"', 1)
    return f"<style>{','.join(cells)}{{text-align:left}}</style>{without_math(named)}"
