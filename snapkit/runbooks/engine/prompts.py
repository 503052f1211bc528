"""Reads a runbook's input from prompts."""

from __future__ import annotations

import getpass
import sys

from snapkit._internal.kernel import is_interactive_cell
from snapkit._internal.progress import paused

_ENTERED_SECRETS: dict[str, str] = {}


def in_notebook() -> bool:
    return "ipykernel" in sys.modules and type(sys.stdout).__module__.startswith("ipykernel")


def is_attended() -> bool:
    """Whether a person runs the notebook. papermill and nbconvert allow no prompts."""
    return in_notebook() and is_interactive_cell()


def remembered(purpose: str) -> str:
    """Return the secret that was last typed for a purpose in this process, so that Run All does not prompt again."""
    return _ENTERED_SECRETS.get(purpose, "")


def ask_secret(question: str, purpose: str) -> str:
    """Return a secret from a prompt, or "", and remember it."""
    _ENTERED_SECRETS[purpose] = ask(question, secret=True) or ""
    return _ENTERED_SECRETS[purpose]


def ask(question: str, *, secret: bool = False) -> str | None:
    """Return the input from a prompt. None in a non-interactive session, as under papermill, nbval or cron."""
    if not in_notebook() and not sys.stdin.isatty():
        return None
    try:
        with paused():
            return (getpass.getpass(question) if secret else input(question)).strip()
    except (NotImplementedError, EOFError):  # the kernel's client does not support stdin
        return None
