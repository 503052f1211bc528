"""Solution of exercise 3, as a learner may write it."""

import snapkit
from snapkit import training

exercise = training.exercise("broken-backups")
shelf = sorted(exercise.folder.glob("*.snap"))

closed, clusters = [], {}
for path in shelf:
    try:
        with snapkit.open(path) as snapshot:
            clusters[path.name] = snapshot.meta.cluster_id or ""
    except snapkit.SnapshotError:
        closed.append(path.name)
exercise.check("a", closed)

#: The finding of verify for each kind of damage, with the name that the exercise uses.
told = {
    "archive.truncated": "cut short",
    "archive.gzip": "bit flipped",
    "archive.hash": "wrong sums",
    "archive.size": "swapped member",
    "state.framing": "spoilt record",
    "archive.tar-trailing": "repacked",
    "archive.not-a-snapshot": "web page",
    "state.missing-root-key": "lost keyring",
}
found = {}
for path in shelf:
    checks = list(snapkit.verify(path).findings["Check"])
    found[path.name] = next((told[check] for check in checks if check in told), "whole")
    if not clusters.get(path.name, "5bce230d").startswith("5bce230d"):
        found[path.name] = "other cluster"
exercise.check("b", [file for file, kind in found.items() if kind == "whole"])
exercise.check("c", found)
