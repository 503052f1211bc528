"""Places text, shapes and plots on a matplotlib figure. Positions are in CSS pixels, from the top left.

So the text of a chart is as large as that of the page around it. Colours are given by their names in
`_internal/display/theme.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from snapkit._internal.display import theme
from snapkit.investigate.charts.labels import Font

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

PIXELS_PER_INCH = 96
POINT = 72 / PIXELS_PER_INCH  # the size of a pixel in points, matplotlib's unit for text and lines
WIDTH = 960
LEFT, RIGHT = 16, WIDTH - 16  # the edges of the content
GAP = 16  # between columns
MAX_HEADING_LINES = 4  # of a title or a subtitle. Names can be of any length
ROW, LINE = 24, 16  # the height of a row, and of each further line of its text
CHIP = 18  # the height of a bar or a coloured label
TITLE = Font(theme.SIZES["answer"], is_bold=True)
LABEL = Font(theme.SIZES["small"])
SMALL = Font(theme.SIZES["label"])
#: A colour's name -> its value on white. `Chart` replaces the values for a dark theme.
PAINT = theme.LIGHT


class Outline(NamedTuple):
    """The colours of a box without a fill."""

    line: str
    text: str


OUTLINES = {"idle": Outline("faint", "soft"), "deploying": Outline("note", "note")}


class Key(NamedTuple):
    """An entry of a legend."""

    text: str
    colour: str
    shape: str = "box"  # `box`, `line`, or one of matplotlib's markers
    is_filled: bool = True


class Canvas:
    """A figure of fixed width. Its height is set at the end, when the content is known."""

    def __init__(self, figure: Figure) -> None:
        from matplotlib.transforms import Affine2D

        self.figure = figure
        self.top = 0.0  # where the content starts, below the heading
        self._to_fractions = Affine2D()
        self._pixels = self._to_fractions + figure.transFigure
        self._plots: list[tuple[Axes, tuple[float, float, float, float]]] = []

    def heading(self, title: str, subtitle: str) -> None:
        """Write the title and the subtitle. The title is the figure's `suptitle`, so that a user can replace it."""
        lines = TITLE.wrap(title, RIGHT - LEFT, MAX_HEADING_LINES)
        style = _text_style(TITLE, "ink") | {"ha": "left", "va": "top", "transform": self._pixels}
        self.figure.suptitle("\n".join(lines), x=LEFT, y=16, **style)
        self.top = 20 + 22 * len(lines)
        for line in LABEL.wrap(subtitle, RIGHT - LEFT, MAX_HEADING_LINES):
            self.text(LEFT, self.top + 6, line, "soft", LABEL)
            self.top += 18
        self.top += 10

    def finish(self, bottom: float) -> None:
        """Set the height of the figure. `bottom` is where the content ends."""
        height = bottom + 12
        self.figure.set_size_inches(WIDTH / PIXELS_PER_INCH, height / PIXELS_PER_INCH)
        self._to_fractions.scale(1 / WIDTH, -1 / height).translate(0, 1)
        for axes, (left, right, top, low) in self._plots:
            axes.set_position((left / WIDTH, 1 - low / height, (right - left) / WIDTH, (low - top) / height))

    def plot(self, left: float, right: float, top: float, bottom: float) -> Axes:
        """Add axes without a frame or ticks. Until their limits are changed, their y coordinate is the canvas's."""
        axes = self.figure.add_axes((0, 0, 1, 1), xticks=[], yticks=[], ylim=(bottom, top))
        axes.spines[:].set_visible(False)
        axes.patch.set_visible(False)
        self._plots.append((axes, (left, right, top, bottom)))
        return axes

    def text(
        self,
        x: float,
        y: float,
        text: str,
        colour: str = "ink",
        font: Font = SMALL,
        align: Literal["left", "center", "right"] = "left",
    ) -> None:
        """Write one line, whose middle is at `y`."""
        if text:
            baseline = y + 0.35 * font.size
            self.figure.text(x, baseline, text, ha=align, transform=self._pixels, **_text_style(font, colour))

    def rule(self, start: tuple[float, float], end: tuple[float, float], colour: str = "rule", width: int = 1) -> None:
        """Draw a straight line behind everything else."""
        self._add_line([start[0], end[0]], [start[1], end[1]], color=PAINT[colour], linewidth=width * POINT, zorder=-1)

    def marker(self, x: float, y: float, shape: str, colour: str, size: float = 9, *, is_filled: bool = True) -> None:
        """Draw one of matplotlib's markers."""
        fill = PAINT[colour if is_filled else "paper"]
        style = {"color": PAINT[colour], "markerfacecolor": fill, "markeredgewidth": 1.5 * POINT}
        self._add_line([x], [y], marker=shape, markersize=size * POINT, linestyle="", **style)

    def box(self, left: float, y: float, width: float, colour: str, height: float = CHIP) -> None:
        """Draw a rounded box, whose middle is at `y`. The colours in `OUTLINES` have no fill."""
        from matplotlib.patches import FancyBboxPatch

        style: dict[str, Any]
        if colour in OUTLINES:
            style = {"facecolor": PAINT["paper"], "edgecolor": PAINT[OUTLINES[colour].line], "linewidth": POINT}
        else:
            style = {"facecolor": PAINT[colour], "linewidth": 0}
        shape = f"round,pad=0,rounding_size={min(3, width / 2)}"
        corner = (left, y - height / 2)
        self.figure.add_artist(FancyBboxPatch(corner, width, height, shape, transform=self._pixels, **style))

    def cover(self, middle: float, y: float, width: float) -> None:
        """Hide the lines behind a centred text."""
        self.box(middle - width / 2 - 2, y, width + 4, "paper", LINE)

    def chip(self, left: float, y: float, width: float, tone: str, text: str) -> None:
        """Draw a box in the colour of a state, with a word or a number. A text that does not fit is omitted."""
        self.box(left, y, width, tone)
        font = SMALL.bold if tone == "down" else SMALL
        if font.width(text) <= width:
            colour = OUTLINES[tone].text if tone in OUTLINES else f"on-{tone}"
            self.text(left + width / 2, y, text, colour, font, "center")

    def legend(self, top: float, keys: Sequence[Key]) -> float:
        """Draw a legend, and return where it ends."""
        if not keys:
            return top
        x, y = float(LEFT), top + 20
        for key in keys:
            width = 22 + SMALL.width(key.text)
            if x + width > RIGHT:
                x, y = LEFT, y + 20
            if key.shape == "box":
                self.box(x, y, 16, key.colour, 14)
            elif key.shape == "line":
                self.rule((x, y), (x + 16, y), key.colour, 3)
            else:
                self.marker(x + 8, y, key.shape, key.colour, is_filled=key.is_filled)
            self.text(x + 22, y, key.text, "soft")
            x += width + GAP
        return y + 10

    def _add_line(self, xs: Sequence[float], ys: Sequence[float], **style: Any) -> None:
        from matplotlib.lines import Line2D

        self.figure.add_artist(Line2D(xs, ys, transform=self._pixels, solid_capstyle="butt", **style))


def _text_style(font: Font, colour: str) -> dict[str, Any]:
    return {"color": PAINT[colour], "fontsize": font.size * POINT, "fontweight": "bold" if font.is_bold else "normal"}
