"""The clock of the drill in exercise 6."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from snapkit._internal.display.html import escaped
from snapkit.jupyter.widgets import Displayed, create_widget, ipywidgets
from snapkit.training.learner import now

LIMIT = 30  # minutes; exceeding the limit is allowed
UNFINISHED = "This attempt has begun. If the kernel has stopped since then, run the cells from the top."


class DrillTimer:
    """The elapsed time of the drill. It updates live in JupyterLab."""

    def __init__(self, begun: datetime | None, ended: datetime | None) -> None:
        self._widgets: list[Any] = []  # in all cells that display this clock
        self._displays: list[Displayed] = []
        self.set(begun, ended)

    def set(self, begun: datetime | None, ended: datetime | None) -> None:
        """Set the clock in all cells that display it."""
        self.begun, self.ended = begun, ended
        for widget in self._widgets:
            widget.begun, widget.ended = (each.timestamp() if each else 0.0 for each in (begun, ended))
        for displayed in self._displays:
            displayed.update(*self._saved_output())

    @property
    def minutes(self) -> float:
        """The elapsed minutes. 0 before the start."""
        if self.begun:
            return ((self.ended or now()) - self.begun).total_seconds() / 60
        return 0.0

    def __repr__(self) -> str:
        if self.begun is None:
            return f"start() starts the clock. The limit is {LIMIT} minutes, but you may take longer."
        seconds = round(self.minutes * 60)
        time = f"{seconds // 60} min {seconds % 60:02} s of {LIMIT} min"
        over = ""
        if self.minutes > LIMIT:
            over = f" ({self.minutes - LIMIT:.0f} min over the limit: the drill still counts)"
        return f"The clock {'stopped at' if self.ended else 'shows'} {time}{over}."

    def _ipython_display_(self) -> None:
        import traitlets

        widget = create_widget("clock")
        widget.add_traits(begun=traitlets.Float().tag(sync=True), ended=traitlets.Float().tag(sync=True))
        self._widgets.append(widget)
        self.set(self.begun, self.ended)
        self._displays.append(Displayed(ipywidgets().Box([widget]), *self._saved_output(), hint=""))

    def _saved_output(self) -> tuple[str, str]:
        """Return the HTML and the text for a notebook that is opened without its kernel, and so without the cluster."""
        text = UNFINISHED if self.begun and not self.ended else repr(self)
        return f"<p>{escaped(text)}</p>", text


def parse_time(text: Any) -> datetime | None:
    try:
        return datetime.fromisoformat(text)
    except (TypeError, ValueError):
        return None
