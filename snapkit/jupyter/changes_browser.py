"""Browses the changes between snapshots."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import pandas as pd

from snapkit._internal.display.html import AMBER, COLOURS, escaped, label, plain_line, time_element
from snapkit._internal.display.text import counted
from snapkit._internal.files import path_is_file
from snapkit._internal.shortening import shorten
from snapkit.analysis.access.who import who_could_write
from snapkit.analysis.actions import ACL_TABLES, Action
from snapkit.analysis.actions.discarded_backups import discarded
from snapkit.analysis.actions.series import Series
from snapkit.analysis.log import LogSource, enter_log
from snapkit.archive.discovery.listing import Dated, list_backups, oldest_first
from snapkit.client.client import Client
from snapkit.diff.compare import compare
from snapkit.diff.history import ActionTable, actions_between
from snapkit.diff.result import Changes
from snapkit.errors import SnapshotError
from snapkit.investigate.case import Examined, Mark
from snapkit.investigate.default_case import Subject
from snapkit.investigate.nearby_backups import NearbyBackups, enter_nearby_backups
from snapkit.investigate.triage import triage
from snapkit.investigate.triage.result import Triage
from snapkit.jupyter.base_browser import Browser, has_object, is_recoverable, snapshot_of
from snapkit.jupyter.change_rows import SIGNS, ActionRows, ChangeRows, LeadRows, ObjectRows
from snapkit.jupyter.grid import Grid, omitted_rows_note
from snapkit.jupyter.recover_button import StoredObject, recovered_files, recovery_form, version_before
from snapkit.jupyter.timeline_browser import TimelineBrowser
from snapkit.jupyter.widgets import button, choice, errors_in, ipywidgets, prose, sentences, set_visible, stack, strip
from snapkit.snapshot import Meta, Snapshot, open_snapshot
from snapkit.snapshot.time_order import in_order_of_time

MAX_FINDINGS = 12  # findings above the table
NO_VERSION = "Recover is not available, because the compared snapshots lack the version right before this change."
LEFT_OUT = "This finding is from left-out backups. To follow it, choose What happened for them and the earlier ones."
BACKWARDS = "Recover takes the version in the second snapshot, which is on the right of each arrow."


@dataclass(frozen=True)
class Comparison:
    """The changes between snapshots, with the actions that caused them.

    `browse(a, b)` passes the opened snapshots, too. For `browse(compare(a, b))`, a button opens them if it needs them.
    """

    changes: Changes  # between the first and the last snapshot
    actions: ActionTable | None = None  # user actions. None if unknown, as between two clusters
    opened: Sequence[Snapshot] = ()
    compared: Sequence[Snapshot] = ()  # the two sides of `changes`
    live: Snapshot | None = None  # the state of the cluster, if one side is a client
    backups: NearbyBackups | None = None  # what "What happened" has opened and skipped

    @cached_property
    def sides(self) -> Sequence[Snapshot]:
        return self.compared or [_reopen(self.changes.a), _reopen(self.changes.b)]

    @cached_property
    def snapshots(self) -> list[Snapshot]:
        """The snapshots, the earliest first."""
        if self.actions is None:
            return in_order_of_time(self.opened or self.sides)
        return list(Series(self.opened))

    @cached_property
    def findings(self) -> Triage:
        return triage(self.backups.series if self.backups else Series(self.snapshots))

    @property
    def is_backwards(self) -> bool:
        """Whether the later state is on the left, as in `browse(client, backup)`."""
        a, b = self.changes.a, self.changes.b
        if self.live is not None:
            return self.live is self.sides[0]
        return self.actions is None and a.cluster_id == b.cluster_id and oldest_first([a, b], _dated)[0] is not a

    def around(self, action: Action | None) -> tuple[Snapshot, Snapshot]:
        """Return the snapshots before and after an action. For None, return the two sides, the earlier one first."""
        if action is None:
            a, b = self.sides
            return (b, a) if self.is_backwards else (a, b)
        # Actions exist only within one history, where an index identifies a state.
        since, until = action.between
        earlier = [self.snapshots[0], *(each for each in self.snapshots if (each.meta.index or 0) <= since)]
        later = [*(each for each in self.snapshots if (each.meta.index or 0) >= until), self.snapshots[-1]]
        return earlier[-1], later[0]

    def version_before(self, action: Action) -> StoredObject | None:
        before, after = self.around(action)
        return version_before(action, self.snapshots[self.snapshots.index(before) :: -1], after)


class ChangesBrowser(Browser):
    """Shows the changes between snapshots: triage findings (`first`), user `actions`, or all `objects`."""

    def __init__(
        self, comparison: Comparison, *, client: Client | None = None, compare: Callable[[], Comparison] | None = None
    ) -> None:
        """Show a comparison. If one side is a live cluster, `client` is its client, and `compare` compares again."""
        self._client = client
        self._compare = compare
        self.view, self.table, self.change = map(choice, ("Show", "Table", "Change"))
        self._dropdowns = {"Table": self.table, "Change": self.change}  # by the column that they filter
        self.noise = ipywidgets().Checkbox(indent=False, layout={"width": "max-content"})
        self.again_button = button("Compare again", self.again, icon="refresh")
        self.message = prose()
        self._header = prose()
        self.grid = Grid(pd.DataFrame(), on_select=self._open, label="Changes")
        controls = [self.view, *self._dropdowns.values(), self.noise]
        controls.append(button("Timeline", lambda: self.answer(self._timeline_browser)))
        if client is None:
            controls.append(button("Nomad's web UI", lambda: self.answer(self._web_ui)))
            recover_label = "Recover"
        else:
            controls += [self.again_button, self.message]
            recover_label = "Recover…"
        steps = {
            "Show the object": self._snapshot_at_object,
            "Show in the timeline": self._timeline_at_object,
            "Who could have changed it": self._possible_actors,
            recover_label: self._recover,
        }
        self.subject = Subject.of([comparison.changes.b, comparison.changes.a])
        self._note_copies(comparison.opened)
        self._lay_out([self._header, strip(controls)], [self.grid.widget], steps)
        buttons = dict(zip(steps, self.object_buttons, strict=True))
        self._show_button, self._recover_button = buttons["Show the object"], buttons[recover_label]
        for control in (self.view, *self._dropdowns.values()):
            control.observe(self._update_rows, "value")
        self.noise.observe(lambda _: self._update_dropdowns(), "value")
        self._show(comparison)

    def again(self) -> None:
        """Compare with the current state of the cluster. If that fails, show the error and keep the old changes."""
        assert self._compare is not None
        self.again_button.disabled = True
        self.message.value = "Comparing…"
        with errors_in(self.message):
            self._show(self._compare())
            self.message.value = ""
        self.again_button.disabled = False

    # -- the rows

    def _show(self, comparison: Comparison) -> None:
        """Show a comparison, in the view that the user has chosen, or else with the user actions."""
        self.comparison = comparison
        self._objects = _changed_objects_frame(comparison.changes)
        routine = int(self._objects["Routine"].sum())
        views = [(f"all changed objects ({len(self._objects) - routine:,})", "objects")]
        if comparison.actions is not None and (len(comparison.actions.frame) or comparison.backups):
            actions_label = f"user actions ({len(comparison.actions.frame):,})"
            views = [(actions_label, "actions"), ("triage findings", "first"), *views]
        keeps_view = len(self.view.options) > 1 and len(views) > 1
        self._set_options(self.view, views, self.view.value if keeps_view else views[0][1])
        set_visible(self.view, len(views) > 1)
        self.noise.description = f"include routine updates ({routine:,})"
        self.noise.disabled = routine == 0
        self._update_dropdowns()

    @property
    def changes(self) -> Changes:
        return self.comparison.changes

    def _update_dropdowns(self) -> None:
        """Fill the dropdowns with the tables and kinds of changes, and the number of objects for each."""
        objects = self._included_objects()
        for column, control in self._dropdowns.items():
            counts = {str(name): int(count) for name, count in objects[column].value_counts(sort=False).items()}
            options = [(f"{SIGNS.get(name, '')} {name} ({count:,})".strip(), name) for name, count in counts.items()]
            chosen = control.value if control.value in counts else ""
            self._set_options(control, [(f"all ({len(objects):,})", ""), *options], chosen)
        self._update_rows()

    def _set_options(self, control: Any, options: list[tuple[str, str]], chosen: str) -> None:
        """Set the options and the value of a dropdown. This does not update the rows."""
        control.unobserve(self._update_rows, "value")
        control.options = options
        control.value = chosen
        control.observe(self._update_rows, "value")

    def _included_objects(self) -> pd.DataFrame:
        """Return the changed objects, with or without those that have only routine changes."""
        if self.noise.value:
            return self._objects
        return self._objects[~self._objects["Routine"]]

    def _update_rows(self, _: Any = None) -> None:
        """Show the rows of the selected view that match the dropdowns."""
        for control in (self.table, self.change, self.noise):
            set_visible(control, self.view.value == "objects")
        self._rows = self._view_rows()
        self._header.value = _header_html(self.comparison, shows_findings=isinstance(self._rows, LeadRows))
        self.grid.show(self._rows.frame, filter=self.grid.filter)
        self.tell("", leads_on=False)

    def _view_rows(self) -> ChangeRows:
        comparison = self.comparison
        if comparison.actions is not None and self.view.value == "first":
            return LeadRows(comparison.findings)
        if comparison.actions is not None and self.view.value == "actions":
            return ActionRows(comparison.actions, comparison.changes)
        shown = self._included_objects()
        for column, control in self._dropdowns.items():
            if control.value:
                shown = shown[shown[column] == control.value]
        return ObjectRows(shown, comparison.changes)

    # -- the selected row

    def _open(self, position: int) -> None:
        """Show the details of a row, and enable the buttons that can show more about its object."""
        if self._rows.is_left_out(position):
            self.tell(f'<p role="note"><small>{LEFT_OUT}</small></p>{self._rows.detail(position)}', leads_on=False)
            return
        table, key = self._rows.objects[position]
        action = self._rows.action(position)
        if action is None:  # This needs no snapshot, so `browse(compare(a, b))` opens them only for a button.
            only_later = "removed" if self.comparison.is_backwards else "added"
            can_show = True
            has_version = self.changes._item(table, key).change != only_later
        else:
            can_show = any(has_object(snapshot, table, key) for snapshot in self.comparison.around(action))
            has_version = self.comparison.version_before(action) is not None
        note = ""
        if is_recoverable(table, key) and not has_version:
            note = NO_VERSION
        elif is_recoverable(table, key) and action is None and self.comparison.is_backwards:
            note = BACKWARDS
        self.tell((note and f'<p role="note"><small>{note}</small></p>') + self._rows.detail(position))
        self._show_button.disabled = not can_show
        self._recover_button.disabled = not (has_version and is_recoverable(table, key))

    def _selected_object(self) -> tuple[str, tuple[Any, ...]]:
        """Return the table and the key of the selected object."""
        assert self.grid.selected is not None
        return self._rows.objects[self.grid.selected]

    def _selected_action(self) -> Action | None:
        assert self.grid.selected is not None
        return self._rows.action(self.grid.selected)

    def location(self) -> tuple[Snapshot | str, str]:
        name, key = self._selected_object()
        action = self._selected_action()
        before, after = self.comparison.around(action)
        # After a deletion, the later snapshot can have another object of that name.
        is_deletion = action is not None and action.before is not None and action.after is None
        for snapshot in (before, after) if is_deletion else (after, before):
            if has_object(snapshot, name, key):
                return snapshot, "/".join([name, *map(str, key)])
        return "", ""

    def mark(self) -> Mark | None:
        if self.grid.selected is None:
            return None
        sides = [self.changes.a, self.changes.b]
        if self.comparison.backups and self._rows.is_left_out(self.grid.selected):
            sides = [snapshot.meta for snapshot in self.comparison.backups.series.left_out]
        elif (action := self._selected_action()) is not None:
            before, after = self.comparison.around(action)
            stored = self.comparison.version_before(action)
            if stored is not None and stored.snapshot is not after:
                before = stored.snapshot
            sides = [before.meta, after.meta]
        snapshots = list(dict.fromkeys(Examined(meta.source, meta.id) for meta in sides))
        return Mark(*self._rows.mark(self.grid.selected), snapshots)

    # -- the views that the buttons open

    def _web_ui(self) -> Any:
        """Return Nomad's web UI, which switches between the snapshots."""
        return self._serve(*self.comparison.snapshots)

    def _timeline_browser(self) -> TimelineBrowser:
        browser = self.browse(self.comparison.snapshots)
        assert isinstance(browser, TimelineBrowser)
        return browser

    def _timeline_at_object(self) -> TimelineBrowser:
        """Return the timeline of the snapshots, at the time of the selected change."""
        browser = self._timeline_browser()
        browser.show_object(*self._selected_object())
        return browser

    def _possible_actors(self) -> Any:
        """Return a table of everybody who could have made the selected change."""
        name, key = self._selected_object()
        action = self._selected_action()
        before, after = self.comparison.around(action)
        actors = who_could_write(after, name, key, since=before, action=action)
        changed = escaped("/".join([name, *map(str, key)]))
        period = " and ".join(map(_snapshot_time_html, (before, after)))
        heading = f"<p>With these permissions, somebody could have changed <b>{changed}</b> between {period}:</p>"
        table = Grid(actors[["Name", "Type", "Could", "Why", "Valid", "AccessorID"]])
        return stack([prose(heading), table.widget])

    def _recover(self) -> Any:
        """Recover the earlier version of the selected object: into the live cluster if there is one, or to files."""
        action = self._selected_action()
        stored: StoredObject | None
        if action is None:
            earlier, _ = self.comparison.around(None)
            stored = StoredObject(earlier, *self._selected_object())
        else:
            stored = self.comparison.version_before(action)
        assert stored is not None
        live = self.comparison.live
        if self._client is None or live is None:
            return recovered_files(stored)
        return recovery_form(stored, self._client, live.meta.cluster_id or "", self.again)

    def __repr__(self) -> str:
        return plain_line(
            f"<ChangesBrowser {self.changes.a.source} to {self.changes.b.source}: {self.changes.headline}>"
        )

    def to_html(self) -> str:
        rows = f"{self._copy_note}{self._header.value}{self._rows.to_html(self.grid.positions.tolist())}"
        return rows if self.grid.selected is None else f"{rows}{self.detail.value}"


