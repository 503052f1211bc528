"""Renders charts with matplotlib. They need no network, and their output is deterministic.

A chart is drawn on white. In a notebook or a page, CSS replaces its colours with those in `DARK` if the theme is dark.
A saved file and the PNG stay white.
"""

from __future__ import annotations

import os
import re
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from snapkit._internal.display import theme
from snapkit._internal.display.frames import own_frame
from snapkit._internal.display.html import escaped, plain_line
from snapkit._internal.display.text import counted
from snapkit._internal.files import atomic
from snapkit._internal.parameters import normalize_arguments
from snapkit.archive.outputs import refuse_backup
from snapkit.errors import SnapshotError, requires
from snapkit.investigate.charts.canvas import LABEL, LEFT, PAINT, PIXELS_PER_INCH, POINT, SMALL, TITLE, WIDTH, Canvas
from snapkit.investigate.charts.fonts import add_fallbacks
from snapkit.investigate.charts.labels import FAMILY

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

#: A colour -> its replacement in a dark theme.
DARK = dict(theme.PALETTE.values())
IMAGE_SUFFIXES = (".svg", ".png")
FILE_DPI = 2 * PIXELS_PER_INCH  # a saved PNG is as wide as a Full HD slide
STYLE: Any = {
    **dict.fromkeys(("text.color", "axes.labelcolor", "xtick.labelcolor", "ytick.labelcolor"), PAINT["soft"]),
    **dict.fromkeys(("axes.edgecolor", "xtick.color", "ytick.color"), PAINT["faint"]),
    **dict.fromkeys(("figure.facecolor", "axes.facecolor"), PAINT["paper"]),
    **dict.fromkeys(("font.size", "xtick.labelsize", "ytick.labelsize"), SMALL.size * POINT),
    "axes.grid": False,
    "figure.autolayout": False,
    "figure.constrained_layout.use": False,
    "font.family": [FAMILY],
    "legend.frameon": False,
    "savefig.bbox": None,
    "savefig.facecolor": "auto",
    "svg.fonttype": "none",  # text stays text: it can be searched, and the file is smaller
    "svg.hashsalt": "snapkit",
    "text.parse_math": False,  # a name can have dollar signs
    "text.usetex": False,
}
# These match in a tag, not in a label.
_PAINT = re.compile(rf"(fill|stroke): ({'|'.join(DARK)})(?=[^<>]*>)")
_FAMILY = re.compile(rf"'{FAMILY}'(?=[^<>]*>)")
#: Removed from inline SVG: URLs, page-wide CSS rules, and IDs that two charts would share.
_NOT_INLINE = re.compile(r'<metadata>.*?</metadata>|<style.*?</style>| clip-path="[^"<>]*"|(?<=<g) id="[^"<>]*"', re.S)


