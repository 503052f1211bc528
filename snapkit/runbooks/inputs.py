"""Reads a runbook's input from prompts."""

from __future__ import annotations

import getpass
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from snapkit.progress import paused
from snapkit.restore.plan import CONFIRMATION_LENGTH

_ENTERED_SECRETS: dict[str, str] = {}


def confirms(given: object, cluster_id: str) -> bool:
    """Whether a confirmation is the beginning of a cluster ID.

    papermill passes `01234567` as 1234567 (from YAML as an octal number), and `1234e012` as a float.
    """
    expected = cluster_id[:CONFIRMATION_LENGTH]
    if isinstance(given, str):
        typed = given.strip().lower()
        return len(typed) >= CONFIRMATION_LENGTH and cluster_id.lower().startswith(typed)
    return is_number_of(given, expected)


def is_number_of(given: object, short_id: str) -> bool:
    """Whether a parameter is the number into which papermill or YAML turns a short ID."""
    if isinstance(given, bool) or not isinstance(given, int | float):
        return False
    conversions: list[Callable[[str], float]] = [float]
    if short_id.startswith("0"):
        conversions += [partial(int, base=8), partial(int, base=0)]
    for convert in conversions:
        with suppress(ValueError):
            if convert(short_id) == given:
                return True
    return False


def in_notebook() -> bool:
    return "ipykernel" in sys.modules and type(sys.stdout).__module__.startswith("ipykernel")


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
