"""Finds the notebooks and sample data that come with snapkit."""

from __future__ import annotations

import json
import platform
from pathlib import Path
from typing import Any

from snapkit.errors import SourceError

IN_LAB = Path("notebooks", "training")  # the folder of the course
INSTALLED = Path(__file__).resolve().parent / "_share"  # where a wheel has the notebooks and the samples


def shared(name: str) -> Path:
    """Return the folder `notebooks` or `data` of snapkit, from a checkout or an installed wheel."""
    package = Path(__file__).parent
    for folder in (INSTALLED / name, package.parent / name):
        if folder.is_dir():
            return folder
    raise SourceError(f"{name}/ is missing", str(package.parent), "Install snapkit again.")


def notebook_for_this_python(path: Path) -> str:
    """Return a notebook with the metadata of this Python's kernel."""
    content = json.loads(path.read_text(encoding="utf-8"))
    content["metadata"] |= notebook_metadata()
    return json.dumps(content, indent=1, ensure_ascii=False) + "\n"


def notebook_metadata() -> dict[str, Any]:
    """Return what JupyterLab would add to a notebook when it is opened. Without it, the notebook counts as changed."""
    return {
        "kernelspec": {"display_name": "Python 3 (ipykernel)", "language": "python", "name": "python3"},
        "language_info": {
            "codemirror_mode": {"name": "ipython", "version": 3},
            "file_extension": ".py",
            "mimetype": "text/x-python",
            "name": "python",
            "nbconvert_exporter": "python",
            "pygments_lexer": "ipython3",
            "version": platform.python_version(),
        },
    }
