"""Solution of exercise 6, as a learner may write it."""

import snapkit
from snapkit import training

drill = training.exercise("the-drill")
drill.start()  # type: ignore[attr-defined]
client = drill.client  # type: ignore[attr-defined]

good = [path for path in drill.folder.glob("*.snap") if snapkit.verify(path).ok]
backup = max(good, key=lambda path: snapkit.open(path).meta.index or 0)
drill.check("a", backup)

after = (drill.folder / "envelope.txt").read_text().strip()
try:
    planned = snapkit.plan_restore(client, backup, token_after=after)
except snapkit.SnapshotError:  # The connection was interrupted, so try again.
    planned = snapkit.plan_restore(client, backup, token_after=after)
ended = planned.table[(planned.table["Table"] == "acl_tokens") & (planned.table["Happens"] == "goes away")]
snapkit.apply_restore(
    client,
    planned,
    backup,
    journal=drill.folder / "restore.journal",
    confirm=planned.confirmation,
    token_after=after,
)
snapkit.resume_restore(client, drill.folder / "restore.journal", restart_lost=True, token_after=after)
drill.check("b")
drill.check("c", ended["Name"])
