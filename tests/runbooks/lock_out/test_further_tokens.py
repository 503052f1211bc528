"""The runbook lost-token follows the tokens that the leaked one could read, as the rotation list does."""

import pytest

import snapkit
from snapkit import Client
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.lock_out.responder import (
    READS_NODES,
    READS_VARIABLES,
    answer_with,
    new_secret,
    obey,
    put_policy,
    rows_of,
    token_names,
)


@pytest.mark.parametrize("policies", [(), ("nodes",)], ids=["management", "client"])
def test_the_further_token_is_named_and_decides_on_the_lock_out(operator, monkeypatch, policies):
    answer_with(monkeypatch, obey)
    with snapkit.serve(THURSDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        admin = Client(cluster.address, token=cluster.token)
        put_policy(admin, "reader", READS_VARIABLES)
        put_policy(admin, "nodes", READS_NODES)
        new_secret(admin, "vendor", "reader")
        secret = new_secret(admin, "automation", *policies)
        admin.put("/v1/var/pasted", {"Items": {"token": secret}})
        admin.save("baseline.snap")
        admin.delete("/v1/var/pasted")
        run = snapkit.LostToken(address=cluster.address, confirm=CONFIRM, timeout=0, baseline="baseline.snap")
        run.regain_access()
        verdict = run.list_secrets("vendor")
        assert ('"automation"' in verdict.text, secret in repr(verdict)) == (True, False)
        [(name, reason)] = rows_of(verdict, "Tokens that the leaked token led to")
        assert (name, reason.rpartition(" ")[2]) == ("automation", "default/pasted")
        assert ("Rotate 1 token" in str(verdict.todo)) == bool(policies)
        run.create_token(), run.revoke_token(), run.lock_out()
        assert (len(token_names(run.client)) == 1) == (not policies)
