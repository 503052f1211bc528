"""Adds the versions in a Raft log to the history that the list of what to rotate is made from."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import attrgetter

from snapkit._internal.schema.codec import NIL, is_map
from snapkit.analysis.access.secret_history import ACL_TABLES, SecretHistory, Version
from snapkit.analysis.actions import Series, mask_of
from snapkit.analysis.log import Log
from snapkit.analysis.log.search import keyrings_of
from snapkit.analysis.log.written_objects import DELETIONS
from snapkit.snapshot.keyring import Keyring

_TABLES = (*ACL_TABLES, "variables", "jobs", "acl_auth_methods", "csi_volumes", "nodes", "root_keys", "root_key_meta")


def secret_history(series: Series, keyrings: Sequence[Keyring] = ()) -> SecretHistory:
    """Return the history of a series with its log. `keyrings` decrypt the variables whose keys neither has."""
    states, log = series.states, series.log
    mask = mask_of(states, reveal=False)
    if log is None:
        return SecretHistory(states, mask, series.left_out, keyrings=keyrings)
    writes = sorted(_logged_versions(log), key=attrgetter("raft_index"))
    first = max((gap[1] + 1 for gap in log.gaps if gap not in log._restores), default=log.first)
    return SecretHistory(
        states, mask, series.left_out, writes, range(first, log.last + 1), [*keyrings, *keyrings_of(log)]
    )


def _logged_versions(log: Log) -> Iterator[Version]:
    """Yield the whole objects that the log has written, and their deletions. A rejected write has neither."""
    for table in _TABLES:
        for row in log.rows(False, table):
            write = row.write
            if not write.key or (write.record is None and write.action not in DELETIONS):
                continue
            version = Version(table, write.key, write.record, row.entry.index, row.entry.time)
            yield version
            job_file = write.request.get("Submission", NIL)
            if is_map(memoryview(job_file)[0]):
                yield version._replace(table="job_submissions", record=job_file)
