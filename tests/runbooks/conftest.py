from __future__ import annotations

import os
from pathlib import Path

import pytest


@pytest.fixture
def operator(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty home directory, which is also the current one, and no NOMAD_* or SNAPKIT_* variable."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in [name for name in os.environ if name.startswith(("NOMAD_", "SNAPKIT_"))]:
        monkeypatch.delenv(name)
