"""Draws charts with matplotlib. They need no network, and their output is deterministic.

A chart is drawn on white. In a notebook or a page, CSS replaces its colours with those in `DARK` if the theme is dark.
A saved file and the PNG stay white.
"""

from __future__ import annotations

import os
import re
import warnings
from collections.abc import Callable, Sequence
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any

from snapkit.errors import SnapshotError, requires
from snapkit.files import atomic
from snapkit.parameters import normalize_arguments
from snapkit.report.frames import own_frame
from snapkit.report.html import escaped, plain

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

INK = "#4d4d4d"
FILL = "#4c8bf5"
BAD, WARN, GOOD, QUIET = "#c62f35", "#a86200", "#2b7f47", "#737373"  # each is readable as text on white
NOTE = "#2f6bc0"
STRONG, PALE, SHADE, PAPER = "#1a1a1a", "#e6e6e6", "#f4f4f4", "#ffffff"
FILLS = {BAD: "#f3a6a8", WARN: "#f7cf7c", GOOD: "#a8dab5", QUIET: "#d5d5d5"}  # behind text, by the colour of a state
#: A colour -> its replacement in a dark theme. All others must be visible in both themes.
DARK = {
    **{INK: "#d0d0d0", STRONG: "#ffffff", PALE: "#383838", SHADE: "#222222", PAPER: "#111111"},
    **{BAD: "#ff8585", WARN: "#e8b04e", GOOD: "#6fcf8e", QUIET: "#a3a3a3", NOTE: "#82b1ff"},
    **{FILLS[BAD]: "#7a2a2d", FILLS[WARN]: "#6e5110", FILLS[GOOD]: "#24573a", FILLS[QUIET]: "#4a4a4a"},
}
_PAINT = re.compile(rf"(fill|stroke): ({'|'.join(DARK)})(?=[^<>]*>)")  # in a tag, not in a label
WIDTH = 8.5  # inches
ROW = 0.23  # inches
IMAGE_SUFFIXES = (".svg", ".png")
#: Formats of dates for `ConciseDateFormatter`, if the ticks are years, months, days, hours, minutes or seconds.
TICKS = ("%Y", "%Y-%m", "%m-%d", "%H:%M", "%H:%M", "%H:%M:%S.%f")
FIRST = ("", "%Y", "%m-%d", "%m-%d", "%H:%M", "%H:%M:%S")  # for a tick where a new year, month, day and so on begins
AXIS = ("", "%Y", "%Y", "%Y-%m-%d UTC", "%Y-%m-%d UTC", "%Y-%m-%d UTC")  # for the text at the end of the axis
STYLE: Any = {
    **dict.fromkeys(("text.color", "axes.edgecolor", "axes.labelcolor", "xtick.color", "ytick.color"), INK),
    "font.size": 9.0,
    "font.sans-serif": ["DejaVu Sans"],
    "legend.fontsize": 8.0,
    "legend.frameon": False,
    "svg.fonttype": "none",  # text stays text: it can be searched, and the file is smaller
    "svg.hashsalt": "snapkit",
    "text.parse_math": False,  # a name can have dollar signs
    "text.usetex": False,
}
#: Removed from inline SVG: URLs, page-wide CSS rules, and IDs that two charts would share.
_NOT_INLINE = re.compile(r'<metadata>.*?</metadata>|<style.*?</style>| clip-path="[^"<>]*"|(?<=<g) id="[^"<>]*"', re.S)


