"""The time, the folder layouts and the parts of a retention policy with which the tests prune."""

from __future__ import annotations

from datetime import timedelta

from tests.investigate.fleet.series import START

NOW = START + timedelta(days=40)
LAYOUTS = ["{name}/{day}.snap", "all/{name}-{day}.snap", "{day}/{name}.snap", "{name}/{week}/{day}.snap"]
PARTS = ["last", "hourly", "daily", "weekly", "monthly", "yearly"]
