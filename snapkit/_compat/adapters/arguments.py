"""Adapters for single arguments and options.

An argument adapter receives the function and the arguments of the call. An option adapter is a context manager: it
receives the option's value, yields the replacement arguments, and stays open while the command runs.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from snapkit._compat.library import passing
from snapkit.errors import SnapshotError

ACCEPT = "I-ACCEPT"
REDACT_KEY = "SNAPKIT_REDACT_KEY"


def client(call: Callable[..., Any], /, *args: Any, client: Any, **kwargs: Any) -> Any:
    """Pass the Dask client of a catalog as its `workers`."""
    if client is not None:
        kwargs["workers"] = client
    return call(*args, **kwargs)


def no_safety_save(call: Callable[..., Any], /, *args: Any, no_safety_save: str | None, **kwargs: Any) -> Any:
    """Skip the safety save of a restore, but only for the exact word that the first release required."""
    if no_safety_save is not None:
        _require_accept(no_safety_save)
        kwargs["skip_safety_save"] = True
    return call(*args, **kwargs)


def _require_accept(word: str) -> None:
    from snapkit.restore.restore import SafetySaveError

    if word != ACCEPT:
        raise SafetySaveError(f"Only {ACCEPT} skips the safety save, not {word!r:.40}.", advice="Nothing was sent.")


def identify(cluster: Any, secret: str, *, of_tokens: bool = False) -> Any:
    """Return the owner of a token in a served cluster."""
    return cluster._identify(cluster._state, secret, for_tokens=of_tokens)


@contextmanager
def restore_no_safety_save(word: str) -> Iterator[list[str]]:
    _require_accept(word)
    yield ["--skip-safety-save"]


@contextmanager
def redact_key(key: str) -> Iterator[list[str]]:
    """Derive replacements from this key as the first release did, so that they match those in its copies."""
    before = os.environ.get(REDACT_KEY)
    os.environ[REDACT_KEY] = key or before or ""
    try:
        yield ["--algorithm", "1"]
    finally:
        del os.environ[REDACT_KEY]
        if before is not None:
            os.environ[REDACT_KEY] = before


@contextmanager
def serve_heartbeat(text: str) -> Iterator[list[str]]:
    try:
        seconds = float(text)
    except ValueError:
        raise SnapshotError(f"--heartbeat {text!r:.40} is not a number.", advice="Example: --heartbeat 30") from None
    with passing("serve", heartbeat=seconds):
        yield []


@contextmanager
def serve_version(version: str) -> Iterator[list[str]]:
    with passing("serve", version=version):
        yield []


@contextmanager
def verify_sign_key(path: str) -> Iterator[list[str]]:
    with passing("record", sign_key=path):
        yield []


@contextmanager
def verify_public_key(path: str) -> Iterator[list[str]]:
    with passing("check", public_key=path):
        yield []


@contextmanager
def who_name(name: str) -> Iterator[list[str]]:
    with passing("who_could", name=name):
        yield []
