"""Restores in two regions of real Nomad."""

import pytest

import snapkit
from snapkit import Client
from snapkit.client.cluster_errors import PermissionDeniedError
from tests.support.agents import until
from tests.support.regions import two_regions


def new_token(client, name, **fields):
    return client.put("/v1/acl/token", {"Name": name, "Type": "management", "Global": True} | fields).value


def names(client):
    return {token["Name"] for token in client.get("/v1/acl/tokens").value}


def checks(outcome):
    return {finding.check for finding in outcome.report.finding_list if finding.severity != "note"}


def restore(client, backup):
    plan = snapkit.plan_restore(client, backup)
    journal = backup.with_suffix(".jsonl")
    return plan, snapkit.apply_restore(client, plan, backup, journal=journal, confirm=plan.confirmation)


def test_the_other_region_follows_after_the_last_step_and_its_own_restore_succeeds(tmp_path):
    with two_regions(tmp_path) as regions:
        east, west = (Client(server.address, token=regions.token) for server in regions[:2])
        east.put("/v1/acl/policy/dev", {"Name": "dev", "Rules": 'node { policy = "read" }'})
        east.put("/v1/acl/role", {"Name": "devs", "Policies": [{"Name": "dev"}]})
        omar = new_token(east, "omar", Type="client", Policies=["dev"])
        omar_in_west = west.with_token(omar["SecretID"])
        east.save(tmp_path / "east.snap")

        east.put(f"/v1/acl/token/{omar['AccessorID']}", omar | {"Type": "management", "Policies": None})
        new_token(east, "intruder")
        until(lambda: "intruder" in names(omar_in_west))
        local = new_token(west, "local", Global=False)
        west.save(tmp_path / "west.snap")

        _, outcome = restore(east, tmp_path / "east.snap")
        assert names(omar_in_west), "omar is still a management token there"
        assert outcome.next_steps[-1].text.startswith("Restart the leader of region west")
        regions.west.stop(graceful=True)
        regions.west.start()
        until(lambda: not any("region" in check for check in checks(snapkit.resume_restore(east, outcome.journal))))
        with pytest.raises(PermissionDeniedError):
            names(omar_in_west)
        assert not snapkit.resume_restore(east, outcome.journal).next_steps

        west.delete(f"/v1/acl/token/{local['AccessorID']}")
        plan, outcome = restore(west, tmp_path / "west.snap")
        assert "acl_tokens: 1 restored (local)." in plan.to_text()
        until(lambda: "intruder" not in names(west))
        for each in (outcome, snapkit.resume_restore(west, outcome.journal)):
            assert each.ok, each.report.to_text()
            assert not each.next_steps
        west.delete(f"/v1/acl/token/{local['AccessorID']}")
        assert "check.missing" in checks(snapkit.resume_restore(west, outcome.journal))
