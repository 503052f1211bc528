"""Solution of exercise 2, as a learner may write it."""

import snapkit
from snapkit import training

exercise = training.exercise("why-is-it-down")
backups = snapkit.Backups(exercise.folder)
friday = backups[-1]

exercise.check("a", snapkit.health(friday).query("Down"))
exercise.check("b", friday.task_states.query("Failed").LastExitCode)

# These answers are copied from the output.
assert "job catalog was stopped" in str(snapkit.why("storefront", backups))
exercise.check("c", "job catalog")

checkout = str(snapkit.why("checkout", backups))
for letter, answer in {"d": "policy checkout-db", "e": "node worker-1", "f": "monday.snap"}.items():
    assert answer in checkout
    exercise.check(letter, answer)
