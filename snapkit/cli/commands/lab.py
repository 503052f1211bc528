"""The command `lab`, which opens the notebooks and the course."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Annotated

import typer

from snapkit._internal.progress import paused
from snapkit.cli.app import app
from snapkit.cli.options import option
from snapkit.cli.output import echo
from snapkit.errors import SnapshotError


@app.subcommand(context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def lab(
    context: typer.Context,
    folder: Annotated[
        Path | None,
        option("The directory for your copy. Default: snapkit-lab, or snapkit-training for the course.", "DIR"),
    ] = None,
    training: Annotated[bool, option("Open the course: six exercises that check your answers.")] = False,
    reset: Annotated[
        str | None, option("With --training: reset this exercise, or `all`. Your work moves to old/.", "NUMBER")
    ] = None,
    copy_only: Annotated[bool, option("Only copy the notebooks, for a Jupyter server that runs already.")] = False,
) -> None:
    """Open JupyterLab with your own copy of the notebooks.

    Other options are passed to JupyterLab, such as --no-browser or --port 8889.
    """
    from snapkit.jupyter import lab_command, lab_environment, prepare_lab
    from snapkit.jupyter.lab import START, differing_runbooks, notebooks_in, require_lab, trust

    if reset is not None and not training:
        raise SnapshotError("--reset requires --training.", advice="Example: snapkit lab --training --reset 2")
    if copy_only and context.args:
        raise SnapshotError(
            f"--copy-only starts no JupyterLab, so {context.args[0]!r:.40} has no effect.", "", "Omit it."
        )
    if reset is None and not copy_only:
        require_lab(context.args)  # before any file is copied
    environment = lab_environment()
    if training:
        from snapkit._internal.bundled import IN_LAB
        from snapkit.training import is_copy
        from snapkit.training.real_cluster_guard import leave_real_cluster
        from snapkit.training.setup import DEFAULT_FOLDER, find_course, prepare_training

        leave_real_cluster(environment)
        if folder is None and reset is not None:
            # A terminal of JupyterLab means the course that is open there, even if it starts beside another one.
            root = Path(os.environ.get("JUPYTER_SERVER_ROOT", "."))
            folder = next(filter(is_copy, (Path(), root, root / IN_LAB)), None)
        folder = folder or find_course(Path()) or Path(DEFAULT_FOLDER)
        if reset is not None:
            _reset(folder, reset)
            return
        prepare, message = prepare_training, f"Your course is in {folder}"
    else:
        folder = folder or Path("snapkit-lab")
        prepare, message = prepare_lab, f"Your notebooks are in {folder}/notebooks"
    existing = notebooks_in(folder)
    first = prepare(folder)
    trust(notebooks_in(folder) - existing)  # Anybody may have written the others.
    next_step = f"Open {START} there." if copy_only else "Press Ctrl-C twice to stop JupyterLab."
    echo(f"{message}. {next_step}", err=True)
    if differing := differing_runbooks(existing):
        echo("snapkit: warning: These runbooks are from another version of snapkit, or were edited:", err=True)
        echo(*(f"  {path}" for path in differing), err=True)
        echo("They were kept. To get the current ones, rename them, and run this command again.", err=True)
    if copy_only:
        return
    command = lab_command(first, context.args)
    with paused():
        _replace_process(command, environment)


def _replace_process(command: list[str], environment: dict[str, str]) -> None:
    """Run a program in place of this one."""
    if sys.platform == "win32":  # There, execve() returns to the prompt at once, and splits arguments at spaces.
        with subprocess.Popen(command, env=environment) as program:
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the program.
        sys.exit(program.returncode)
    os.execve(command[0], command, environment)


def _reset(folder: Path, which: str) -> None:
    """Reset exercises, and print where the old work was moved."""
    from snapkit.training import reset_training

    number = None
    if which != "all":
        if not (which.isascii() and which.isdigit()):
            raise SnapshotError(f"There is no exercise {which!r:.40}.", advice="Specify its number, or `all`")
        number = int(which)
    done = reset_training(folder, number)
    noun = "exercise" if len(done.numbers) == 1 else "exercises"
    echo(f"You can start again with {noun} {', '.join(map(str, done.numbers))}.")
    if done.place is not None:
        echo(f"Your old work is in {done.place}. If the notebook is open in JupyterLab, close it and open it again.")
