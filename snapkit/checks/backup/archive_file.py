"""Checks an archive's meta.json, digest, file permissions, age and order. See `docs/reference/checks.md`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from snapkit._internal.bundled import INSTALLED
from snapkit._internal.file_privacy import mode_if_shared
from snapkit._internal.files import path_is_dir, path_is_file
from snapkit.archive import STATE, created_milliseconds
from snapkit.archive.copy_marks import describe_copy
from snapkit.archive.raft_snapshots import is_raft_snapshot
from snapkit.checks.check_input import CheckInput
from snapkit.checks.registry import PlaceAndMessage, check


@check("archive.member-missing")
def member_missing(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    if subject.archive.kind == "state file":
        message = (
            "This is only the state.bin of a snapshot. `snapkit verify FILE --salvage OUT` writes a complete archive"
        )
        yield str(subject.path or "byte 0"), message


@check("archive.meta-version")
def meta_version(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    container = subject.archive
    has_meta = container.kind == "raft directory" or any(member.name == "meta.json" for member in container.members)
    if any(warning.check == "archive.meta" for warning in container.warnings) and "Version" not in container.meta:
        return  # archive.meta reports that meta.json can't be read
    if has_meta and container.meta.get("Version") != 1:
        yield "meta.json", f"its Version is {container.meta.get('Version')!r:.40}, and servers accept only 1"


@check("archive.meta-id")
def meta_id(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    meta = subject.archive.meta
    if not meta:
        return
    # The ID is `<term>-<index>-<milliseconds>`. A damaged one may have fewer parts, which are empty here.
    term, index, milliseconds = [*str(meta.get("ID", "")).split("-"), "", "", ""][:3]
    has_time = milliseconds == "0" or created_milliseconds(milliseconds)  # snapkit writes 0 for an unknown time
    if (term, index) != (str(meta.get("Term")), str(meta.get("Index"))) or not has_time:
        numbers = f"its Term is {meta.get('Term')!r} and its Index {meta.get('Index')!r}"
        yield "meta.json", f"its ID is {meta.get('ID')!r:.60}, but {numbers}"


@check("archive.digest")
def digest(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    if subject.expected_digest is not None and subject.digest != subject.expected_digest:
        actual = "unknown, because the source is a directory"
        if subject.digest is not None:
            actual = subject.digest.hex()
        yield "", f"The SHA-256 of the file is {actual}. Expected: {subject.expected_digest.hex()}"


@check("archive.mode")
def mode(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    path = subject.path
    if not isinstance(path, Path) or subject.archive.encrypted:
        return
    if subject.archive.kind == "raft directory" and path_is_dir(path):
        folder = Path(subject.archive.source)
        if is_raft_snapshot(folder):  # A server's files are below a private directory.
            return
        path = folder / STATE
    bits = mode_if_shared(path) if path_is_file(path) else None
    if bits and not path.resolve().is_relative_to(INSTALLED):  # The secrets in the installed samples protect nothing.
        yield "", f"Other users can read {path}, and with it every token of the cluster (mode {bits:03o})"


@check("archive.copy")
def copy(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    if description := describe_copy(subject.archive.meta):
        yield "meta.json", f"This is {description}"


@check("archive.age")
def age(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    created = subject.created
    # `now` is known only if the user specified a reference time.
    if subject.now is not None and created is not None and subject.now > created:
        days = (subject.now - created).total_seconds() / 86_400
        yield "", f"The snapshot is {days:.1f} days old"


@check("archive.against")
def against(subject: CheckInput) -> Iterator[PlaceAndMessage]:
    earlier = subject.against
    if earlier is None or subject.framed is None:
        return
    new, old = subject.meta, earlier.meta
    if new.cluster_id != old.cluster_id:
        yield "", f"The snapshot is from the cluster {new.cluster_id}, and {old.source} from {old.cluster_id}"
    # A bare state.bin has no ID. The terms prove nothing, because new servers count them from the start again.
    elif new.id and (new.index or 0) < (old.index or 0):
        other = f"{old.source} (term {old.term}, index {old.index})"
        yield "", f"The snapshot (term {new.term}, index {new.index}) is older than {other}"