def browser_of_changes(sides: Sequence[Any], log: LogSource | None = None, reveal: bool = False) -> ChangesBrowser:
    """Return the browser for some snapshots, paths or clients."""
    client = next((each for each in sides if isinstance(each, Client)), None)
    return ChangesBrowser(_compare(sides, log, reveal), client=client, compare=partial(_compare, sides, log, reveal))


def what_happened(chosen: Sequence[str | Snapshot], reveal: bool = False) -> ChangesBrowser:
    """Return the browser for the backups around some files, or in a directory.

    It shows the triage findings if one is an error or a warning. Notes alone say less than the user actions.
    """
    backups = enter_nearby_backups(ExitStack(), chosen)  # They stay open for the widget.
    series = backups.series
    compared = [series[0], series[-1]]
    changes, actions = compare(*compared, reveal=reveal), actions_between(series, None, reveal)
    comparison = Comparison(changes, actions, series, compared, backups=backups)
    browser = ChangesBrowser(comparison)
    browser.has_case = True
    if any(finding.severity != "note" for finding in comparison.findings.finding_list):
        browser.view.value = "first"
    return browser


def _compare(sides: Sequence[Any], log: LogSource | None, reveal: bool) -> Comparison:
    """Compare the first and the last of these snapshots. A client stands for its cluster's current state."""
    snapshots = list(map(snapshot_of, sides))
    log = enter_log(ExitStack(), log, snapshots)  # it stays open for the widget
    live = next((each for each, side in zip(snapshots, sides, strict=True) if isinstance(side, Client)), None)
    compared = [snapshots[0], snapshots[-1]]
    changes = compare(*compared, reveal=reveal)
    actions = actions_between(snapshots, log, reveal)
    # The key of a deleted object is known only from a snapshot that has it. Add such files until each one has a key, or
    # no file is left: those that are open are not found again.
    while actions is not None and (other := _find_snapshot_with_deleted(snapshots, actions)):
        snapshots = list(Series([*snapshots, other]))
        actions = actions_between(snapshots, log, reveal)
    return Comparison(changes, actions, snapshots, compared, live)


