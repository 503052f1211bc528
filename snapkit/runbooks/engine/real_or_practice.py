"""Decides whether a run is real or practice. A run that was meant to be real must never pass as practice."""

from __future__ import annotations

import re
import sys
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from snapkit.errors import SnapshotError

#: Parameters that make sense in a practice run on the sample. To pass any other to papermill means a real run.
_PRACTICE_PARAMETERS = {
    "accepted",
    "leaked",
    "message",
    "objects",
    "overwrite",
    "practice",
    "timeout",
    "token_name",
    "work",
}
#: Parameters of steps that a practice run ignores. To set one means a real run.
REAL_PARAMETERS = ("allow_plaintext", "max_age_hours", "nomad", "others", "release", "save_to", "servers")
INJECTED = "# Parameters\n"  # the first line of the cell that papermill adds


def kernel_variables() -> Mapping[str, Any]:
    """Return the variables of the notebook, if there is one. `In` has the cells that it has begun to run."""
    shell = sys.modules["IPython"].get_ipython() if "IPython" in sys.modules else None
    return shell.user_ns if shell else {}


def papermill_parameters() -> set[str]:
    """Return the names of the parameters that papermill has passed to this kernel, including misspelled ones."""
    injected = [cell for cell in kernel_variables().get("In", ()) if cell.startswith(INJECTED)]
    return {name for cell in injected for name in re.findall(r"^(\w+) = ", cell, re.MULTILINE)}


def signs_of_real_run(target: str, passed: Collection[str], *, uses_sample: bool) -> set[str]:
    """Return those parameters from papermill that rule out practice, if the parameter `target` is empty."""
    if uses_sample:
        return set(passed) - _PRACTICE_PARAMETERS
    return {target} & set(passed)


def refuse_practice(target: str, signs: Iterable[str]) -> None:
    """Raise an error if there are parameters that show that a real run was meant, although `target` is empty."""
    names = sorted(signs)
    if not names:
        return
    message = f"The parameter {target} is empty."
    if target not in names:
        message = f"The parameter {target} is empty, although the run was given {', '.join(names)}."
    raise SnapshotError(
        message, "", f"Set `{target}` for a real run, or set `practice = True`. Then run all cells again."
    )
