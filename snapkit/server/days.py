"""The days that a server can show: backups, and any moment that a Raft log covers.

A day is one state of the cluster. A name in an address finds it: the name of its file, the time
(`2026-11-24T08:00:00Z`), or the last entry of the Raft log in it (`entry-34`). Days that nobody looks at sleep: their
state is on the disk, and not in memory.
"""

from __future__ import annotations

import os
import re
import secrets
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import chain, count
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from snapkit import archive
from snapkit.analysis.log import open_log
from snapkit.archive import Source, age
from snapkit.archive.reading import read_meta
from snapkit.errors import SnapshotError, suggest
from snapkit.files import temporary_folder
from snapkit.raftlog.entries import OutsideLogError, find_log
from snapkit.report.text import format_time
from snapkit.server.api import ApiError
from snapkit.server.cluster import SimulatedCluster
from snapkit.server.judge import Judge
from snapkit.snapshot import open_snapshot

if TYPE_CHECKING:
    from snapkit.restore.rebuild import RebuiltState

WRITES = "writes"  # stands for the list of writes in place of a name
EARLIEST, LATEST = datetime(1970, 1, 1, tzinfo=UTC), datetime(2262, 1, 1, tzinfo=UTC)  # of times in nanoseconds


@dataclass(eq=False)
class Day:
    """A state that the server can show."""

    name: str  # its name in addresses
    source: Source  # what it is read from
    taken: datetime | None  # its time; None if unknown
    index: int | None  # the last Raft entry in it; None if unknown
    #: Answers for it, once somebody asked. A day that was built from the Raft log always has it.
    cluster: SimulatedCluster | None = None
    #: What `triage` reports between the day before and this one; None if it was not judged yet.
    findings: list[dict[str, str]] | None = None
    label: str = ""  # what the web UI shows beside the name
    note: str = ""  # why the state may be wrong
    #: Another name, by which a page asks for its day before somebody has logged in. It says nothing about the file.
    key: str = field(default_factory=lambda: secrets.token_hex(8))

    @property
    def moment(self) -> str:
        """Its time in addresses; empty if unknown."""
        if self.taken is None:
            return ""
        return f"{self.taken:%Y-%m-%dT%H:%M:%SZ}"

    def is_until(self, wanted: int | datetime) -> bool:
        """Whether it is the state at a Raft entry or a time, or an earlier one."""
        moment: Any = self.index if isinstance(wanted, int) else self.taken
        return moment is not None and bool(moment <= wanted)

    def to_json(self) -> dict[str, Any]:
        about = {"Name": self.name, "Taken": self.moment or None, "Findings": self.findings}
        return about | {"Key": self.key, "Label": self.label, "Note": self.note}


