"""Locates the notebooks and sample data that are bundled with snapkit."""

from __future__ import annotations

import json
import platform
from pathlib import Path
from typing import Any

from snapkit.errors import SourceError

IN_LAB = Path("notebooks", "training")  # the directory of the course
INSTALLED = Path(__file__).resolve().parent / "_share"  # where a wheel has the notebooks and the samples


def shared(name: str) -> Path:
    """Return snapkit's `notebooks` or `data` directory, from a checkout or an installed wheel."""
    package = Path(__file__).parent
    for directory in (INSTALLED / name, package.parent / name):
        if directory.is_dir():
            return directory
    raise SourceError(f"{name}/ is missing", str(package.parent), "Reinstall snapkit.")


def notebook_for_this_python(path: Path) -> str:
    """Return a notebook with the metadata of this Python's kernel."""
    content = json.loads(path.read_text(encoding="utf-8"))
    content["metadata"] |= notebook_metadata()
    return json.dumps(content, indent=1, ensure_ascii=False) + "\n"


def notebook_metadata() -> dict[str, Any]:
    """Return the metadata that JupyterLab adds on opening a notebook. Without it, the notebook appears modified."""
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
