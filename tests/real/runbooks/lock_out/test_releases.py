"""Each Nomad release accepts the reduced policies and the writes of the way back."""

import pytest

from snapkit import Client
from snapkit._internal.model.acl import Policy
from snapkit.client.typed_reads import get_as
from snapkit.runbooks.steps.lost_token.policy_reduction import is_way_in
from tests.runbooks.lock_out.responder import (
    answer_with,
    before_lock_out,
    insist,
    new_secret,
    new_tokens,
    obey,
    put_policy,
    rules_of,
    way_back,
)
from tests.support.agents import bootstrap, servers, until, wait_for_key

POLICIES = {
    "only-reads": 'agent { policy = "read" }',
    "mixed": """
        namespace "*" { policy = "read" }
        namespace "secret" { policy = "deny" }
        namespace "default" {
          variables {
            path "shared/*" { capabilities = ["read"] }
            path "shared/root" { capabilities = ["deny"] }
          }
        }
        host_volume "data" { policy = "read" }
        node { policy = "deny" }
    """,
}


@pytest.mark.usefixtures("operator")
def test_the_lock_out_and_the_way_back(tmp_path, monkeypatch, each_release):
    answer_with(monkeypatch, obey)
    with servers(tmp_path, 1, acl={"token_max_expiration_ttl": "9000h"}) as (server,):
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        admin = Client(server.address, token=secret)
        for path in ("shared/db", "shared/root"):
            admin.put(f"/v1/var/{path}", {"Items": {"password": "old"}})
        for name, rules in POLICIES.items():
            put_policy(admin, name, rules, job="web")
        admin.put("/v1/acl/role", {"Name": "readers", "Policies": [{"Name": "mixed"}]})
        new_secret(admin, "yearly", "only-reads", Roles=[{"Name": "readers"}], ExpirationTTL="8760h")
        new_secret(admin, "login", "only-reads", ExpirationTTL="8h")
        revoked = admin.put("/v1/acl/token", {"Name": "revoked", "Type": "management"}).value
        baseline = admin.save("baseline.snap").path
        admin.delete(f"/v1/acl/token/{revoked['AccessorID']}")

        run = before_lock_out(server.address, secret, "work")
        run.lock_out()
        assert not [name for name in POLICIES if is_way_in(get_as(run.client, f"/v1/acl/policy/{name}", Policy))]
        reader = run.client.with_token(new_secret(run.client, "reader", "mixed"))
        assert [each["Path"] for each in reader.get("/v1/vars").value] == ["shared/db"]
        until(lambda: run.check_lock_out(baseline).status == "ok")

        run = way_back(server.address, "work", baseline)
        assert {name: rules_of(run.client, name) for name in POLICIES} == POLICIES
        secrets = dict(new_tokens("work"))
        assert secrets.keys() == {"Bootstrap Token", "yearly"}
        yearly = run.client.with_token(secrets["yearly"]).self_token()
        assert yearly["ExpirationTime"]
        assert (yearly["Policies"], yearly["Roles"][0]["Name"]) == (["only-reads"], "readers")

        if each_release == "1.11.3":  # A restore brings back a token that was revoked, and the next way back does not.
            run.client.restore(baseline)
            answer_with(monkeypatch, insist)
            run = before_lock_out(server.address, secret, "work")
            run.lock_out(), run.check_lock_out(baseline), run.bring_back(baseline)
            assert dict(new_tokens("work")).keys() == {"Bootstrap Token", "yearly"}
