"""The base class of all browsers, and shared helpers that open snapshots and write new files.

A browser is a widget while there is a kernel. Without one, as in an export, the notebook shows static HTML.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar
from urllib.parse import quote

import pandas as pd

from snapkit._internal.display.html import AMBER, GREEN, RED, escaped
from snapkit._internal.files import relative_path
from snapkit._internal.schema.types import table_type
from snapkit.archive.archive_notes import note_on_copies
from snapkit.client.client import Client
from snapkit.errors import SnapshotError, SourceError, TargetExistsError
from snapkit.investigate.case import Case, Mark
from snapkit.investigate.case_export import export_case
from snapkit.investigate.default_case import Subject
from snapkit.jupyter.grid import Grid, filter_rows, first_rows
from snapkit.jupyter.widgets import (
    Displayed,
    button,
    errors_in,
    hide_static,
    ipywidgets,
    note_field,
    on_close,
    prose,
    set_visible,
    stack,
    status,
    strip,
    with_kernel_notice,
)
from snapkit.snapshot import Snapshot, enter_snapshot, open_snapshot
from snapkit.snapshot.ids import RUN

if TYPE_CHECKING:
    from snapkit.emulator.server import ServedCluster  # it needs packages that may be missing

T = TypeVar("T")
FILE_CHANGED = "The file has changed since it was opened, so it is no longer the displayed snapshot."
_SUFFIXES = re.compile(r"(\.snap|\.tgz)?(\.age)?$", re.IGNORECASE)


class Browser:
    """The base class of everything that `snapkit.browse()` returns: lists, a table, and details of the selected row."""

    widget: Any
    grid: Grid  # the table
    detail: Any  # the details of the selected row, as HTML
    object_buttons: Sequence[Any] = ()  # actions for the selected row
    object: Any  # the view that a button opened last
    case = Case()  # the file that "Add to case" writes to
    subject = Subject()  # what the view examines, which decides its default case
    has_case = False  # whether the case bar is shown
    _case_bar: Any = None
    _copy_note = ""  # HTML above everything else, if a snapshot is a copy
    #: `snapkit.browse()`, which sets this. Browsers open each other through it, so their modules form no cycle.
    browse: Callable[..., Browser]
    _displayed: Displayed | None = None
    _answered: Callable[[], Any] | None = None  # what created the open view, until Back or another selection
    _note_id = ""  # of the note that the last click has sent
    _has_unadded_note = False  # whether the field had a note at the last click on "Export case"
    _last_added = 0  # the number of the entry that this view has added last
    _served: ServedCluster | None = None
    _servers: ClassVar[list[ServedCluster]] = []  # those that any browser has started

    def to_html(self) -> str:
        """Return deterministic, static HTML for a notebook without a kernel."""
        raise NotImplementedError

    def mark(self) -> Mark | None:
        """Return the selected item, for a case file."""
        raise NotImplementedError

    def location(self) -> tuple[Snapshot | str, str]:
        """Return the selected object's snapshot or file, and its path, such as `jobs/shop/web`. Empty if none."""
        return "", ""

    # -- the widget

    def _note_copies(self, snapshots: Iterable[Snapshot]) -> None:
        """Have the widget and its static version begin with the note on copies. Call this before the layout."""
        if note := note_on_copies([snapshot.archive for snapshot in snapshots]):
            self._copy_note = f'<p role="note" style="color:{RED}">{escaped(note)}</p>'

    def _lay_out(self, above: Iterable[Any], rows: Iterable[Any], steps: Mapping[str, Callable[[], Any]]) -> None:
        """Create the widget. `steps` maps the label of each object button to a factory for its view."""
        self.object_buttons = [button(name, partial(self.answer, do), disabled=True) for name, do in steps.items()]
        self.detail = prose()
        self.detail.add_class("snapkit-detail")
        close = button("Close", self.close)
        close.add_class("snapkit-leave")
        record = [strip([*self.object_buttons, close]), self.detail]
        self._show_panes(above, rows=ipywidgets().VBox(list(rows)), record=ipywidgets().VBox(record))

    def _show_panes(self, above: Iterable[Any], **panes: Any) -> None:
        """Create the widget, with panes side by side. front.css styles them by name."""
        self.object = ipywidgets().VBox([])
        for name, pane in panes.items():
            pane.add_class(f"snapkit-{name}")
        beside = ipywidgets().HBox(list(panes.values()))
        beside.add_class("snapkit-panes")
        self._case_bar = self._create_case_bar()
        self._update_case_bar()
        if self._copy_note:
            above = [prose(self._copy_note), *above]
        self.widget = stack([*above, beside, self._case_bar])
        on_close(self.widget, self._replace_object)

    def tell(self, html: str, *, leads_on: bool = True) -> None:
        """Show details of the selected row. `leads_on` enables the object buttons."""
        self.detail.value = html
        self.case_message.value = ""  # it was about another row
        self._answered = None
        for each in self.object_buttons:
            each.disabled = not leads_on
        self._update_static()

    def close(self) -> None:
        """Close the details."""
        self.detail.value = ""
        self.grid.select(None)

    def answer(self, create: Callable[[], Any]) -> None:
        """Show another browser or widget in place of this one, with a Back button."""
        if create == self._answered:  # the second half of a double click
            return
        self._answered = None
        if self.object not in self.widget.children:
            self._list = self.widget.children
        back = button("Back to the list", self._back_to_list, icon="arrow-left")
        back.add_class("snapkit-back")
        message = prose(status("Reading…"))
        self._replace_object(message)
        self.widget.children = [hide_static(), back, self.object]
        with errors_in(message):
            shown = create()
            if isinstance(shown, Browser):
                shown.use_case(self.case, is_open=self.has_case or shown.has_case)
                shown = shown.widget
            self.object.children = [shown]
            self._answered = create

    def _replace_object(self, *children: Any) -> None:
        """Show other widgets in place of the view that a button opened last, and close it, which frees its files."""
        previous, self.object.children = self.object.children, children
        for each in previous:
            each.close()

    def _back_to_list(self) -> None:
        self.widget.children = self._list
        self._answered = None

    def _snapshot_at_object(self) -> Browser:
        """Return the browser of the snapshot that has the selected object, at that object."""
        source, at = self.location()
        return self.browse(source, at=at)

    def _serve(self, *snapshots: Snapshot) -> Any:
        """Return Nomad's web UI for a snapshot, or for several, if their files still have them."""
        from snapkit.emulator.server import serve

        if self._served is None:
            files = [snapshot.meta.source for snapshot in snapshots]
            for file, snapshot in zip(files, snapshots, strict=True):
                with open_snapshot(file) as current:
                    if current.meta != snapshot.meta:
                        raise SnapshotError(FILE_CHANGED, file, "To see the new file, open it again.")
            self._served = serve(files if len(files) > 1 else files[0])
            self._servers.append(self._served)
        return prose(self._served.ui()._repr_html_())

    @classmethod
    def close_servers(cls) -> None:
        """Stop the servers behind the web UI of all browsers. Call this when no browser is shown any more."""
        while cls._servers:
            cls._servers.pop().close()

    # -- the case file

    def use_case(self, case: Case, *, is_open: bool) -> None:
        """Set the case file. The case bar is shown if the user has opened a case, or if the file exists."""
        self.case = case
        self.has_case = is_open or os.path.lexists(case.path)
        if self._case_bar is not None:
            self._update_case_bar()

    def _create_case_bar(self) -> Any:
        """Return a field for a note, and buttons that add the selected item to the case and export the case."""
        self.note = note_field()
        self.note.on_msg(self._receive_note)
        self.add_button = button("Add to case", lambda: self._do_with_case(self._add_to_case), icon="bookmark")
        self.add_button.add_class("snapkit-add")
        self.export_button = button("Export case", lambda: self._do_with_case(self._export_case), icon="file-text-o")
        self.export_button.add_class("snapkit-export")
        self.case_name = prose().add_class("snapkit-case-name")
        self.case_message = prose().add_class("snapkit-case-result")
        # JupyterLab opens files only from links in an output.
        self.case_page = ipywidgets().Output().add_class("snapkit-case-result")
        parts = [self.note, self.add_button, self.export_button, self.case_name, self.case_message, self.case_page]
        return strip(parts).add_class("snapkit-case")

    def _update_case_bar(self) -> None:
        set_visible(self._case_bar, self.has_case)
        if self.has_case:
            self.note.case = str(self.case.path.absolute())
            self.case_name.value = f'<span title="{escaped(self.note.case)}">{escaped(str(self.case.path))}</span>'
            with suppress(SnapshotError):  # A click reports it.
                self.note.entries = len(self.case.entries)

    def _receive_note(self, _: Any, message: Mapping[str, Any], __: Any) -> None:
        """Take the note that comes with a click, or check one that an earlier view has left (note.js)."""
        if message["ask"] == "export":
            self._has_unadded_note = bool(message["text"].strip()) and message["id"] != self.note.written
            return
        self._note_id, text, after = message["id"], message["text"], message["after"]
        if message["ask"] == "add":  # Both halves of a double click can send the same note.
            self.note.value = "" if self._note_id == self.note.written else text
            return
        with errors_in(self.case_message):
            # The earlier kernel may have written it, and ended before it could say so.
            later = [] if after is None else self.case.entries[after:]
            if written := [entry for entry in later if entry["note"] == text.strip()]:
                self.note.written = self._note_id
                self.case_message.value = status(f"Your last note is entry {written[0]['number']:,} of this case.")
            else:
                advice = "This note is not in the case yet. Select its row, and click “Add to case”."
                self.case_message.value = status(advice, AMBER)

    def _do_with_case(self, step: Callable[[], str]) -> None:
        """Run a button's action, and show the HTML that it returns."""
        self.case_message.value = ""
        self.case_page.outputs = ()
        with errors_in(self.case_message):
            self.case_message.value = step()

    def _add_to_case(self) -> str:
        mark = self.mark()
        entry = mark or Mark("Note", {})
        has_note = bool(self.note.value.strip())
        if mark is None and not has_note and not 0 < self._last_added == len(self.case.entries):
            raise SnapshotError("Nothing is selected. Select a row, or write a note.")
        # A click without a note is repeated in a double click, and by somebody who got no answer to the first one.
        if has_note or (mark is not None and not self.case._ends_with(mark)):
            with suppress(OSError):  # The next line reports it.
                self.case.path.parent.mkdir(exist_ok=True)
            self.case.mark(entry, self.note.value)
        entries = self.case.entries
        self._last_added = self.note.entries = len(entries)
        self.note.value, self.note.written = "", self._note_id
        self.note.send_state()  # even if it is unchanged, because the answer to an earlier click may have been lost
        return status(f"Entry {len(entries):,} of {self.case.path}: {entries[-1]['title']}", GREEN)

    def _export_case(self) -> str:
        page, remark = export_case(self.case)
        link = f'<a href="{quote(relative_path(page))}">Open {escaped(page.name)}</a>'
        data = {"text/html": link, "text/plain": str(page)}
        self.case_page.outputs = ({"output_type": "display_data", "data": data, "metadata": {}},)
        if self._has_unadded_note:
            return status(f"Wrote {page} without the note. Add it, and export again. {remark}".strip(), AMBER)
        return status(f"Wrote {page}. {remark}" if remark else f"Wrote {page}", GREEN)

    def _ipython_display_(self) -> None:
        self._displayed = Displayed(with_kernel_notice(self.widget), self.to_html(), repr(self))

    def _repr_html_(self) -> str:
        """Return the static version, for a notebook without IPython, such as marimo. IPython never calls this."""
        return self.to_html()

    def _update_static(self) -> None:
        """Update the static version, so that a saved notebook shows the current selection."""
        if self._displayed is not None:
            self._displayed.update(self.to_html(), repr(self))


