"""The command `demo`, an investigation of sample snapshots."""

from __future__ import annotations

import shlex
import shutil
import tempfile
import textwrap
from contextlib import chdir
from pathlib import Path

from snapkit.cli import load
from snapkit.cli.app import app
from snapkit.cli.output import echo, width

#: The narration of each step, and its command.
STEPS = (
    (
        "Nomad schedules jobs on a cluster of machines. A snapshot is a backup of the cluster's entire "
        "state. This demo uses snapshots of a test cluster, whose times were spread over one week. "
        "Is Monday's snapshot intact?",
        "verify monday.snap",
    ),
    (
        "Yes. On Wednesday, all machines are slow, for no known reason. What happened since Tuesday?",
        "diff tuesday.snap wednesday.snap",
    ),
    (
        "Someone gave anonymous requests write access, and submitted a job. What does it do? Cryptocurrency miners "
        "use a protocol named stratum. Secrets stay masked, and you can still search them:",
        "search wednesday.snap stratum --table jobs",
    ),
    ("It mines cryptocurrency. Who has management access to this cluster?", "who wednesday.snap --can management"),
    (
        "Now to Friday. Someone deleted the job payments by mistake. Thursday's snapshot still has it. This writes it "
        "to a file, and prints the command that registers it again:",
        "recover thursday.snap jobs/payments/payments --to recovered",
    ),
)
END = (
    "You saw how to verify a backup, find an intruder, and recover a deleted job. To try it yourself, run "
    "`snapkit lab`, which opens the same snapshots in JupyterLab."
)


@app.subcommand()
def demo() -> None:
    """Run a one-minute demo on sample snapshots."""
    from snapkit.jupyter import shared

    load()  # all subcommands, which the steps use
    with tempfile.TemporaryDirectory(prefix="snapkit-demo-") as folder, chdir(folder):
        for path in (shared("data") / "nightly" / "intrusion").glob("*.snap"):
            shutil.copyfile(path, path.name)
            Path(path.name).chmod(0o600)
        for text, command in STEPS:
            echo(*_wrap_to_terminal(text), "", f"$ snapkit {command}")
            app(shlex.split(command), standalone_mode=False)
            echo("")
    echo(*_wrap_to_terminal(END))


def _wrap_to_terminal(text: str) -> list[str]:
    return textwrap.wrap(text, min(width(), 100))