def _dated(meta: Meta) -> Dated:
    """Return what orders one side of a result of `compare()`, without opening it."""
    servers = {"Servers": meta.servers}
    return Dated("", {"ID": meta.id, "Index": meta.index, "Term": meta.term, "Configuration": servers})


def _reopen(side: Meta) -> Snapshot:
    """Open one side of a result of `compare()`."""
    advice = "Pass both snapshots instead: `browse(before, after)`."
    try:
        snapshot = open_snapshot(side.source)
    except SnapshotError as error:
        raise SnapshotError(
            f"The compared snapshot can't be opened again. {error.message}", side.source, advice
        ) from error
    if snapshot.meta != side:
        raise SnapshotError("The file has changed since it was compared.", side.source, advice)
    return snapshot


def _find_snapshot_with_deleted(snapshots: Sequence[Snapshot], actions: ActionTable) -> Snapshot | None:
    """Return a snapshot of the same directory that may have a deleted object whose key the actions lack."""
    unnamed = actions.frame[(actions.frame["Action"] == "deleted") & (actions.frame["Key"].map(len) == 0)]
    if unnamed.empty:
        return None
    folders = {str(Path(each.meta.source).parent) for each in snapshots if path_is_file(each.meta.source)}
    others = []
    with suppress(SnapshotError):
        others = list_backups(sorted(folders), recursive=False).backups
    indexes = [snapshot.meta.index or 0 for snapshot in snapshots]
    for deleted in unnamed["Index"]:
        # The object is in none of these snapshots, so it was created after the last one before its deletion.
        since = max((index for index in indexes if index < deleted), default=deleted)
        for backup in reversed([each for each in others if since < (each.index or 0) < deleted]):
            with suppress(SnapshotError):
                other = open_snapshot(backup.source)
                if other.meta.cluster_id == snapshots[0].meta.cluster_id and not discarded([*snapshots, other]):
                    return other
    return None


