"""Lists the files of a report, and chooses the snapshots that its first screen uses."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from pathlib import PurePosixPath
from typing import Literal, NamedTuple

from snapkit.analysis.actions import Series
from snapkit.archive.copy_marks import is_redacted
from snapkit.findings import UnreadableSource
from snapkit.investigate.report.sections import CheckedSource
from snapkit.snapshot import Snapshot


class EvidenceFile(NamedTuple):
    """A source of the report. Only those that are `intact` or have `errors` are used for the first screen."""

    name: str
    source: str
    verdict: Literal["intact", "errors", "damaged", "unreadable", "foreign", "discarded"]
    taken: datetime | None
    raft_index: int | None
    sha256: str  # empty for a directory
    argument: str  # the source, quoted for a shell
    is_redacted: bool = False


def usable_snapshots(checked: Sequence[CheckedSource]) -> list[Snapshot]:
    """Return the snapshots that have all their records and are from one cluster."""
    whole = [source.snapshot for source in checked if source.snapshot is not None and not source.damage]
    whole = [snapshot for snapshot in whole if not snapshot._lacks_records]
    counts = Counter(snapshot.meta.cluster_id for snapshot in reversed(whole) if snapshot.meta.cluster_id is not None)
    if counts:
        [(cluster_id, _)] = counts.most_common(1)  # In a tie, that of the last snapshot wins.
        whole = [snapshot for snapshot in whole if snapshot.meta.cluster_id in (None, cluster_id)]
    return whole


def evidence_files(
    checked: Sequence[CheckedSource],
    used: Series,
    skipped: Sequence[CheckedSource],
    unreadable: Sequence[UnreadableSource] = (),
) -> list[EvidenceFile]:
    """Return each source with its verdict, the used ones first and in order. See `usable_snapshots()`."""
    sources = [*checked, *skipped]
    paths = [*(source.report.source for source in sources), *(each.source for each in unreadable)]
    names = [PurePosixPath(path).name for path in paths]
    if len(set(names)) < len(names):
        names = paths
    used_ids = set(map(id, used))
    files = []
    for name, source in zip(names, sources, strict=False):
        file = EvidenceFile(name, source.report.source, "damaged", None, None, source.sha256, source.argument)
        snapshot = source.snapshot
        if snapshot is not None and not source.damage and not snapshot._lacks_records:
            file = file._replace(verdict="foreign", taken=snapshot.meta.taken, raft_index=snapshot.meta.index)
            file = file._replace(is_redacted=is_redacted(snapshot.archive.meta))
            if id(snapshot) in used_ids:
                file = file._replace(verdict="intact" if source.report.ok else "errors")
            elif snapshot in used.left_out:
                file = file._replace(verdict="discarded")
        files.append(file)
    for name, each in zip(names[len(sources) :], unreadable, strict=True):
        files.append(EvidenceFile(name, each.source, "unreadable", None, None, "", ""))
    return sorted(files, key=lambda file: (file.verdict not in ("intact", "errors"), file.raft_index or 0))
