"""A user's program that `make check` gives to mypy, and that never runs. An `ignore` that is not needed is an error."""

from typing import assert_type

import snapkit
from snapkit.restore.restore import Outcome


def restore(client: snapkit.Client, backup: str) -> None:
    assert_type(snapkit.verify(backup).ok, bool)
    assert_type(snapkit.open(backup), snapkit.Snapshot)
    plan = snapkit.plan_restore(client, backup)
    assert_type(snapkit.apply_restore(client, plan, backup, journal="j", confirm=plan.confirmation), Outcome)


def misspell(backup: str) -> None:
    snapkit.verfy(backup)  # type: ignore[attr-defined]
    snapkit.verify(backup, traget="1.9.7")  # type: ignore[call-arg]
