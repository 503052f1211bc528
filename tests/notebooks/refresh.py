"""Runs notebooks and stores their outputs: `python -m tests.notebooks.refresh [NOTEBOOK ...]`. Default: all.

Each notebook runs in an empty folder beside a temporary copy of `data/`, so it leaves no files in the checkout. A
notebook that fails, or whose outputs are the same as before, is not written. A cell with the tag `recorded` keeps its
outputs: those of the game day need Nomad, and come from `python -m tests.training.record_round`.
"""

import json
import re
import shutil
import sys
import tempfile
from pathlib import Path

import nbformat
from nbclient import NotebookClient
from nbclient.exceptions import CellExecutionError

ROOT = Path(__file__).parents[2]
NOTEBOOKS = sorted(path for path in (ROOT / "notebooks").rglob("*.ipynb") if ".ipynb_checkpoints" not in path.parts)
RANDOM = re.compile(r'"model_id": "\w+"|masked:[0-9a-f]+')  # widget IDs and masks differ in each run
TEMPORARY = re.compile(re.escape(tempfile.gettempdir()) + r"/\.snapkit-\w+\.tmp")  # of a demo
COPY = re.compile(re.escape(tempfile.gettempdir()) + r"/tmp\w+/notebooks/")  # where a notebook runs


def executed(path: Path) -> nbformat.NotebookNode:
    """Return a notebook with new outputs, and without timings or the state of widgets."""
    notebook = nbformat.read(path, 4)
    metadata = json.loads(json.dumps(notebook.metadata))
    recorded = {cell.id: cell.outputs for cell in notebook.cells if "recorded" in cell.metadata.get("tags", ())}
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(ROOT / "data", Path(copy, "data"))
        for backup in Path(copy, "data").rglob("*.snap"):
            backup.chmod(0o600)  # Otherwise, the umask of the checkout would decide whether outputs have a warning.
        folder = Path(copy, path.parent.relative_to(ROOT))
        folder.mkdir(parents=True)
        client = NotebookClient(notebook, record_timing=False, store_widget_state=False, coalesce_streams=True)
        client.execute(cwd=str(folder))
    for cell in notebook.cells:
        if cell.get("id") in recorded:
            cell.outputs = recorded[cell.id]
    notebook.metadata = nbformat.from_dict(metadata)
    return notebook


def refresh(path: Path) -> str:
    """Store the new outputs of a notebook. Return `updated` or `unchanged`."""
    text = nbformat.writes(executed(path)) + "\n"
    text = COPY.sub("", TEMPORARY.sub("WORK", text))
    if RANDOM.sub("", text) == RANDOM.sub("", path.read_text("utf-8")):
        return "unchanged"
    path.write_text(text, "utf-8")
    return "updated"


def main(names: list[str]) -> int:
    status = 0
    for path in [Path(name).resolve() for name in names] or NOTEBOOKS:
        try:
            result = refresh(path)
        except CellExecutionError as error:
            result, status = f"FAILED\n{error}", 1
        sys.stdout.write(f"{path.relative_to(ROOT)}: {result}\n")
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
