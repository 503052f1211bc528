"""The folder of the recording for Nomad's web UI, and the management token of its cluster."""

from __future__ import annotations

import json

from tests.conftest import ORACLES

RECORDED = ORACLES / "recorded" / "ui"

TOKEN = json.loads((RECORDED / "bootstrap.json").read_text())["SecretID"]
