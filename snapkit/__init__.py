"""Explore and verify Nomad snapshot archives: `import snapkit; snap = snapkit.open("backup.snap")`."""

from __future__ import annotations

import sys
from importlib import import_module
from typing import TYPE_CHECKING, Any

from snapkit import compat
from snapkit.errors import SnapshotError
from snapkit.version import __version__

if TYPE_CHECKING:  # the names in _LAZY, for type checkers and editors
    from snapkit.analysis.access.rotation import secrets_to_rotate as secrets_to_rotate
    from snapkit.analysis.access.who import who_could as who_could
    from snapkit.analysis.access.who import who_did as who_did
    from snapkit.analysis.actions import actions as actions
    from snapkit.analysis.diff.compare import compare as compare
    from snapkit.analysis.diff.history import history as history
    from snapkit.analysis.diff.result import Changes as Changes
    from snapkit.analysis.health.workload import health as health
    from snapkit.analysis.log import open_log as open_log
    from snapkit.analysis.timeline import timeline as timeline
    from snapkit.analysis.triage import triage as triage
    from snapkit.archive import Limits as Limits
    from snapkit.checks import verify as verify
    from snapkit.client.client import Client as Client
    from snapkit.fleet.catalog import Catalog as Catalog
    from snapkit.jupyter.browse import browse as browse
    from snapkit.overview.case import Case as Case
    from snapkit.overview.page import handout as handout
    from snapkit.restore.peers import write_peers as write_peers
    from snapkit.restore.rebuild import rebuild as rebuild
    from snapkit.restore.recover import recover as recover
    from snapkit.runbooks.runbook import Runbook as Runbook
    from snapkit.server.server import serve as serve
    from snapkit.snapshot import Snapshot as Snapshot
    from snapkit.snapshot import open_snapshot as open

# The module and the name of each attribute. They are imported on first use, because pandas takes long to import.
_LAZY = {
    "Case": ("snapkit.overview.case", "Case"),
    "Catalog": ("snapkit.fleet.catalog", "Catalog"),
    "Changes": ("snapkit.analysis.diff.result", "Changes"),
    "Client": ("snapkit.client.client", "Client"),
    "Limits": ("snapkit.archive", "Limits"),
    "Runbook": ("snapkit.runbooks.runbook", "Runbook"),
    "Snapshot": ("snapkit.snapshot", "Snapshot"),
    "actions": ("snapkit.analysis.actions", "actions"),
    "browse": ("snapkit.jupyter.browse", "browse"),
    "compare": ("snapkit.analysis.diff.compare", "compare"),
    "handout": ("snapkit.overview.page", "handout"),
    "health": ("snapkit.analysis.health.workload", "health"),
    "history": ("snapkit.analysis.diff.history", "history"),
    "open": ("snapkit.snapshot", "open_snapshot"),
    "open_log": ("snapkit.analysis.log", "open_log"),
    "rebuild": ("snapkit.restore.rebuild", "rebuild"),
    "recover": ("snapkit.restore.recover", "recover"),
    "secrets_to_rotate": ("snapkit.analysis.access.rotation", "secrets_to_rotate"),
    "serve": ("snapkit.server.server", "serve"),
    "timeline": ("snapkit.analysis.timeline", "timeline"),
    "triage": ("snapkit.analysis.triage", "triage"),
    "verify": ("snapkit.checks", "verify"),
    "who_could": ("snapkit.analysis.access.who", "who_could"),
    "who_did": ("snapkit.analysis.access.who", "who_did"),
    "write_peers": ("snapkit.restore.peers", "write_peers"),
}

__all__ = ["SnapshotError", "__version__", "open"]
__all__ += [name for name in _LAZY if name != "open"]

compat.install()

if "ipykernel" in sys.modules:  # in a notebook
    from snapkit.jupyter.progress import install as show_progress
    from snapkit.jupyter.tables import align_text

    show_progress()
    align_text()


def __getattr__(name: str) -> Any:
    if name not in _LAZY:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module, attribute = _LAZY[name]
    # From now on, Python finds the name without this function.
    return globals().setdefault(name, getattr(import_module(module), attribute))


def __dir__() -> list[str]:
    return sorted(__all__)
