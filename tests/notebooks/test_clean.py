"""Stored notebooks: their outputs come from a single complete run, and contain no secrets."""

import ast
import json
import re
from pathlib import Path

import nbformat
import pytest

from tests.support.reference import documented_names

ROOT = Path(__file__).parents[2]
NOTEBOOKS = sorted((ROOT / "notebooks").rglob("*.ipynb"))
ORACLES = ROOT / "tests" / "oracles" / "v2.0.5"


def secrets() -> list[str]:
    tokens = json.loads((ORACLES / "tokens.json").read_text())
    found = [json.loads((ORACLES / "bootstrap.json").read_text())["SecretID"]]
    found += [token["SecretID"] for token in (tokens if isinstance(tokens, list) else tokens.values())]
    for variable in json.loads((ORACLES / "variables.json").read_text()):
        found += [value for value in variable["Items"].values() if len(value) > 5]
    return found


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda p: p.stem)
def test_a_notebook_was_run_from_top_to_bottom(path: Path) -> None:
    cells = [cell for cell in nbformat.read(path, 4).cells if cell.cell_type == "code"]
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    assert not [output for cell in cells for output in cell.outputs if output.output_type == "error"]


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda p: p.stem)
def test_a_notebook_is_small_and_has_no_secrets_or_local_paths(path: Path) -> None:
    text = path.read_text()
    assert not [secret for secret in secrets() if secret in text]
    assert str(ROOT) not in text
    assert "/root/" not in text
    assert "/home/" not in text
    assert len(text) < 550_000  # Charts need the most space: each is stored as HTML, SVG and PNG.


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda p: p.stem)
def test_opening_a_notebook_does_not_change_it(path: Path) -> None:
    """JupyterLab writes the name of its kernel into the metadata, if another one is there."""
    metadata = nbformat.read(path, 4).metadata
    assert metadata.kernelspec.display_name == "Python 3 (ipykernel)"
    assert "widgets" not in metadata, "the state of widgets is useless without their kernel"


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda p: p.stem)
def test_links_lead_to_files_that_the_lab_has(path: Path) -> None:
    texts = [cell.source for cell in nbformat.read(path, 4).cells if cell.cell_type == "markdown"]
    links = [link for text in texts for link in re.findall(r"\]\(([^):#]+)[)#]", text)]
    shared = [ROOT / "notebooks", ROOT / "data", ROOT / "docs"]  # what `snapkit lab` copies
    for link in links:
        target = (path.parent / link).resolve()
        assert target.exists(), link
        assert any(target.is_relative_to(folder) for folder in shared), link


@pytest.mark.parametrize("path", sorted((ROOT / "notebooks").glob("*.ipynb")), ids=lambda p: p.stem)
def test_a_notebook_uses_only_documented_names(path: Path) -> None:
    documented = set(documented_names())
    code = "\n".join(cell.source for cell in nbformat.read(path, 4).cells if cell.cell_type == "code")
    used = set(re.findall(r"\bsnapkit\.\w+(?=\()", code))
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.ImportFrom) and node.module.startswith("snapkit"):
            used.update(f"{node.module}.{alias.name}" for alias in node.names)
    if "snapkit.training" in used:  # a module, so the names that are taken from it count
        used.remove("snapkit.training")
        used.update(f"snapkit.{name}" for name in re.findall(r"\btraining\.\w+", code))
    assert used
    assert used <= documented
