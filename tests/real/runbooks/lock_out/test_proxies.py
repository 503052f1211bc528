"""After a proxy has failed the rotation of a key, the next run of lost-token rotates it."""

import pytest

import snapkit
from snapkit.runbooks.steps.lost_token.old_root_keys import live_keys
from tests.runbooks.lock_out.responder import answer_with, before_lock_out, obey
from tests.support.agents import bootstrap, servers, wait_for_key
from tests.support.proxy import proxy_to

ROTATE = "PUT /v1/operator/keyring/rotate"


@pytest.mark.runs("ci", cases=1)
@pytest.mark.usefixtures("operator", "each_release")
def test_the_next_run_rotates_the_key(tmp_path, monkeypatch):
    answer_with(monkeypatch, obey)
    with servers(tmp_path, 1) as (server,), proxy_to(server.address) as proxy:
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        run = before_lock_out(proxy.address, secret, "work")
        (leaked,) = live_keys(run.client)
        proxy.lose(ROTATE, "empty-404")
        with pytest.raises(snapkit.SnapshotError, match="HALF DONE"):
            run.lock_out()
        run = before_lock_out(proxy.address, secret, "work")
        run.lock_out()
        (active,) = [key for key in live_keys(run.client) if key.is_active]
        assert active.KeyID != leaked.KeyID
