"""Builds the report: an HTML page about one or more snapshots, for readers without Jupyter.

The page is self-contained, has no scripts, is printable, and masks secrets. `sections.py` writes its sections.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass
from datetime import datetime
from importlib.resources import files
from typing import Any

from snapkit.analysis.log import Log
from snapkit.archive import DEFAULT_LIMITS, Limits, Progress, RereadableSource, Source
from snapkit.archive.age import Identity
from snapkit.checks import verify
from snapkit.compat import with_old_arguments
from snapkit.errors import SnapshotError
from snapkit.files import atomic
from snapkit.overview.sections import ROWS, CheckedSource, Section, SectionWriter
from snapkit.parameters import check_arguments, normalize_arguments
from snapkit.report.findings import Report
from snapkit.report.html import brief, escaped, page, plain
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.secrets import masker
from snapkit.snapshot.series import SeriesOpener

_STYLE = files("snapkit.overview").joinpath("page.css").read_text()


@dataclass(frozen=True, slots=True)
class Handout:
    """The HTML report, with a summary of its content.

    Attributes:
        title: The heading.
        reports: The result of verify for each snapshot.
        damage: For each snapshot, why it could not be opened completely. Empty if it could.
        sections: The sections, in order.
    """

    title: str
    reports: tuple[Report, ...]
    damage: tuple[str, ...]
    sections: tuple[Section, ...]
    _html: str

    @property
    def ok(self) -> bool:
        """Whether all snapshots are intact, and no section is missing."""
        return all(report.ok for report in self.reports) and not any(self.damage) and not self.problems

    @property
    def problems(self) -> tuple[str, ...]:
        """The missing sections, each with the reason."""
        return tuple(f"{section.title}: {section.problem}" for section in self.sections if section.problem)

    @property
    def headline(self) -> str:
        """The source and the result of each snapshot, in one line."""
        results = (
            f"{report.source}: {'DAMAGED; ' * bool(damage)}{report.summary}"
            for report, damage in zip(self.reports, self.damage, strict=True)
        )
        return plain(" | ".join(results))

    def __repr__(self) -> str:
        return f"<Handout {self.headline}>"

    def to_html(self) -> str:
        """Return the page, in ASCII."""
        return self._html

    def to_json(self) -> dict[str, Any]:
        """Return a summary of the page as JSON-serializable data. Its `schema` is `snapkit.handout/1`."""
        return {
            "schema": "snapkit.handout/1",
            "title": plain(self.title),
            "ok": self.ok,
            "snapshots": [
                {
                    "source": plain(report.source),
                    "snapshot_id": plain(report.snapshot_id),
                    "ok": report.ok,
                    "summary": report.summary,
                    "damage": plain(damage),
                }
                for report, damage in zip(self.reports, self.damage, strict=True)
            ],
            "sections": [asdict(section) | {"problem": plain(section.problem)} for section in self.sections],
            "bytes": len(self._html),
        }

    @normalize_arguments
    def save(self, path: str | os.PathLike[str], *, overwrite: bool = False) -> None:
        """Write the page to a file, atomically, with permissions 0600.

        Raises:
            TargetExistsError: The file exists, and `overwrite` is false.
            SourceError: The directory is not writable.
        """
        with atomic(path, overwrite) as file:
            file.write(self._html.encode("ascii"))


@with_old_arguments
@normalize_arguments
def handout(
    a: Source,
    *later: Source | None,
    log: Log | None = None,
    now: datetime | None = None,
    key: bytes | str | None = None,
    rows: int | None = ROWS,
    limits: Limits = DEFAULT_LIMITS,
    progress: Progress | None = None,
    identity: Identity | None = None,
) -> Handout:
    """Return a page about one snapshot, or about several and the changes between them.

    The page has the findings of verify and triage, the SHA-256 of each file, the sizes of tables and jobs, the timeline
    as a figure and as a table, and the privileged tokens. For several snapshots, it also has the user actions, the
    changed objects, the growth and the changed permissions. For a damaged snapshot, it uses only the records that are
    known to be intact, with a notice. The same sources, `now` and `key` produce identical output.

    Args:
        a: Any source that `snapkit.open()` accepts; the earliest of several.
        later: The later snapshots, in order. None is ignored.
        log: The Raft log of one of the servers, from `snapkit.open_log()`. It adds exact times and authors.
        now: The reference time for token expiry and snapshot age. Default: the time of each snapshot.
        key: The key for masking secrets. Default: a random key per process.
        rows: The maximum number of rows per table; None for all.
        limits: Resource limits for untrusted input.
        progress: Called with (bytes read, total bytes) for each pass over a source.
        identity: The age identity that decrypts the sources: the path of an identity file, or its text.

    Raises:
        SourceError: A source can't be read, or it is encrypted and the identity does not decrypt it.
        SnapshotError: An argument is not valid.
    """
    if rows is not None and rows < 1:
        raise SnapshotError(f"The number of rows is {rows}.", "", "Use 1 or more, or None for all.")
    masker(key)  # raises if the key is not valid, which would look like damage below
    with ExitStack() as stack:
        options: dict[str, Any] = {"key": key, "limits": limits, "progress": progress, "identity": identity}
        series = SeriesOpener()
        checked = []
        for source in (each for each in (a, *later) if each is not None):
            checked.append(check_source(stack, source, now, **options))
            if checked[-1].snapshot is not None:
                series.add(checked[-1].snapshot)
        return write_handout(SectionWriter(checked, now, key, rows, log))


@check_arguments(open_snapshot)
def check_source(
    stack: ExitStack, source: Source, now: datetime | None = None, *, key: bytes | str | None = None, **options: Any
) -> CheckedSource:
    """Verify a source and open it until the stack closes, in one pass if it is intact. A damaged one is salvaged.

    `options` are those that `verify()` and `open_snapshot()` share.
    """
    copy = stack.enter_context(RereadableSource(source, options.get("limits", DEFAULT_LIMITS)))
    opened: list[Snapshot] = []

    def keep(snapshot: Snapshot) -> None:
        snapshot._mask = masker(key)  # `verify()` takes no key, and nothing has used this snapshot yet
        opened.append(stack.enter_context(snapshot))

    report = verify(copy.source, now=now, state_only=True, on_snapshot=keep, **options)
    snapshot, damage = (opened[0], "") if opened and report.ok else _opened(copy.source, stack, key=key, **options)
    return CheckedSource(report, snapshot, copy.sha256, damage)


def write_handout(writer: SectionWriter) -> Handout:
    """Return the page about sources that are open."""
    checked = writer.checked
    names = [each.report.source for each in checked]
    title = f"Nomad snapshot{'s' * (len(names) > 1)} {' and '.join(map(brief, names))}"
    written = list(writer.write())
    sections = tuple(section for section, _ in written)
    links = "".join(f'<li><a href="#{section.id}">{escaped(section.title)}</a></li>' for section in sections)
    parts = [f'<nav aria-label="Contents"><ul>{links}</ul></nav>', "<main>", *(html for _, html in written), "</main>"]
    return Handout(
        plain(title),
        tuple(each.report for each in checked),
        tuple(each.damage for each in checked),
        sections,
        page(title, parts, _STYLE),
    )


def _opened(
    source: Any, stack: ExitStack, progress: Progress | None = None, **options: Any
) -> tuple[Snapshot | None, str]:
    """Return a snapshot and its damage. A damaged snapshot is salvaged.

    `options` are passed to `open_snapshot()`.
    """
    try:
        return stack.enter_context(open_snapshot(source, progress=progress, **options)), ""
    except SnapshotError as error:  # the file can be read, because verify() did
        damage = str(error)
    with suppress(SnapshotError):  # `damage` has the reason already
        return stack.enter_context(open_snapshot(source, salvage=True, **options)), damage
    return None, damage
