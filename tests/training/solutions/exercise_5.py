"""Solution of exercise 5, as a learner may write it."""

import snapkit
from snapkit import training

exercise = training.exercise("one-job-back")
backup = exercise.folder / "last-night.snap"
client = exercise.client  # type: ignore[attr-defined]

with client.snapshot() as live:
    changes = snapkit.compare(backup, live, tables=["jobs", "variables", "acl_policies", "acl_tokens"]).objects
missing = changes[changes["Change"] == "removed"]
exercise.check("a", missing["Key"])

plan = snapkit.plan_restore(client, backup)
exercise.check("b", plan.table.query("Happens == 'goes away'")["Key"])

wanted = [(table, *key) for table, key in zip(missing["Table"], missing["Key"], strict=True)]
snapkit.recover(client, backup, wanted, dry_run=True)
snapkit.recover(client, backup, wanted)
exercise.check("c")