def _changed_objects_frame(changes: Changes) -> pd.DataFrame:
    """Return all changed objects, permissions first. The column Routine marks those with only routine updates."""
    both = pd.concat([changes.objects.assign(Routine=False), changes.noise.assign(Routine=True)])
    both = both.drop_duplicates(["Table", "Key"])  # an object with routine and other changes is there twice
    return both.sort_values("Table", key=lambda names: ~names.isin(ACL_TABLES), kind="stable", ignore_index=True)


def _snapshot_time_html(snapshot: Snapshot) -> str:
    """Return when a snapshot was taken as HTML, or its name if that is unknown."""
    if snapshot.meta.created is None:
        return escaped(snapshot.meta.source)
    return time_element(snapshot.meta.created)


def _header_html(comparison: Comparison, shows_findings: bool) -> str:
    """Return one headline, the other counts, the two snapshots, and the findings about this pair, as HTML."""
    changes, actions = comparison.changes, comparison.actions
    counts = [changes.headline]
    if actions is not None:
        counts = [f"{counted(len(actions.frame), 'user action')}.", f"Objects: {changes.headline}"]
    if shows_findings or (comparison.backups and comparison.findings.unread):
        counts.insert(0, comparison.findings.verdict)
    lead, *others = map(escaped, counts)
    sides = " \N{RIGHTWARDS ARROW} ".join(
        escaped(side.source) + (f", {time_element(side.created)}" if side.created is not None else "")
        for side in (changes.a, changes.b)
    )
    notes = ""
    if comparison.backups:
        sides += f". {counted(len(comparison.snapshots), 'backup')} examined."
        notes = "".join(
            f'<p role="note" style="color:{AMBER}">{sentences(each, len(each))}</p>'
            for each in comparison.backups.notes
        )
    findings = "".join(
        f"<p>{label(f.severity, COLOURS[f.severity])} {escaped(shorten(f.located))}</p>"
        for f in changes.finding_list[:MAX_FINDINGS]
    )
    more = omitted_rows_note(len(changes.finding_list), MAX_FINDINGS, ". changes.findings lists all of them.")
    heading = f'<b class="snapkit-lead">{lead}</b> {" ".join(others)}'
    return f'<p>{heading}<br><span class="snapkit-facts">{sides}</span></p>{notes}{findings}{more}'
