"""What the command `restore` shows and asks apart from the plan and the outcome."""

from __future__ import annotations

import os
import re
import select
import sys
from contextlib import suppress
from pathlib import Path

import typer

from snapkit._internal.progress import paused
from snapkit.cli.output import echo, prompt
from snapkit.restore.dialog import Dialog, RestartOffer, Stage
from snapkit.restore.messages import nomad_command
from snapkit.restore.screens.outcome_layout import short_names

MAX_LINE = 4096  # bytes
#: The title of each stage, and its detail if it was left out.
STAGES: dict[Stage, tuple[str, str]] = {
    "saved": ("Saved the state", "NO, so this can't be undone"),
    "uploaded": ("Uploaded", ""),
    "checked": ("Checked the state", ""),
    "stopped": ("Tasks stopped", "not checked, because no job is restarted at this point"),
}


class TerminalDialog(Dialog):
    """Writes to stderr. A script sees only what a long wait is for."""

    def __init__(self, *, may_offer: bool) -> None:
        self.can_prompt = sys.stdin is not None and sys.stdin.isatty()
        self._may_offer = may_offer
        self._has_uploaded = False
        self._has_given_up = False

    def prompted(self) -> None:
        """Note that somebody has typed the cluster's ID. A terminal alone proves nothing: `ssh -t` and CI have one."""
        self.was_prompted = True
        self.counts_down = sys.stderr.isatty()
        self.offers_restart = self._may_offer and sys.stderr.isatty()

    def start_over(self) -> None:
        """Note that the next stages belong to a run that only continues the earlier one."""
        self._has_uploaded = False

    def passed(self, stage: Stage, detail: str) -> None:
        """Print a numbered line, unless this run only continues an earlier one."""
        if stage == "saved":
            self._has_uploaded = True
            is_here = Path(detail).parent == Path.cwd()
            detail = Path(detail).name if is_here else detail
        if not sys.stderr.isatty():
            return
        title, if_left_out = STAGES[stage]
        if not self._has_uploaded:
            if stage == "stopped" and detail:  # The answer to the offer depends on it.
                echo(f"{title}: {detail}", err=True)
            return
        number = list(STAGES).index(stage) + 1
        total = len(STAGES) if self.offers_restart else len(STAGES) - 1
        echo(f"[{number}/{total}] {title:20} {detail or if_left_out}", err=True)

    def waits(self, message: str) -> None:
        """Print what the wait is for."""
        echo(message, err=True)

    def accepts(self, offer: RestartOffer) -> bool:
        """Ask whether to restart the jobs. The end of the input and Ctrl-C mean no, also for later questions."""
        if self._has_given_up:
            return False
        echo("", err=True)
        if offer.down:
            echo(f"Down: {short_names(offer.down, len(offer.down))}.", err=True)
        if offer.stopped:
            names = short_names(offer.stopped, len(offer.stopped))
            echo(f"Had been stopped or deleted, and would START AGAIN: {names}.", err=True)
        if offer.with_static_ports:
            names = short_names(offer.with_static_ports, len(offer.with_static_ports))
            echo(f"Because of static ports, {names} may stay down until you restart agents.", err=True)
            if offer.is_data_first:
                echo("Don't restart any agent before you have done the steps for the sticky jobs.", err=True)
        count = len(offer.down) + len(offer.stopped)
        question = f"Restart these {count:,}? That deletes their old logs."
        if count == 1:
            question = "Restart it? That deletes its old logs."
        try:
            is_accepted = ask(question, default=offer.default)
        except typer.Abort:
            echo("", err=True)
            self._has_given_up = True
            self.counts_down = False
            return False
        if len(offer.stopped) == 1 and not is_accepted:
            namespace, name = offer.stopped[0]
            stop = nomad_command("job stop", name, namespace=namespace, detach=True)
            echo("The restored job is not stopped, so --restart-lost would start it. To stop it again:", err=True)
            echo(f"    {stop}", err=True)
        return is_accepted


def ask(question: str, *, default: bool) -> bool:
    """Ask for yes or no. Keys that were typed before the question are discarded."""
    with paused():
        _discard_input()
        return typer.confirm(question, default=default, prompt_suffix=" ", err=True)


def ask_for_id(question: str, *, accepts_errors: bool = False) -> str:
    """Ask for a cluster's ID. Early keys are discarded, except a line with an ID: scripts with `ssh -t` send one.

    If the answer accepts errors, that line is discarded too, because it was typed before they were shown.
    """
    if sys.platform == "win32" or not sys.stderr.isatty():
        return prompt(question)
    while not accepts_errors and select.select([sys.stdin], [], [], 0)[0]:
        line = os.read(sys.stdin.fileno(), MAX_LINE)  # A terminal returns one line at a time.
        if not line:  # Nobody would answer after the end of the input.
            raise typer.Abort
        typed = line.decode(errors="replace").strip()
        if re.fullmatch("[0-9a-f-]{8,}", typed, re.IGNORECASE):
            echo(f"{question}: {typed}", err=True)
            return typed
    _discard_input()
    return prompt(question)


def _discard_input() -> None:
    if sys.platform != "win32" and sys.stdin.isatty():
        import termios

        with suppress(termios.error):  # The terminal is gone, so the question gets the end of the input.
            termios.tcflush(sys.stdin, termios.TCIFLUSH)
