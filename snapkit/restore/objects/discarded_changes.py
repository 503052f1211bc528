"""Refuses a backup that has changes which a restore of the cluster has discarded since.

A restore goes unnoticed if it only deleted objects, or if its objects have all changed since.
"""

from __future__ import annotations

from contextlib import suppress

import msgspec

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import key_text
from snapkit._internal.model.decoding import decoded
from snapkit._internal.remedies import remedy
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError
from snapkit.client.served import is_served_snapshot
from snapkit.client.typed_reads import find_as
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

_LISTS = {"jobs": "/v1/jobs", "variables": "/v1/vars"}


class _Version(msgspec.Struct, gc=False):
    """A job or a variable, as a record and as an item of the API's list."""

    Namespace: str = ""
    ID: str = ""
    Path: str = ""
    CreateIndex: int = 0
    ModifyIndex: int = 0
    JobModifyIndex: int = 0
    ModifyTime: int = 0
    SubmitTime: int = 0

    def precedes(self, other: _Version) -> bool:
        """Whether it is an earlier version of the same object.

        Both index and time must agree: rebuilt servers repeat the indexes of the lost ones, and a job that a failed
        deployment has reverted has its old time.
        """
        has_lower_index = (self.JobModifyIndex or self.ModifyIndex) < (other.JobModifyIndex or other.ModifyIndex)
        has_earlier_time = (self.SubmitTime or self.ModifyTime) < (other.SubmitTime or other.ModifyTime)
        return self.CreateIndex == other.CreateIndex and has_lower_index and has_earlier_time


def refuse_discarded(client: Client, snapshot: Snapshot) -> None:
    """Raise an error if the cluster has an earlier version of an object than a backup has.

    Only a restore has that effect. A served snapshot is exempt, because it can show any day.
    """
    if is_served_snapshot(client):
        return
    for table, path in _LISTS.items():
        records = snapshot.records(table)
        if not records:
            continue
        with suppress(PermissionDeniedError):
            for live in find_as(client, path, list[_Version], namespace="*") or ():
                key = live.Namespace, live.Path or live.ID
                saved = decoded(records[key], _Version) if key in records else None
                if saved is not None and live.precedes(saved):
                    message = (
                        f"The cluster has an earlier version of {key_text((table, *key))} than {snapshot.meta.source}. "
                        "So it was restored, and that backup has changes that were discarded."
                    )
                    advice = (
                        f"The right backup is either that one, or the one that was restored. {remedy('name_backup')}"
                    )
                    raise SnapshotError(plain_line(message), "", advice)
