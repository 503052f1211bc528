"""Browses a timeline: a zoomable chart, and a table of the visible events.

The dropdowns and the filter select events, and the zoom selects a time range. After each change, `static/events.js`
receives and draws only the visible symbols, so it is fast for any number of events. A chart library would add
megabytes, and lack keyboard zoom.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.dates import format_time
from snapkit._internal.display.html import escaped, plain_line, render, time_element
from snapkit._internal.display.theme import LIGHT
from snapkit._internal.shortening import shorten
from snapkit.analysis.actions.clock import NAT, nanoseconds
from snapkit.analysis.actions.series import series_of
from snapkit.diff.history import ActionTable, actions_between
from snapkit.errors import SnapshotError
from snapkit.investigate.case import Mark, examined, source_code
from snapkit.investigate.default_case import Subject
from snapkit.investigate.report.timeline_svg import timeline_svg
from snapkit.jupyter.base_browser import Browser, has_object
from snapkit.jupyter.change_rows import changed_fields
from snapkit.jupyter.grid import Grid, first_rows
from snapkit.jupyter.grid_code import sorting_code
from snapkit.jupyter.grid_columns import Column, Mask, text_of
from snapkit.jupyter.widgets import choice, create_widget, strip
from snapkit.snapshot import Snapshot

COLUMNS = ("Time", "TimeEarliest", "TimeLatest", "Kind", "Table", "Key", "Namespace", "Job", "Node", "Message", "Index")
WHEN = "When (UTC)"  # the column with the time as text
MAX_OPTIONS = 200  # jobs or tokens in a list
MAX_LENGTH = 2_000  # characters of a message or value
MAX_LABEL = 160  # characters of a label in the chart
MIN_SPAN = 1_000  # microseconds: the shortest range that the chart can show
STEPS = 300  # bins in the view: events in the same bin are drawn as one symbol
MAX_SYMBOLS = 3_000  # symbols in one message


def is_timeline(frame: pd.DataFrame) -> bool:
    """Whether a frame is the result of `timeline()`, or some rows of it."""
    return set(COLUMNS) <= set(frame.columns)


class Span(NamedTuple):
    """A time range in Unix microseconds. In nanoseconds, its width may not fit into 64 bits."""

    begin: int
    end: int

    def padded(self) -> Span:
        """Return it with a margin on both sides, so that no symbol is on the edge of the chart."""
        margin = max((self.end - self.begin) // 50, MIN_SPAN)
        return Span(self.begin - margin, self.end + margin)

    def moved_into(self, widest: Span) -> Span:
        """Return the nearest range that is inside another one, and not too narrow."""
        width = min(max(self.end - self.begin, MIN_SPAN), widest.end - widest.begin)
        begin = min(max(self.begin, widest.begin), widest.end - width)
        return Span(begin, begin + width)


class Times:
    """The first and the last possible time of each event in Unix microseconds. If its time is known, both are equal."""

    def __init__(self, events: pd.DataFrame) -> None:
        time, first, last = (nanoseconds(events[name]) for name in ("Time", "TimeEarliest", "TimeLatest"))
        self.known: Mask = time != NAT
        ends = np.concatenate([first[first != NAT], last[last != NAT]])
        begin = end = 0
        if len(ends):
            begin, end = int(ends.min()), int(ends.max())
        self.limits = Span(begin // 1000, end // 1000).padded()  # the widest range that the chart can show
        # An event without an earliest or latest time reaches to that end of the chart.
        self.first: npt.NDArray[np.int64] = np.where(self.known, time, np.where(first == NAT, begin, first)) // 1000
        self.last: npt.NDArray[np.int64] = np.where(self.known, time, np.where(last == NAT, end, last)) // 1000
        #: Whether each event marks a snapshot.
        self.taken: Mask = (events["Kind"] == "snapshot.taken").to_numpy(dtype=bool) & self.known
        self._expires: Mask = events["Kind"].str.endswith(".expires").to_numpy(dtype=bool)  # maybe in the future

    def span(self, events: Any) -> Span:
        """Return the time range of some events: a position, or a mask."""
        return Span(int(self.first[events].min()), int(self.last[events].max()))

    def within(self, span: Span) -> Mask:
        """Return for each event whether it may have happened in a time range."""
        return (self.first <= span.end) & (self.last >= span.begin)

    def past(self, events: Mask) -> Span:
        """Return the range for the All button: that of the past events, or of the future ones if there are none."""
        if not events.any():
            return self.limits
        happened = events & ~self._expires
        return self.span(happened if happened.any() else events).padded()

    def between_snapshots(self, events: Mask) -> Span:
        """Return the range for the Snapshots button: first to last snapshot, or `past()` if that has no events."""
        if np.count_nonzero(self.taken) > 1:
            snapshots = self.span(self.taken).padded()
            if (events & self.within(snapshots)).any():
                return snapshots
        return self.past(events)


class TimelineBrowser(Browser):
    """Shows the events of a timeline as a chart and as a table. The dropdowns and the filter apply to both.

    After each change of a dropdown or the filter, `_draw()` redraws both, and resets the zoom. `Browser` has the
    details of the selected event and the buttons below them.
    """

    def __init__(self, events: pd.DataFrame, snapshots: Sequence[Snapshot] = ()) -> None:
        """Show the result of `timeline()`. The snapshots have more about each event."""
        self._events = events.reset_index(drop=True)
        self._snapshots = snapshots
        self._times = Times(self._events)
        kinds = self._events["Kind"].str.replace(r"\..*", "", regex=True)  # such as `job` for `job.submitted`
        self._lanes = kinds.astype(pd.CategoricalDtype(list(kinds.unique())))  # the line of each event in the chart
        #: The name of each dropdown -> the value of each event by which it filters.
        self._values = {
            "kind": kinds,
            "job": self._events["Job"],
            "token": _accessor_column(self._events),
            "node": self._events["Node"],
        }
        names = _names_by_id(self._events)
        controls = [_frequency_dropdown(name, values, names) for name, values in self._values.items()]
        self.kind, self.job, self.token, self.node = controls
        for control in controls:
            control.observe(lambda _: self._draw(), "value")
        self.picture = create_widget("events")
        self.picture.on_msg(self._receive)
        listed = self._events.filter(["Kind", "Message", "Job", "NodeName", "Index"])  # A stored one may lack NodeName.
        self.grid = Grid(
            pd.concat([_format_event_times(self._events), listed], axis=1),
            height=240,
            on_select=self.select,  # only after a click
            on_filter=self.filter,  # only after user input
            sorted_by={WHEN: Column("TimeEarliest", self._events["TimeEarliest"])},
            code=self._code,
            label="Events in view",
        )
        steps = {"Show the object": self._snapshot_at_object}
        self.subject = Subject.of([snapshot.meta for snapshot in snapshots])
        self._note_copies(snapshots)
        self._lay_out([strip(controls), self.picture], [self.grid.widget], steps)
        self._shows_all = False  # whether the button All was clicked last, or Snapshots
        # whether each event matches the dropdowns and the filter
        self._included: Mask = np.ones(len(events), dtype=bool)
        self._span = self._times.limits  # the time in the chart
        self._draw()

    # -- the visible events

    def _draw(self, span: Span | None = None) -> None:
        """Show the events that match the dropdowns and the filter, in a time range or the nearest possible one.

        Default: the time of the button All or Snapshots, whichever was clicked last.
        """
        self._included = self._filter_mask()
        if self.grid.selected is not None and not self._included[self.grid.selected]:
            self.grid.selected = None
        if span is None and self._shows_all:
            span = self._times.past(self._included)
        elif span is None:
            span = self._times.between_snapshots(self._included)
        self._span = span.moved_into(self._times.limits)
        self.grid.limit(self._in_view())
        self._send_view()
        self._update_static()

    def _filter_mask(self) -> Mask:
        """Return for each event whether it matches the dropdowns and the filter."""
        included = self.grid.matches.copy()
        if self.grid.error:  # an invalid filter hides no events in the chart
            included[:] = True
        for name, values in self._values.items():
            if chosen := getattr(self, name).value:
                included &= (values == chosen).fillna(False).to_numpy(dtype=bool)
        return included

    def _in_view(self) -> Mask:
        """Return for each event whether the chart and the table show it."""
        return self._included & self._times.within(self._span)

    @property
    def shown(self) -> pd.DataFrame:
        return self._events[self._in_view()]

    @property
    def view(self) -> tuple[pd.Timestamp, pd.Timestamp]:
        """The first and the last time in the chart, in UTC. `zoom()` changes them."""
        first, last = (pd.Timestamp(time, unit="us", tz="UTC") for time in self._span)
        return first, last

    def filter(self, text: str) -> None:
        """Show only the events that match a filter, in the table and in the chart. See `Grid`."""
        self.grid.filter = text
        self._draw()

    def zoom(self, first: Any = None, last: Any = None) -> None:
        """Zoom to a range of timestamps or strings, such as `2026-11-23 08:00` (UTC). Default: all past events."""
        self._shows_all = first is None and last is None
        begin, end = self._times.past(self._included)
        self._draw(Span(_to_microseconds(first, begin), _to_microseconds(last, end)))

    def _code(self) -> str:
        """Return the Python code that reopens this view."""
        if not self._snapshots:
            return ""
        lines = ["import snapkit", "", f"view = snapkit.browse([{', '.join(map(source_code, self._snapshots))}])"]
        chosen = {name: getattr(self, name).value for name in self._values}
        lines += [f"view.{name}.value = {value!r}" for name, value in chosen.items() if value]
        if self.grid.filter:
            lines.append(f"view.filter({self.grid.filter!r})")
        first, last = (time.tz_localize(None).isoformat(" ") for time in self.view)
        lines.append(f"view.zoom({first!r}, {last!r})")
        if self.grid.sorting is None:
            return "\n".join([*lines, "view  # view.shown has the rows", ""])
        return "\n".join([*lines, "rows = view.shown", sorting_code(*self.grid.sorting), "rows", ""])

    # -- the selected event

    def select(self, position: int) -> None:
        """Select an event by its position in the timeline, in the chart and in the table. Show its details."""
        self.grid.select(position)
        self._send_view()
        event = self._events.iloc[position]
        facts = _present_values(event, ("Kind", "Table", "Key", "Namespace", "Job", "Node", "Index", "Description"))
        if facts.get("Description") == event["Message"]:
            del facts["Description"]
        shown = render("facts.html", pairs=[(name, shorten(text, MAX_LENGTH)) for name, text in facts.items()])
        first, last = (pd.Timestamp(end, unit="us") for end in self._times.span(position))
        when = time_element(first.floor("s"))
        if not self._times.known[position]:
            when = f"sometime between {when} and {time_element(last.ceil('s'))}"
        message = escaped(shorten(str(event["Message"]), MAX_LENGTH))
        self.tell(f"<p><b>{message}</b><br><small>{when}</small></p>{shown}", leads_on=bool(self._snapshots))

    def show_object(self, table: str, key: tuple[str, ...]) -> None:
        """Select the last event about an object, and zoom to the time around it."""
        tables = [table]
        if table == "jobs":
            tables.append("job_versions")  # the registrations, whose keys begin with that of the job
        objects = enumerate(zip(self._events["Table"], self._events["Key"], strict=True))
        events = [position for position, (name, each) in objects if name in tables and each[: len(key)] == key]
        if not events:
            raise SnapshotError(f"The timeline has no event of {'/'.join([table, *map(str, key)])}.")
        usual, event = self._times.between_snapshots(self._included), self._times.span(events[-1])
        margin = (usual.end - usual.begin) // 20  # on both sides of the event
        self._draw(Span(event.begin - margin, event.end + margin))
        self.select(events[-1])

    def close(self) -> None:
        super().close()
        self._send_view()

    def location(self) -> tuple[Snapshot | str, str]:
        if self.grid.selected is None:
            return "", ""
        table, key = self._events.iloc[self.grid.selected][["Table", "Key"]]
        holding = [snapshot for snapshot in self._snapshots if has_object(snapshot, table, key)]
        return (holding or self._snapshots)[-1], "/".join([table, *map(str, key)])

    def mark(self) -> Mark | None:
        if self.grid.selected is None:
            return None
        event = self._events.iloc[self.grid.selected]
        facts = _present_values(event, (*COLUMNS, "Token")) | self._changed_fields(event)
        return Mark(str(event["Message"]), facts, list(map(examined, self._snapshots)))

    def _changed_fields(self, event: pd.Series[Any]) -> dict[str, str]:
        """Return the fields that a user changed in an event. Empty for system writes, or without the snapshots."""
        if not self._snapshots or pd.isna(event["Index"]) or self._actions is None:
            return {}
        keys = self._actions.frame[["Index", "Table", "Key"]].itertuples(index=False)
        matches = [action for action, each in enumerate(keys) if tuple(each) == tuple(event[["Index", "Table", "Key"]])]
        return changed_fields(self._actions, matches[0]) if matches else {}

    @cached_property
    def _actions(self) -> ActionTable | None:
        return actions_between(series_of(self._snapshots, notes_left_out=False))

    # -- messages to and from the chart

    def _receive(self, _: Any, message: dict[str, Any], __: Any) -> None:
        match message:
            case {"ask": "view"}:
                self._send_view()
            case {"ask": "zoom", "from": int() | float() as begin, "to": int() | float() as end}:
                self._shows_all = False
                self._draw(Span(int(begin * 1e3), int(end * 1e3)))
            case {"ask": "reset", "all": bool(shows_all)}:
                self._shows_all = shows_all
                self._draw()
            case {"ask": "choose", "position": int(position)} if 0 <= position < len(self._events):
                self.select(position)

    def _send_view(self) -> None:
        """Send everything that events.js needs to draw the chart. Its times are in Unix milliseconds."""
        times, in_view = self._times, self._in_view()
        lanes = self._lanes[in_view].value_counts(sort=False)
        selected = None
        if self.grid.selected is not None:
            first, last = times.span(self.grid.selected)
            selected = {"lane": self._lanes[self.grid.selected], "first": first / 1e3, "last": last / 1e3}
        # The key of a `snapshot.taken` is the name of the file, as in ("friday.snap",).
        files = [plain_line("".join(key[:1])[:MAX_LABEL]) for key in self._events["Key"][times.taken]]
        self.picture.send(
            {
                "tell": "view",
                "from": self._span.begin / 1e3,
                "to": self._span.end / 1e3,
                "first": times.limits.begin / 1e3,
                "last": times.limits.end / 1e3,
                "snapshots": list(zip((times.first[times.taken] / 1e3).tolist(), files, strict=True)),
                "lanes": [[name, count] for name, count in lanes.items() if count],  # only kinds in view have a line
                "symbols": self._event_symbols(np.flatnonzero(in_view)),
                "count": int(in_view.sum()),
                "total": int(self._included.sum()),
                "chosen": selected,
            }
        )

    def _event_symbols(self, positions: npt.NDArray[np.int64]) -> list[dict[Any, Any]]:
        """Return the symbols for the events at some positions. Events that would look the same share one.

        A symbol has the number of its events, their first and last time, and the position of the first event. That of a
        single event has its message.
        """
        first, last = self._times.first[positions], self._times.last[positions]
        step = max((self._span.end - self._span.begin) // STEPS, 1)
        appearance = {  # events look the same if all of these are equal
            "lane": self._lanes[positions],
            "known": self._times.known[positions],
            "begins": (np.maximum(first, self._span.begin) - self._span.begin) // step,
            "ends": (np.minimum(last, self._span.end) - self._span.begin) // step,
        }
        events = pd.DataFrame({**appearance, "first": first / 1e3, "last": last / 1e3, "position": positions})
        groups = events.groupby(list(appearance), sort=False, observed=True)
        symbols = groups.agg({"first": "min", "last": "max", "position": ["min", "size"]}).reset_index()
        symbols.columns = pd.Index([*appearance, "first", "last", "position", "count"])
        largest = symbols.nlargest(MAX_SYMBOLS, "count").sort_values("position").to_dict("records")
        for symbol in largest:
            if symbol["count"] == 1:
                symbol["text"] = plain_line(self._events["Message"][symbol["position"]][:MAX_LABEL])
        return largest

    def __repr__(self) -> str:
        return f"<TimelineBrowser of {len(self._events):,} events>"

    def to_html(self) -> str:
        begin, end = (format_time(time) for time in self.view)
        shown = self.shown
        count = f"{len(shown):,} of {len(self._events):,} events"
        parts = [self._copy_note, f"<p><b>{count}</b> from {begin} to {end} UTC{self.grid.filter_html()}</p>"]
        if len(shown):
            # JupyterLab shows no <svg> in a notebook that nobody ran here, but it shows images.
            picture = b64encode(timeline_svg(shown, self.view[1]).encode()).decode()
            source = f"data:image/svg+xml;base64,{picture}"
            parts.append(f'<img alt="The events over time" src="{source}" style="background:{LIGHT["paper"]}">')
        if self.grid.selected is not None:
            parts.append(f"<p>Selected: {escaped(shorten(str(self._events['Message'].iloc[self.grid.selected])))}</p>")
        return "".join([*parts, first_rows(self.grid.frame.iloc[self.grid.positions])])


# -- labels and dropdowns


def _to_microseconds(time: Any, default: int) -> int:
    if time is None:
        return default
    return int(pd.to_datetime(time, utc=True).as_unit("ns").value // 1000)


def _present_values(event: pd.Series[Any], names: Iterable[str]) -> dict[str, str]:
    """Return the values of an event that are not missing."""
    return {name: text for name in names if name in event and (text := text_of(event[name]))}


def _frequency_dropdown(name: str, values: pd.Series[Any], names: dict[Any, str]) -> Any:
    """Return a dropdown of the most frequent values, with the number of events of each. Kinds stay in their order."""
    counts = values[values.fillna("") != ""].value_counts(sort=name != "kind")
    title = name.title()
    if len(counts) > MAX_OPTIONS:
        title += f" (top {MAX_OPTIONS} of {len(counts):,})"
        counts = counts.head(MAX_OPTIONS)
    options = [(f"{names.get(value, value)} ({count:,})", value) for value, count in counts.items()]
    return choice(title, [(f"all ({len(values):,})", ""), *options])


def _accessor_column(events: pd.DataFrame) -> pd.Series[Any]:
    """Return the AccessorID that belongs to each event: the token that it is about, or the one that was used."""
    used = events.get("Token", pd.Series("", index=events.index)).fillna("")
    subject = events["Key"].map(lambda key: key[0] if len(key) == 1 else "")
    return used.where(events["Table"] != "acl_tokens", subject).astype(STR)


def _names_by_id(events: pd.DataFrame) -> dict[Any, str]:
    """Return the names of the tokens and nodes that the events are about, by ID."""
    if "Name" not in events:  # a stored timeline, or a selection of columns
        return {}
    rows = events[events["Name"].fillna("") != ""]
    nodes = dict(events[["Node", "NodeName"]].dropna().to_numpy()) if "NodeName" in events else {}
    return nodes | {key[0]: name for key, name in zip(rows["Key"], rows["Name"], strict=True) if key}


def _format_event_times(events: pd.DataFrame) -> pd.Series[Any]:
    """Return the time of each event, such as `2026-11-23 22:00:20.000`, or its range in whole seconds.

    The end of a range omits a year or date that equals the start's: `2026-11-23 22:00:05 to 22:00:10`.
    """
    bounds = (events[name].dt.as_unit("us") for name in ("TimeEarliest", "TimeLatest"))  # numpy's cast can overflow
    earliest, latest = (times.to_numpy("datetime64[us]") for times in bounds)

    def formatted(moments: Any, unit: str) -> pd.Series[Any]:
        moments = moments.astype(f"datetime64[{unit}]")
        return pd.Series(np.datetime_as_string(moments), index=events.index).str.replace("T", " ")

    first, last = formatted(earliest, "s"), formatted(latest + np.timedelta64(999_999, "us"), "s")  # rounded up
    when = (first + " to " + last).case_when(
        [  # the first condition that is true decides
            (np.isnat(earliest) & np.isnat(latest), "unknown"),
            (np.isnat(latest), "after " + first),
            (np.isnat(earliest), "before " + last),
            (earliest == latest, formatted(earliest, "ms")),
            (first.str[:10] == last.str[:10], first + " to " + last.str[11:]),
            (first.str[:4] == last.str[:4], first + " to " + last.str[5:]),
        ]
    )
    return when.astype(STR).rename(WHEN)
