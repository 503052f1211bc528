"""The files of the restore lesson, which last as long as its served snapshot."""

from __future__ import annotations

from contextlib import ExitStack
from weakref import WeakKeyDictionary

from snapkit._internal.files import path_exists, temporary_folder
from snapkit.client.client import Client
from snapkit.errors import SnapshotError

#: For each client of a served snapshot: the name of its file, and what ends together with it.
DEMOS: WeakKeyDictionary[Client, tuple[str, ExitStack]] = WeakKeyDictionary()


class DemoFiles:
    """A private directory for a restore into the cluster of a `demo_client()`. It is deleted when that cluster stops.

    A lesson has one cluster at a time, so this stops the cluster of the previous `DemoFiles`, if that is another one.

    Attributes:
        journal: The path for the journal. A restore saves the previous state beside it.
        source: The name of the snapshot with which the cluster started.
    """

    _previous = ExitStack()

    def __init__(self, client: Client) -> None:
        if client not in DEMOS:
            message = "This client is not from demo_client(), so its cluster would outlive a temporary journal."
            raise SnapshotError(message, "", "Put the journal into a directory that you keep.")
        self.source, stack = DEMOS[client]
        if DemoFiles._previous is not stack:
            DemoFiles._previous.close()  # After an error, IPython's traceback keeps the previous client alive.
        DemoFiles._previous = stack
        self._folder = stack.enter_context(temporary_folder())
        self.journal = self._folder / "restore.journal"

    def __repr__(self) -> str:
        return f"<DemoFiles in {self._folder}>"

    def delete(self) -> None:
        """Delete the journal and the saved states now. Raise SnapshotError if a rollback still needs them."""
        from snapkit.restore.journal import CHANGED_NOTHING, read, state_of

        if path_exists(self.journal) and state_of(read(self.journal)) not in (*CHANGED_NOTHING, "rolled back"):
            message = "Nothing was deleted, because a rollback needs these files."
            raise SnapshotError(message, "", "Undo the restore first.")
        for file in self._folder.glob("*"):
            file.unlink()
