"""Names who could read a job or a variable, for a finding about a secret in it."""

from __future__ import annotations

from snapkit._internal.display.html import plain_line
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.who import who_could
from snapkit.analysis.records.packed import Key
from snapkit.snapshot import Snapshot

#: The type of a reader -> its description. Those that need no token come first.
_READERS = {ANONYMOUS: "anybody without a token", "workload": "job {}", "login": "logins with {}", "client": "token {}"}


def readers_of(snapshot: Snapshot, table: str, key: Key) -> tuple[str, ...]:
    """Return who could read an object, directly or through a job. Management and expired tokens are left out."""
    namespace, name = map(str, key)
    if table == "variables":
        actors = who_could(snapshot, "read", namespace, name)
    else:
        actors = who_could(snapshot, "read-job", namespace)
    actors = actors[actors["Valid"] == "yes"]
    readers = []
    for kind, description in _READERS.items():
        for actor in actors[actors["Type"] == kind].itertuples():
            reader = description.format(actor.Name or str(actor.AccessorID)[:8])
            readers.append(plain_line(reader if actor.Could == "yes" else f"maybe {reader}"))
    return tuple(dict.fromkeys(readers))
