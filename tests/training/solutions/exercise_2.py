"""Solution of exercise 2, as a learner may write it."""

import snapkit
from snapkit import training

exercise = training.exercise(2)
backup = snapkit.open(exercise.folder / "backup.snap", key="training")

exercise.check("a", (backup.allocs["ClientStatus"] == "running").sum())

exercise.check("b", backup.task_states.query("Failed")["LastExitCode"])

nodes = backup.nodes
exercise.check("c", nodes[nodes["SchedulingEligibility"] != "eligible"]["Name"])

[front] = [group for group in backup.get("jobs", "shop", "web")["TaskGroups"] if group["Name"] == "front"]
exercise.check("d", front["Count"])

exercise.check("e", backup.tables["Bytes"].astype(int).idxmax())

exercise.check("f", backup.search("black friday")["Key"])
backup.close()
