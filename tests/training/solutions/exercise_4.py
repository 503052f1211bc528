"""Solution of exercise 4, as a learner may write it."""

import snapkit
from snapkit import training

exercise = training.exercise(4)
evening, night, morning = (
    snapkit.open(exercise.folder / f"{name}.snap", key="training") for name in ("evening", "night", "morning")
)

actions = snapkit.actions(evening, night)
actions = actions[actions["Index"] > evening.meta.index]
exercise.check("a", actions["Key"])

[token] = set(actions["Token"]) - {"Bootstrap Token"}
exercise.check("b", token)

exercise.check("c", snapkit.permissions(night).set_index("Name")["Through"][token])

web = snapkit.history("jobs/shop/web", evening, night, reveal=True).to_frame()
added = {change["Path"]: change["After"] for change in web["Changes"].iloc[-1]}
[path] = [path for path in added if path.endswith(".Env.TARGET")]
exercise.check("d", path.partition('Tasks["')[2].partition('"')[0])
exercise.check("e", added[path])

[version] = [
    summary.rpartition(" ")[2]
    for summary, changes in snapkit.history("jobs/shop/web", morning).to_frame()[["Summary", "Changes"]].to_numpy()
    if any(change["Change"] == "added" for change in changes)
]
exercise.check("f", int(version))
for snapshot in (evening, night, morning):
    snapshot.close()
