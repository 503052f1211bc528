"""Plays the first disaster on real Nomad, and stores its alert and its verdict in the notebook game-day.

python -m tests.training.record_round
"""

import tempfile
from dataclasses import replace
from pathlib import Path

import nbformat

from snapkit import PracticeCluster
from tests.conftest import ROOT
from tests.support.agents import RELEASES, installed
from tests.training.player import PATIENCE, Player

NOTEBOOK = ROOT / "notebooks" / "training" / "game-day.ipynb"
RECORDED = "deleted-namespace"  # A class repairs this one together, so the example gives no other away.
NOTE = f"EXAMPLE from a recorded round of {RECORDED}, and not from your cluster. Running this cell replaces it.\n"


def play():
    """Return the alert, with the names of the runbooks in place of their links, and the verdict."""
    with PracticeCluster(installed(RELEASES[0])) as cluster, tempfile.TemporaryDirectory() as folder:
        player = Player(cluster, Path(folder))
        player.suffer(RECORDED, "The job web is missing")
        player.follow(confirm=player.cluster_id(), objects="*/shop/*", timeout=PATIENCE)
        *story, links = cluster.alert.details
        names = ", ".join(name for name, _, _ in links.links)
        return replace(cluster.alert, details=(*story, names)), cluster.check(timeout=PATIENCE)


def main():
    notebook = nbformat.read(NOTEBOOK, 4)
    cells = [cell for cell in notebook.cells if "recorded" in cell.metadata.get("tags", ())]
    for cell, situation in zip(cells, play(), strict=True):
        data = {"text/plain": repr(situation), "text/html": situation._repr_html_()}
        cell.outputs = [nbformat.v4.new_output("stream", text=NOTE), nbformat.v4.new_output("display_data", data)]
    nbformat.write(notebook, NOTEBOOK)


if __name__ == "__main__":
    main()
