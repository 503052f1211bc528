"""Runs the whole procedure of a restore, and kills it at a chosen step."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client
from snapkit.errors import NotInSnapshotError
from snapkit.restore.journal import read
from snapkit.restore.restore import (
    ConfirmationError,
    Outcome,
    apply_restore,
    plan_restore,
    rollback_restore,
)
from tests.conftest import ORACLES, ROOT, path_of
from tests.restore.restoring import (
    THURSDAY,
    Runs,
    errors,
)

MONDAY_1_8, TUESDAY_1_8 = path_of("v1.8.4/monday"), path_of("v1.8.4/tuesday")
RUNBOOK = ORACLES / "runbook.json"  # recorded results of a real 2.0.5 server


def only_lost(outcome: Outcome) -> bool:
    """Whether the only errors after a restore are jobs whose processes had already ended."""
    if outcome.report is None:  # read from the journal
        return outcome.state_ok and "The state is correct, but" in outcome.message and not outcome.ok
    return set(errors(outcome.report)) <= {"check.job-lost"}


def only_unconfirmed(outcome: Outcome) -> bool:
    """Whether the state is correct, and the only errors are jobs that no client confirms: these servers have none."""
    return outcome.state_ok and set(errors(outcome.report)) <= {"check.job-lost", "check.job-unknown"}


def secret_of(archive: Path, name: str = "Bootstrap Token") -> str:
    with snapkit.open(archive) as snap:
        tokens = snap.table("acl_tokens", reveal=True)
        return str(tokens["SecretID"][tokens["Name"] == name].iloc[0])


#: Forks for each run, because starting a new process takes much longer. It has a single process and thread.
_ZYGOTE = """
import os, signal, sys
from snapkit import Client
from snapkit.restore import journal
from snapkit.restore import restore
import snapkit.checks, snapkit.snapshot, snapkit.diff.compare

def run(address, token, archive, path, plan, number, when, mode):
    write = journal.Journal.write
    def killed(self, step, event, **about):
        if len(self.entries) + 1 == number and when == "before":
            os.kill(os.getpid(), signal.SIGKILL)
        entry = write(self, step, event, **about)
        if entry.number == number and when == "after":
            os.kill(os.getpid(), signal.SIGKILL)
        return entry
    journal.Journal.write = killed
    client = Client(address, token=token)
    if mode == "apply":
        plan = restore.Plan.load(plan)
        restore.apply_restore(client, plan, archive, journal=path, confirm=plan.confirmation, timeout=0, who="a@b")
    else:
        restore.resume_restore(client, path, rollback=True, confirm="f806eeae", timeout=0, who="a@b")

for line in sys.stdin:
    address, token, archive, path, plan, number, when, mode = line.rstrip("\\n").split("\\t")
    child = os.fork()
    if not child:
        try:
            run(address, token, archive, path, plan, int(number), when, mode)
            os._exit(0)
        except BaseException:
            import traceback
            traceback.print_exc()
            os._exit(1)
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
"""


@pytest.fixture(scope="module")
def killed() -> Iterator[Callable[..., int]]:
    """Restore in a process that is killed before or after it writes the n-th line of its journal."""
    streams: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", _ZYGOTE], cwd=ROOT, **streams) as zygote:

        def run(runs: Runs | None, number: int, when: str, mode: str = "apply", about: Any = None) -> int:
            if runs is not None:
                saved = runs.journal.with_name("plan.json")
                if not saved.exists():
                    runs.plan.save(saved)
                about = (runs.cluster.address, runs.cluster.token, runs.journal, saved)
            address, token, journal, saved = about
            line = (address, token, THURSDAY, journal, saved, number, when, mode)
            assert zygote.stdin is not None
            assert zygote.stdout is not None
            zygote.stdin.write("\t".join(map(str, line)) + "\n")
            zygote.stdin.flush()
            return int(zygote.stdout.readline())

        try:
            yield run
        finally:
            assert zygote.stdin is not None
            zygote.stdin.close()


def runbook(client: Client, folder: Path) -> dict[str, Any]:
    """Restore Thursday's snapshot into Friday's state, roll back, and return messages and results."""
    thursday = plan_restore(client, THURSDAY)
    effects = [[e.table, "/".join(e.key), e.happens] for e in thursday.effects]
    assert ["jobs", "payments/payments", "comes back"] in effects
    assert ["variables", "payments/psp/credentials", "comes back"] in effects
    assert plan_restore(client, THURSDAY).id == thursday.id, "nothing that a server does by itself changes it"
    journal = folder / "thursday.jsonl"
    with pytest.raises(ConfirmationError):
        apply_restore(client, thursday, THURSDAY, journal=journal, confirm="y")
    options: dict[str, Any] = {"journal": journal, "confirm": thursday.confirmation, "timeout": 20}
    outcome = apply_restore(client, thursday, THURSDAY, **options)
    assert (outcome.status, only_lost(outcome)) == ("restored", True), outcome
    items = client.get("/v1/var/psp/credentials", namespace="payments").value["Items"]
    jobs = sorted(job["ID"] for job in client.jobs() if "/periodic-" not in job["ID"])
    back = rollback_restore(client, journal, confirm=thursday.confirmation, timeout=20)
    assert (back.status, only_unconfirmed(back)) == ("rolled back", True), back
    assert "payments" not in [job["ID"] for job in client.jobs()]
    with client.snapshot() as live, pytest.raises(NotInSnapshotError):
        live.get("variables", "payments", "psp/credentials")
    assert read(journal, anchor=back.head)[-1].about["status"] == "rolled back"
    # A server can launch a periodic job at any moment. If it does so just before an upload, the state is saved again.
    entries = [entry for entry in read(journal) if "again" not in entry.about]
    return {
        "effects": effects,
        "errors": [finding.check for finding in thursday.errors()],
        "restored": {"jobs": jobs, "items": sorted(items)},
        "steps": [step for step, _ in groupby(f"{entry.step} {entry.event}" for entry in entries)],
    }