class Chart:
    """A chart that a notebook shows, and that can be saved as SVG or PNG."""

    def __init__(
        self, draw: Callable[[Axes], None], height: float, title: str, data: pd.DataFrame | None = None
    ) -> None:
        self._data = data
        self._title = title
        self._figure: Figure | None = None  # once the user has asked for it
        self._without_font: frozenset[str] = frozenset()  # the characters that a PNG shows as boxes
        self._has_warned = False
        self._fill: Callable[[Figure], None] = lambda figure: _fill_with_axes(figure, draw, height, title)

    @property
    def figure(self) -> Figure:
        """The matplotlib figure. If you change it, the chart is shown and saved with your changes.

        Raises:
            SnapshotError: matplotlib is not installed.
        """
        with _chart_style():
            self._figure = self._current_figure()
            self._without_font = add_fallbacks(self._figure)
        self._warn_about_fonts(stacklevel=3)
        return self._figure

    def to_frame(self) -> pd.DataFrame:
        """Return the data of the chart."""
        import pandas as pd

        return own_frame(pd.DataFrame(self._data, copy=True))

    def _repr_mimebundle_(self, include: object = None, exclude: object = None) -> dict[str, str | bytes]:
        """Return all formats from one figure. IPython would otherwise draw it for each of them."""
        with _chart_style():
            figure = self._current_figure()
        svg = self._svg_image(figure)  # first, because the PNG adds this machine's fonts to the figure
        return {"text/html": self._img_element(svg), "image/svg+xml": svg, "image/png": self._png_image(figure)}

    def _repr_html_(self) -> str:
        return self._img_element(self._svg_image())

    def _repr_svg_(self) -> str:
        return self._svg_image()

    def _repr_png_(self) -> bytes:
        return self._png_image()

    def _img_element(self, svg: str) -> str:
        """Return the image in an element that shrinks to the cell's width. JupyterLab does not shrink a bare SVG."""
        one_line = " ".join(svg.split())
        source = quote(one_line, safe=' "/:;=,()')
        return f'<img alt="{escaped(self._title)}" style="max-width:100%" src=\'data:image/svg+xml,{source}\'>'

    def _svg_image(self, figure: Figure | None = None) -> str:
        """Return the chart as an image. Its media query gets the colour scheme of the page that embeds it."""
        svg = self._svg_for_browser(figure)
        paints = sorted(set(_PAINT.findall(svg)))
        rules = "".join(f'[style*="{name}: {light}"]{{{name}:{DARK[light]}!important}}' for name, light in paints)
        return svg.replace("</style>", f"@media screen and (prefers-color-scheme:dark){{{rules}}}</style>", 1)

    def _png_image(self, figure: Figure | None = None) -> bytes:
        """Return the chart as PNG, for viewers that show neither HTML nor SVG."""
        rendered = self._render_image("png", figure, dpi=PIXELS_PER_INCH)
        from PIL import Image  # it comes with matplotlib

        file = BytesIO()  # with a palette, it takes a third of the space in a notebook
        Image.open(BytesIO(rendered)).convert("RGB").quantize(128).save(file, "png")
        return file.getvalue()

    def __repr__(self) -> str:
        return plain_line(f"<Chart {self._title}>")

    def to_html(self) -> str:
        """Return the chart as an `<svg>` element for a page. It is self-contained, and shrinks to the page's width."""
        svg = _PAINT.sub(_for_both_themes, self._svg_for_browser())
        head, content = svg[svg.index("<svg") :].split(">", 1)
        box = head.partition('viewBox="')[2].partition('"')[0]
        width = head.partition('width="')[2].partition('"')[0]
        size = f"width:{width};max-width:100%;height:auto;display:block"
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
        refuse_backup(path, overwrite)
        rendered = self._render_image(suffix.removeprefix("."))
        with atomic(path, overwrite) as file:
            file.write(rendered)
        if suffix == ".png":
            self._warn_about_fonts(stacklevel=4)  # above the decorator

    def _warn_about_fonts(self, stacklevel: int) -> None:
        if not self._without_font or self._has_warned:
            return
        self._has_warned = True
        count = counted(len(self._without_font), "character")
        examples = plain_line("".join(sorted(self._without_font)[:5]))
        problem = f"No installed font has {count} of this chart, such as {examples}, so a PNG shows boxes."
        warnings.warn(f"{problem} Install a font like Noto Sans CJK, or save the chart as SVG.", stacklevel=stacklevel)

    def _svg_for_browser(self, figure: Figure | None = None) -> str:
        """Return the SVG with the fonts of the page around it."""
        svg = self._render_image("svg", figure).decode("utf-8")
        families = ",".join(f"'{family}'" for family in theme.SANS)
        return _FAMILY.sub(f"{families},sans-serif", svg)

    def _render_image(self, image_format: str, figure: Figure | None = None, dpi: int = FILE_DPI) -> bytes:
        file = BytesIO()
        metadata = {"Date": None, "Creator": None} if image_format == "svg" else {"Software": None}
        with _chart_style():
            if figure is None:
                figure = self._current_figure()
            if image_format == "png":  # The viewer of an SVG has its own fallbacks.
                self._without_font = add_fallbacks(figure)
            figure.savefig(file, format=image_format, metadata=metadata, dpi=dpi)
        return file.getvalue()

    def _current_figure(self) -> Figure:
        from matplotlib.figure import Figure

        if self._figure is not None:
            return self._figure
        figure = Figure()
        self._fill(figure)
        return figure


def canvas_chart(draw: Callable[[Canvas], float], title: str, subtitle: str, data: pd.DataFrame | None) -> Chart:
    """Return a chart that is drawn on a canvas. `draw` starts at `Canvas.top`, and returns where its content ends."""

    def fill(figure: Figure) -> None:
        canvas = Canvas(figure)
        canvas.heading(title, subtitle)
        canvas.finish(draw(canvas))

    chart = Chart(lambda _: None, 0, title, data)
    chart._fill = fill
    return chart


def empty_chart(title: str, reason: str, data: pd.DataFrame | None = None) -> Chart:
    """Return a chart that only shows why there is no data."""

    def draw(canvas: Canvas) -> float:
        canvas.text(LEFT, canvas.top, reason, "soft", LABEL)
        return canvas.top + 8

    return canvas_chart(draw, title, "", data)


def require_rows(limit: int) -> None:
    """Raise an error if a row limit is less than 1."""
    if limit < 1:
        raise SnapshotError(f"The number of rows is {limit}.", "", "Use 1 or more.")


@contextmanager
def _chart_style() -> Iterator[None]:
    with requires("A chart", "matplotlib"):
        import matplotlib as mpl

    with mpl.rc_context(STYLE), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing|Matplotlib currently does not support")  # `Chart` warns
        yield


def _fill_with_axes(figure: Figure, draw: Callable[[Axes], None], height: float, title: str) -> None:
    """Draw the chart of a program that calls `Chart()` itself. `height` is in inches."""
    figure.set_size_inches(WIDTH / PIXELS_PER_INCH, height)
    figure.set_layout_engine("constrained")
    figure.suptitle(title, x=LEFT / WIDTH, ha="left", color=PAINT["ink"], size=TITLE.size * POINT, weight="bold")
    axes = figure.add_subplot()
    axes.spines[["top", "right"]].set_visible(False)
    draw(axes)


def _for_both_themes(paint: re.Match[str]) -> str:
    """Return a declaration that follows the page's colour scheme, after the one for browsers that can't."""
    name, light = paint.groups()
    return f"{paint[0]}; {name}: light-dark({light},{DARK[light]})"