class Days:
    """The days of one server, in the order of their times."""

    def __init__(
        self, sources: Sequence[Source], identity: age.Identity | None, serve: Callable[[Source], SimulatedCluster]
    ):
        """Read the times of the sources. `serve` opens one."""
        self._identity = identity
        self._serve = serve
        self._opening = threading.Lock()  # held while a day is opened. Days that are already open still respond
        self._building = threading.Lock()  # while Nomad builds a day. This takes long, and the other days still answer
        self._judge: Judge | None = None
        #: The Raft log, from which more days can be built.
        self.log = next((log for log in map(log_of, sources) if log is not None), None)
        self.all: list[Day] = []
        for source in sources:
            self._add(Day(_name_of(source), source, *_moment_of(source, identity)))
        self._backups = list(self.all)  # without the days that are built later
        self.chosen = self.all[-1]  # it answers if a request names none

    def _add(self, day: Day) -> None:
        """Add a day in its place. If its name is taken, it gets a number."""
        names = chain([day.name], (f"{day.name}-{number}" for number in count(2)))
        day.name = next(name for name in names if self.named(name) is None and name != WRITES)
        unknown = datetime.min.replace(tzinfo=UTC)
        self.all = sorted([*self.all, day], key=lambda each: (each.taken or unknown, each.index or 0))

    def close(self) -> None:
        """Close all days."""
        if self._judge is not None:
            self._judge.close()
        for day in self.all:
            if day.cluster is not None:
                day.cluster.close_state()

    def to_json(self) -> list[dict[str, Any]]:
        return [day.to_json() | {"Chosen": day is self.chosen} for day in self.all]

    # -- finding a day

    def find(self, name: str = "") -> SimulatedCluster:
        """Return the cluster of a day, or of the chosen one. Let all others sleep but the chosen one."""
        day = self.chosen
        if name:
            day = self._find_or_build(name)
        cluster = day.cluster or self._open(day)
        for other in self.all:
            if other.cluster is not None and other not in (day, self.chosen):
                other.cluster.sleep()
        return cluster

    def _open(self, day: Day) -> SimulatedCluster:
        with self._opening:
            if day.cluster is None:
                day.cluster = self._serve(day.source)
            return day.cluster

    def choose(self, name: str, label: str = "") -> None:
        """Let a day answer if a request names none."""
        day = self._find_or_build(name)
        self.find(day.key).wake()  # first, so that a damaged day is not chosen
        day.label = label or day.label
        self.chosen = day
        self.find()  # the day that was chosen before falls asleep

    def named(self, name: str) -> Day | None:
        """Return the day with this name, if it does not need to be built."""
        return next((day for day in self.all if name in (day.name, day.key)), None)

    def _find_or_build(self, name: str) -> Day:
        day = self.named(name)
        if day is not None:
            return day
        wanted = _parse_moment(name)
        if self.log is None or wanted is None:
            raise ApiError(404, f"There is no state {name!r:.60}. {suggest(name, [day.name for day in self.all])}")
        with self._building, temporary_folder() as folder:
            try:
                built = self._replay(wanted, folder / "state.snap")
            except OutsideLogError as error:
                raise ApiError(404, f"{error.message} {error.advice}") from error
            # Another request may have built it. Only the replay tells at which entry the state of a time ends.
            return self.named(f"entry-{built.index}") or self._add_built(built)

    def _add_built(self, built: RebuiltState) -> Day:
        taken = None
        if built.time is not None:
            taken = built.time.floor("us").to_pydatetime()  # pandas' times have nanoseconds
        cluster = self._serve(built.path)  # it has a copy of the file, which is deleted soon
        day = Day(f"entry-{built.index}", built.path, taken, built.index, cluster, note=built.note)
        self._add(day)
        return day

    def _replay(self, wanted: int | datetime, target: Path) -> RebuiltState:
        """Write the state at an entry or a time of the Raft log. Nomad replays the log up to there."""
        from snapkit.restore.rebuild import rebuild

        moment: dict[str, Any] = {"index" if isinstance(wanted, int) else "until": wanted}
        try:
            return rebuild(str(self.log), target, **moment)
        except OutsideLogError:
            raise
        except SnapshotError:  # perhaps the log does not begin with the first entry
            earlier = [day for day in self._backups if day.is_until(wanted)]
            if not earlier:
                raise
            return rebuild(str(self.log), target, base=earlier[-1].source, **moment)

    # -- what happened

    def judge(self) -> None:
        """Start to fill in `Day.findings`."""
        if self._judge is None:
            self._judge = Judge(self._backups, self._identity)

    def writes(self) -> list[dict[str, Any]]:
        """Return what people wrote, by the Raft log. The newest write is the last one."""
        if self.log is None:
            return []
        with open_log(self.log) as log:
            columns = log.writes.reset_index()[["Index", "Time", "Token", "Summary"]]
        return [
            {"Entry": int(entry), "Time": format_time(time), "Who": who, "What": what}
            for entry, time, who, what in columns.itertuples(index=False, name=None)
        ]


def list_sources(source: Source | Sequence[Source]) -> list[Source]:
    """Return the sources that a caller names, one or several."""
    if not isinstance(source, list | tuple):
        return [cast("Source", source)]
    if not source:
        raise SnapshotError("There is no snapshot to serve", "", "name at least one")
    return list(source)


def log_of(source: Source) -> Path | None:
    """Return the Raft log in a server's data directory. Another source has none."""
    if not isinstance(source, str | os.PathLike) or not Path(source).is_dir():
        return None
    try:
        return find_log(Path(source))
    except SnapshotError:
        return None


def _name_of(source: Source) -> str:
    """Return the name of a file without its ending, as a part of an address."""
    stem = re.sub(r"\.snap(\.age)?$", "", archive.describe(source).rstrip("/").rpartition("/")[2], flags=re.IGNORECASE)
    return re.sub(r"[^\w.+-]+", "-", stem) or "state"


def _moment_of(source: Source, identity: age.Identity | None) -> tuple[datetime | None, int | None]:
    """Return the time and the Raft index of a state. A damaged file has none: whoever chooses it gets the error."""
    if hasattr(source, "read"):
        message = "A stream can be read only once"
        raise SnapshotError(message, archive.describe(source), "save it as a file, or serve it alone")
    try:
        if isinstance(source, str | os.PathLike) and Path(source).is_dir():
            with open_snapshot(source) as snapshot:
                return snapshot.meta.taken, snapshot.meta.index
        with archive.open_decrypted(source, identity) as stream:
            meta = read_meta(stream)
            return archive.created_time(str(meta.get("ID", ""))), meta.get("Index")
    except (OSError, SnapshotError):
        return None, None


def _parse_moment(name: str) -> int | datetime | None:
    """Return the entry or the time that a name means; None if it means neither."""
    if entry := re.fullmatch(r"entry-(\d{1,19})", name):
        return int(entry[1])
    try:
        moment = datetime.fromisoformat(name)
    except ValueError:
        return None
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=UTC)
    return min(max(moment, EARLIEST), LATEST)
