"""An error waits for the cells of Run All, once, and only if a person runs the notebook."""

import sys
from types import SimpleNamespace
from uuid import uuid4

import pytest

from snapkit import SnapshotError


@pytest.mark.parametrize(("allow_stdin", "count"), [(True, 2), (False, 0)])
def test_each_failed_cell_of_a_person_pauses_once(allow_stdin, count, monkeypatch):
    pauses = []
    shell = SimpleNamespace()
    monkeypatch.setattr("snapkit._internal.kernel.time", SimpleNamespace(sleep=pauses.append))
    monkeypatch.setitem(sys.modules, "ipykernel", SimpleNamespace())
    monkeypatch.setitem(sys.modules, "IPython", SimpleNamespace(get_ipython=lambda: shell))
    for _ in range(2):
        shell.parent_header = {"header": {"msg_id": str(uuid4())}, "content": {"allow_stdin": allow_stdin}}
        error = SnapshotError("The file is missing.")
        error._render_traceback_()  # for the screen
        error._render_traceback_()  # for IPython's history
    assert pauses == [1.0] * count
