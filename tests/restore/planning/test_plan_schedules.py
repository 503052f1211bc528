"""A plan lists a dispatched job that has a schedule, because Nomad never deletes or recreates it by itself."""

from __future__ import annotations

import snapkit
from snapkit.restore.planning.object_effects import effects
from tests.cli import run
from tests.diff.scheduled_jobs import AFTER, BEFORE, ORDERS, PARENT, PURGED, RUN, saved


def test_a_schedule_is_an_effect_and_its_run_is_not(tmp_path):
    files = saved(tmp_path, 20, [PARENT, ORDERS, RUN]), saved(tmp_path, 10, [PARENT])
    with snapkit.open(files[0]) as live, snapkit.open(files[1]) as backup:
        assert [(each.key[1], each.happens) for each in effects(live, backup)] == [(ORDERS["ID"], "goes away")]


def test_the_plan_names_a_schedule_and_does_not_offer_to_recover_it(monkeypatch):
    with snapkit.serve(AFTER) as served:
        monkeypatch.setenv("NOMAD_ADDR", served.address)
        monkeypatch.setenv("NOMAD_TOKEN", served.token)
        plan = run("restore", BEFORE, "--plan").out
    assert any(line.split()[:2] == [PURGED, "purged"] for line in plan.splitlines())
    assert "snapkit recover" not in plan
