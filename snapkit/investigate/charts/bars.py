"""Draws the values of a Series as bars."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from snapkit.errors import SnapshotError
from snapkit.investigate.charts.canvas import CHIP, GAP, LABEL, LEFT, PAINT, RIGHT, ROW, Canvas
from snapkit.investigate.charts.chart import Chart, canvas_chart, empty_chart
from snapkit.investigate.charts.labels import number_text, short

if TYPE_CHECKING:  # Jupyter's server imports this module, and pandas would delay its start
    import pandas as pd


def bar_chart(values: pd.Series[Any], title: str = "") -> Chart:
    """Return a chart with horizontal bars. The first one is on top, and the longest is highlighted.

    Args:
        values: The numbers, by label. Without a title, their name is the subtitle.
        title: The title, with the unit of the numbers. The finding is then the subtitle. Default: the finding.
    """
    import pandas as pd

    if not isinstance(values, pd.Series):
        message = f"bar_chart() does not support the type {type(values).__name__}."
        raise SnapshotError(message, advice="Pass a Series of numbers, such as snap.tables.Bytes.")
    data = values.to_frame("Value" if values.name is None else values.name)
    if values.empty:
        return empty_chart(title or "No bars", "There is no data.", data)
    labels = [label_text(label) for label in values.index]
    numbers = as_numbers(values)
    lengths = np.where(np.isfinite(numbers), numbers, 0)
    is_longest = np.abs(lengths) == np.abs(lengths).max()
    is_longest &= np.isfinite(numbers)

    def draw(canvas: Canvas) -> float:
        texts = [number_text(number) for number in numbers]
        label_width = LABEL.widest(labels, 380)
        left = LEFT + label_width + GAP
        right = RIGHT - LABEL.bold.widest(texts, 200) - 8
        bottom = canvas.top + ROW * len(labels)
        low = min(lengths.min(), 0)
        span = (max(lengths.max(), 0) - low) or 1
        axes = canvas.plot(left, right, canvas.top, bottom)
        axes.set_xlim(low, low + span)
        middles = canvas.top + ROW * (np.arange(len(labels)) + 0.5)
        axes.barh(middles, lengths, CHIP, color=np.where(is_longest, PAINT["soft"], PAINT["faint"]))
        for row, y in enumerate(middles):
            end = left + (right - left) * (max(lengths[row], 0) - low) / span
            canvas.text(LEFT, y, LABEL.fit(labels[row], label_width), "ink", LABEL)
            canvas.text(end + 8, y, texts[row], "ink", LABEL.bold if is_longest[row] else LABEL)
        return bottom

    finding = _chart_title(labels, numbers, np.flatnonzero(is_longest).tolist())
    if title:
        return canvas_chart(draw, title, finding, data)
    return canvas_chart(draw, finding, "" if values.name is None else label_text(values.name), data)


def as_numbers(values: pd.Series[Any]) -> Any:
    """Return an array of floats, with NaN for a missing value."""
    try:
        return values.to_numpy(dtype=float, na_value=np.nan)
    except (TypeError, ValueError) as error:
        message = f"A chart needs numbers, but the values have the type {values.dtype}."
        raise SnapshotError(message, advice="Select numeric columns, or count with value_counts().") from error


def label_text(label: Any) -> str:
    """Return a label as text. The parts of a tuple are joined. A missing value becomes `no job`."""
    import pandas as pd

    parts: Sequence[Any] = label if isinstance(label, tuple) else (label,)
    known = [str(part) for part in parts if pd.isna(part) is not True]
    return short("/".join(known), 60) or "no job"


def _chart_title(labels: Sequence[str], numbers: Any, longest: Sequence[int]) -> str:
    """Return which bar is the longest."""
    if not longest:
        return "No value is a finite number"
    first = longest[0]
    value = number_text(numbers[first])
    if len(labels) == 1:
        return f"{labels[first]}: {value}"
    equal = int((numbers == numbers[first]).sum())
    if equal == len(labels):
        return f"All {equal:,} values are {value}"
    extreme = "lowest" if numbers[first] < 0 else "highest"
    if equal > 1:
        return f"{labels[first]} and {equal - 1:,} more have the {extreme} value: {value}"
    return f"{labels[first]} has the {extreme} value: {value}"
