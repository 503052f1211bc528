"""The clock of the drill in exercise 6. It survives a kernel restart."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from snapkit._internal.display.html import escaped
from snapkit.jupyter.widgets import Displayed, create_widget, ipywidgets
from snapkit.training.learner import now

LIMIT = 30  # minutes; exceeding the limit is allowed
JUST_STARTED = 60  # seconds in which the clock shows no time, so that the saved notebook has the same output each time


class DrillTimer:
    """The elapsed time of the drill. It updates live in JupyterLab."""

    def __init__(self, begun: datetime | None, ended: datetime | None) -> None:
        self._widgets: list[Any] = []  # in all cells that display this clock
        self.set(begun, ended)

    def set(self, begun: datetime | None, ended: datetime | None) -> None:
        """Set the clock in all cells that display it."""
        self.begun, self.ended = begun, ended
        for widget in self._widgets:
            widget.begun, widget.ended = (each.timestamp() if each else 0.0 for each in (begun, ended))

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
        if seconds < JUST_STARTED and self.ended is None:
            return f"The clock is running: {LIMIT} minutes from now."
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
        Displayed(ipywidgets().Box([widget]), f"<p>{escaped(repr(self))}</p>", repr(self), hint="")


def parse_time(text: Any) -> datetime | None:
    try:
        return datetime.fromisoformat(text)
    except (TypeError, ValueError):
        return None
