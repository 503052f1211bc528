"""The folder of the outages that `stage.py` has recorded, and the cause of each."""

from __future__ import annotations

import json
from pathlib import Path

RECORDED = Path(__file__).parent / "recorded"
CAUSES = json.loads((RECORDED / "causes.json").read_text("utf-8"))
