"""Rewrites the library's advice, which refers to command-line options, in terms of a runbook's parameters."""

from __future__ import annotations

import re

_AGAIN = "run this cell again"
#: A pattern in advice for the command line -> the same for a runbook. Longer patterns come first.
_IN_RUNBOOK = {
    r"add `--restart-job (.+?)` to `snapkit restore --resume JOURNAL`": r"add `\1` to the parameter `restart`",
    r"Restart them with --restart-lost, now or after the restore": "A later step restarts them",
    r"(?:run )?`snapkit restore --resume [^`]*`(?: again)?": _AGAIN,
    r"use --rollback instead of --resume": "use the runbook undo-restore",
    r"run `snapkit restore --rollback [^`]*`": "use the runbook undo-restore",
    r"(?:check again|check) with --resume": _AGAIN,
    r"with --rollback": "with the runbook undo-restore",
    r"Create a new plan with `snapkit restore FILE --plan [^`]*`": "Run all cells again",
    r"create a new plan with `--keystore DIR`, which points to": "set the parameter `keystore` to",
    r"and create a new plan": "and run all cells again",
    r"with --server\b": "in the parameter `servers`",
    r"Specify a file on another disk with --safety": "Set `work` to a directory on another disk",
    r"To restore without one, add --skip-safety-save": "Only `snapkit restore --skip-safety-save` omits it",
    r"See the fields with --dry-run, and replace it with --overwrite": "To replace it, set `overwrite = True`",
    r"add --allow-changes": "set `allow_changes = True`",
    r"with --overwrite(?![^`]*`(?:[^`]*`[^`]*`)*[^`]*$)": "with `overwrite = True`",
    r"add `--keystore [A-Z]+`": "set `keystore` to the copy",
    r"(?<=with )(?:--keystore(?: [A-Z]+)?|`--keystore [A-Z]+`)": "the parameter `keystore`",
    r"`--identity FILE`, SNAPKIT_IDENTITY, or identity= in Python": "set SNAPKIT_IDENTITY to its file",
    r"(?<= )NOMAD_ADDR\b(?!=)": "the parameter `address`",
    r"(?<= )NOMAD_(CACERT|CLIENT_CERT|CLIENT_KEY|TLS_SERVER_NAME)\b": r"NOMAD_\1 (or the parameter `tls`)",
}


def for_runbook(text: str) -> str:
    """Rewrite the advice in a string for use in a runbook."""
    for pattern, replacement in _IN_RUNBOOK.items():
        text = re.sub(pattern, replacement, text)
    return text
