"""Solution of exercise 4, as a learner may write it."""

import snapkit
from snapkit import training

exercise = training.exercise("the-intruder")
backups = snapkit.Backups(exercise.folder)
tuesday, wednesday, thursday = backups

# These answers are copied from the output.
found = snapkit.triage(backups)._repr_html_()
history = str(snapkit.history("jobs/default/metrics-agent", backups, reveal=True))
for letter, answer, output in [
    ("a", "default/metrics-agent", found),
    ("b", "svc-backup", found),
    ("c", "stratum.example.invalid:3333", history),
    ("d", "anonymous", found),
]:
    assert answer in output
    exercise.check(letter, answer)

exercise.check("e", thursday.acl_tokens)
exercise.check("f", "after the check")