class Chart:
    """A chart that a notebook shows, and that can be saved as SVG or PNG."""

    def __init__(
        self, draw: Callable[[Axes], None], height: float, title: str, data: pd.DataFrame | None = None
    ) -> None:
        self._draw = draw
        self._data = data
        self._height = height  # inches
        self._title = title

    def to_frame(self) -> pd.DataFrame:
        """Return the data that the chart shows, with the same selection and groups."""
        import pandas as pd

        return own_frame(pd.DataFrame(self._data, copy=True))

    def _repr_svg_(self) -> str:
        """Return the chart as an image. Its media query gets the colour scheme of the page that embeds it."""
        svg = self._rendered("svg").decode("utf-8")
        paints = sorted(set(_PAINT.findall(svg)))
        rules = "".join(f'[style*="{name}: {light}"]{{{name}:{DARK[light]}!important}}' for name, light in paints)
        return svg.replace("</style>", f"@media screen and (prefers-color-scheme:dark){{{rules}}}</style>", 1)

    def _repr_png_(self) -> bytes:
        """Return the chart as PNG. JupyterLab shows no SVG in an untrusted notebook until it is run."""
        rendered = self._rendered("png", dpi=100)
        from PIL import Image  # it comes with matplotlib

        file = BytesIO()  # with a palette, it takes a third of the space in a notebook
        Image.open(BytesIO(rendered)).convert("RGB").quantize(128).save(file, "png")
        return file.getvalue()

    def __repr__(self) -> str:
        return f"<Chart {self._title}>"

    def to_html(self) -> str:
        """Return the chart as an `<svg>` element for a page. It is self-contained, and shrinks to the page's width."""
        svg = _PAINT.sub(_for_both_themes, self._rendered("svg").decode("utf-8"))
        head, content = svg[svg.index("<svg") :].split(">", 1)
        box = head.partition('viewBox="')[2].partition('"')[0]
        size = f"width:{WIDTH}in;max-width:100%;height:auto;display:block"
        attributes = f'role="img" aria-label="{escaped(self._title)}" viewBox="{box}" style="{size}"'
        return f"<svg {attributes}>{_NOT_INLINE.sub('', content)}"

    @normalize_arguments
    def save(self, path: str | os.PathLike[str], *, overwrite: bool = False) -> None:
        """Write the chart to a `.svg` or `.png` file.

        Raises:
            SnapshotError: The name has another suffix, the file exists and `overwrite` is false, or matplotlib is not
                installed.
        """
        suffix = Path(path).suffix.lower()
        if suffix not in IMAGE_SUFFIXES:
            raise SnapshotError("Unsupported image format.", str(path), "Use the extension .svg or .png.")
        rendered = self._rendered(suffix.removeprefix("."))
        with atomic(path, overwrite) as file:
            file.write(rendered)

    def _rendered(self, image_format: str, dpi: int = 150) -> bytes:
        with requires("A chart", "matplotlib"):
            import matplotlib as mpl
        from matplotlib.figure import Figure

        with mpl.rc_context(STYLE), warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Glyph .* missing|Matplotlib currently does not support")  # such as CJK
            figure = Figure(figsize=(WIDTH, self._height), layout="constrained")
            axes = figure.add_subplot()
            figure.suptitle(self._title, x=0.006, ha="left", fontsize=10, fontweight="bold")
            axes.spines[["top", "right"]].set_visible(False)
            self._draw(axes)
            file = BytesIO()
            metadata = {"Date": None, "Creator": None} if image_format == "svg" else {"Software": None}
            figure.savefig(file, format=image_format, metadata=metadata, dpi=dpi)
        return file.getvalue()


def _for_both_themes(paint: re.Match[str]) -> str:
    """Return a declaration that follows the page's colour scheme, after the one for browsers that can't."""
    name, light = paint.groups()
    return f"{paint[0]}; {name}: light-dark({light},{DARK[light]})"


def date_axis(axes: Axes) -> None:
    """Label the x axis with UTC times."""
    from matplotlib.dates import DAILY, HOURLY, MINUTELY, MONTHLY, SECONDLY, AutoDateLocator, ConciseDateFormatter

    locator = AutoDateLocator(minticks=3, maxticks=6)  # type: ignore[no-untyped-call]
    # For 2.5 to 3 minutes, hours and so on, matplotlib has no interval that gives so few ticks, and would warn.
    for unit, interval in {SECONDLY: 60, MINUTELY: 60, HOURLY: 24, DAILY: 31, MONTHLY: 12}.items():
        locator.intervald[unit] = [*locator.intervald[unit], interval]
    axes.xaxis.set_major_locator(locator)
    axes.xaxis.set_major_formatter(
        ConciseDateFormatter(  # type: ignore[no-untyped-call]
            locator, formats=TICKS, zero_formats=FIRST, offset_formats=AXIS
        )
    )


def require_rows(limit: int) -> None:
    """Raise an error if a row limit is less than 1."""
    if limit < 1:
        raise SnapshotError(f"The number of rows is {limit}.", "", "Use 1 or more.")


def short(text: str, limit: int = 36) -> str:
    """Return a string from a snapshot as a label: one line, truncated in the middle, where names differ least."""
    text = plain(text)
    if len(text) <= limit:
        return text
    return f"{text[: limit // 2]}…{text[-(limit - limit // 2 - 1) :]}"


def label_rows(
    axes: Axes, left: Sequence[str], right: Sequence[tuple[str, str]] = (), positions: Sequence[float] = ()
) -> None:
    """Label the rows from the top down. They are at `positions`, or at 0, 1, … `right` has labels and their colours."""
    positions = positions or range(len(left))
    axes.set_yticks(positions, left)
    axes.set_ylim(len(left) - 0.5, -0.5)
    axes.tick_params(axis="y", length=0)
    axes.spines["left"].set_visible(False)
    for position, (text, colour) in zip(positions, right, strict=False):
        axes.text(1.015, position, text, color=colour, va="center", fontsize=8, transform=axes.get_yaxis_transform())


def empty_chart(title: str, reason: str, data: pd.DataFrame | None = None) -> Chart:
    """Return a chart that only shows why there is no data."""

    def draw(axes: Axes) -> None:
        axes.set_axis_off()
        axes.text(0, 0.5, reason, va="center")

    return Chart(draw, 0.7 + 0.16 * reason.count("\n"), title, data)
