"""The metadata of a backup, and its creation time."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from typing import Any, Literal, TypeAlias

from snapkit._internal.display.html import plain_line
from snapkit._internal.time_units import EPOCH
from snapkit.archive.io.file_listing import Location, version_of
from snapkit.findings import Finding
from snapkit.snapshot.cluster_identity import server_ids
from snapkit.version import __version__

#: `ok`: verified, and it can be restored; `damaged`: it can't; `unread`: it could not be checked.
Verdict: TypeAlias = Literal["ok", "damaged", "unread"]
VERDICTS: tuple[Verdict, ...] = ("ok", "damaged", "unread")
_REJUDGED = ("archive.wrapped", "archive.not-a-snapshot", "state.duplicate")
_BEFORE_BUNDLES = tuple(f"0.{minor}." for minor in range(10))  # the releases that called some good bundles damaged
_OF_BUNDLES = frozenset(
    ["archive.wrapped", "archive.limit", "archive.truncated", "archive.gzip", "archive.member-unexpected"]
)


@dataclass(frozen=True, slots=True)
class TableSize:
    """The record count and the size in bytes of a table."""

    name: str
    type: str
    count: int
    bytes: int


@dataclass(frozen=True, slots=True)
class Backup:
    """The metadata of a backup. Unknown numbers are None, unknown strings are ""."""

    path: str  # the absolute path or URL: the identity of the file
    file: str  # the path or URL as the user gave it
    size: int | None = None  # bytes of the file
    modified: int | None = None  # when the file was modified, in nanoseconds since 1970
    etag: str = ""  # the ETag in object storage
    verdict: Verdict = "unread"  # whether it can be restored
    cluster_id: str = ""  # Nomad's ID of the cluster
    created: int | None = None  # when the snapshot was taken, in milliseconds since 1970
    index: int | None = None  # the Raft index
    version: str = ""  # the Nomad releases that may have written it
    state_bytes: int | None = None  # the size of state.bin
    error: str = ""  # why it is damaged or unread, as one line
    sha256: str = ""  # the hash of the file
    tables: tuple[TableSize, ...] = ()  # the sizes of its tables
    findings: tuple[Finding, ...] = ()  # the findings of `verify`
    target: str = ""  # the release that it was verified for; "" for the one that wrote it
    snapkit: str = __version__  # the version of snapkit that verified it
    skipped: str = ""  # why its records could not be extracted; "" if they could
    #: whether the file was deleted. The store retains the last such entry of a cluster that has no other backup
    gone: bool = False
    region: str = ""  # the region of its jobs
    term: int | None = None  # the Raft term
    servers: str | None = None  # the IDs of the servers, separated by spaces; None if an older snapkit has read it
    copy: str | None = ""  # such as `redacted copy`, and "" for an original; None if an older snapkit has read it
    state_sha256: str = ""  # the hash of state.bin, which compression and encryption don't change
    founder: str = ""  # one of the first servers of its generation
    since: int | None = None  # the time of the first backup of its generation, which may be deleted by now
    first_saved: int | None = None  # the time of an earlier backup with its Raft index, which may be deleted by now

    def __repr__(self) -> str:
        return plain_line(f"<Backup {self.file}: {self.verdict}>")

    @property
    def server_ids(self) -> frozenset[str]:
        return frozenset((self.servers or "").split())

    @property
    def snapshot(self) -> tuple[str, int | None, int | None, int | None]:
        """Its cluster, and the parts of its snapshot ID."""
        return self.cluster_id, self.term, self.index, self.created

    @property
    def has_outdated_verdict(self) -> bool:
        """Whether an older snapkit has judged something that it got wrong, such as a packed or redacted file."""
        checks = {finding.check for finding in self.findings}
        if self.verdict == "damaged" and self.snapkit.startswith(_BEFORE_BUNDLES) and checks & _OF_BUNDLES:
            return True
        if "refs.identity-key" in checks and self.snapkit.startswith(_BEFORE_BUNDLES):
            return True  # these releases also required the root keys of allocations that had ended
        return self.servers is None and not checks.isdisjoint(_REJUDGED)

    @property
    def name(self) -> str:
        """The name of the file."""
        return self.path.rpartition("/")[2]

    @property
    def folder(self) -> str:
        """The directory of the file."""
        return self.path.rpartition("/")[0]

    @property
    def is_foreign(self) -> bool:
        """Whether this is a snapshot of another product, such as Consul."""
        return any(finding.check == "state.foreign" for finding in self.findings)

    @property
    def is_only_wrong_for_target(self) -> bool:
        """Whether it has errors, but only for the release that it was verified for."""
        errors = [finding.check for finding in self.findings if finding.severity == "error"]
        return bool(errors) and all(check.startswith("target.") for check in errors)

    def describes(self, location: Location, target: str) -> bool:
        """Whether this entry is still current for a file and a target release."""
        version = version_of(self.size, self.modified, self.etag)
        has_version = location.modified is not None or location.etag != ""
        is_cacheable = self.verdict != "unread" and not self.gone and has_version and not self.has_outdated_verdict
        return is_cacheable and version == location.version and self.target == target


def servers_text(meta: Mapping[str, Any]) -> str:
    """Return `Backup.servers` for the content of a meta.json."""
    return plain_line(" ".join(sorted(server_ids(meta.get("Configuration", {}).get("Servers")))))


_DATE = re.compile(r"(?<!\d)(20\d\d)-?([01]\d)-?([0-3]\d)")
#: Seconds or nanoseconds since 1970, as `nomad operator snapshot save` and the snapshot agent put them into names.
_UNIX_TIME = re.compile(r"(?<!\d)(1[4-9]\d{8})(?:\d{3}){0,3}(?!\d)")


def created_at(backup: Backup) -> datetime:
    """Return when a backup was taken; the year 1970 if unknown, and 9999 if its timestamp is later."""
    return time_at(backup.created or 0)


def time_at(milliseconds: int) -> datetime:
    """Return the time of a Unix timestamp; the year 9999 if it is later."""
    try:
        return EPOCH + timedelta(milliseconds=milliseconds)
    except OverflowError:
        return datetime.max.replace(tzinfo=EPOCH.tzinfo)


def by_time(backup: Backup) -> tuple[int, int, int, str]:
    """Return a sort key. Of identical files, the one written first counts as the newest, so no copy displaces it."""
    return backup.created or 0, backup.index or 0, -(backup.modified or 0), backup.path


def day_of(backup: Backup) -> date | None:
    """Return the day on which a backup was taken. For a damaged file, this is the date in its name. None: unknown."""
    if backup.created and created_at(backup).year < date.max.year:
        return created_at(backup).date()
    return day_in_name(backup)


def day_in_name(backup: Backup) -> date | None:
    """Return the day in the name of a backup, if any."""
    if match := _UNIX_TIME.search(backup.name):  # first, because Nomad does not pad the day of the date before it
        return datetime.fromtimestamp(int(match[1]), UTC).date()
    with suppress(ValueError):
        if match := _DATE.search(backup.name):
            return date(*map(int, match.groups()))
    return None


def from_future(backup: Backup, now: datetime) -> bool:
    """Whether the backup's timestamp is more than a day in the future: the server's clock was wrong."""
    return created_at(backup) > now + timedelta(days=1)