class TableBrowser(Browser):
    """Shows a table such as `snap.jobs`. It has no case file, because the rows may be secret."""

    def __init__(self, frame: pd.DataFrame) -> None:
        self.grid = Grid(frame)
        self.widget = stack([self.grid.widget])

    def __repr__(self) -> str:
        return f"<TableBrowser of {len(self.grid.frame):,} rows>"

    def filter(self, text: str) -> None:
        """Filter the rows, as the field above the table does."""
        self.grid.filter = text

    @property
    def shown(self) -> pd.DataFrame:
        """The rows that match the filter, in their original order."""
        return filter_rows(self.grid.frame, self.grid.filter)

    def to_html(self) -> str:
        return first_rows(self.grid.frame)


def snapshot_of(x: Snapshot | Client | str | os.PathLike[str]) -> Snapshot:
    """Return a Snapshot unchanged, open a file, or fetch a cluster's current state."""
    if isinstance(x, Snapshot):
        return x
    if isinstance(x, Client):
        return x.snapshot()
    return enter_snapshot(ExitStack(), x, notes_copy=False)  # It stays open for the widget, which shows that note.


def has_object(snapshot: Snapshot, table: str, key: tuple[Any, ...]) -> bool:
    return table in snapshot.tables.index and key in snapshot.records(table)


# -- new files


def snapshot_stem(name: str) -> str:
    """Return the name of a snapshot's file without its directory and suffixes."""
    return _SUFFIXES.sub("", Path(name).name)


def write_new(stem: str, suffix: str, write: Callable[[Path], T]) -> tuple[Path, T]:
    """Write a new file or directory, with a number in its name if the name is taken.

    Return its path, and the result of `write`.
    """
    number, target = 1, Path(f"{stem}{suffix}")
    while True:
        try:
            return target, write(target)
        except TargetExistsError:
            number += 1
            target = Path(f"{stem}-{number}{suffix}")
        except OSError as error:  # such as a name that is too long with its new suffix
            raise SourceError(f"can't be written ({error.strerror})", str(target), "rename the archive") from error


def is_recoverable(table: str, key: tuple[Any, ...]) -> bool:
    """Return whether Nomad's API can recreate an object. It can't recreate a child job, such as `web/dispatch-…`."""
    if table == "scaling_policies":  # it is recovered with its job
        return True
    is_run = table == "jobs" and any(RUN.search(str(name)) for name in key[-1:])
    return bool(getattr(table_type(table), "api_path", "")) and not is_run
