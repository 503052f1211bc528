"""Writes throw-away copies of the runbooks for one round, so that a game changes none that is kept for on call."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from snapkit._internal.bundled import notebook_for_this_python, shared
from snapkit.runbooks.verdict import Links
from snapkit.training.game_day.disasters import DISASTERS

CHOICES = sorted({disaster.runbook for disaster in DISASTERS.values()})
_ASSIGNMENT = re.compile(r"^(\w+) = .*$", re.MULTILINE)
_NO_REGION = 'import os\n\nos.environ.pop("NOMAD_REGION", None)  # The practice cluster is not in that region.\n\n'


def write_copies(folder: Path, parameters: Mapping[str, object], shown_as: Path) -> Links:
    """Copy the runbooks to a new directory with these parameters filled in, and return links to `shown_as`."""
    folder.mkdir()
    links = []
    for name in CHOICES:
        file_name = f"{name}.ipynb"
        notebook = json.loads(notebook_for_this_python(shared("notebooks") / "runbooks" / file_name))
        _prepare(notebook["cells"], parameters)
        (folder / file_name).write_text(json.dumps(notebook, indent=1, ensure_ascii=False), encoding="utf-8")
        links.append((name, (shown_as / file_name).as_posix(), ""))
    return Links(links)


def _prepare(cells: list[dict[str, Any]], parameters: Mapping[str, object]) -> None:
    def fill_in(line: re.Match[str]) -> str:
        name = line[1]
        return f"{name} = {json.dumps(parameters[name], ensure_ascii=False)}" if name in parameters else line[0]

    title = cells[0]["source"]
    title[0] = f"{title[0].rstrip()} (game day copy)\n"
    code_cells = [cell for cell in cells if cell["cell_type"] == "code"]
    for cell in code_cells:
        cell.update(outputs=[], execution_count=None)
    parameter_cell, start_cell = code_cells[:2]
    parameter_cell["source"] = _ASSIGNMENT.sub(fill_in, "".join(parameter_cell["source"]))
    if "NOMAD_REGION" in os.environ:
        start_cell["source"] = _NO_REGION + "".join(start_cell["source"])
