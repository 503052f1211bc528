"""Pastes the report's steps against an intruder into one shell, in their order, on real servers."""

import html
import re

import pytest

import snapkit
from tests.histories.operations import PUBLIC_KEY
from tests.runbooks.running import shell
from tests.support.agents import binary, bootstrap, release, servers, wait_for_key


@pytest.mark.nomad
def test_the_steps_lock_out_the_intruder_and_not_the_reader(tmp_path, each_release):
    with servers(tmp_path, 1) as (server,):
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        client = snapkit.Client(server.address, token=secret)
        before = client.save(tmp_path / "before.snap").path
        client.put("/v1/acl/token", {"Name": "intruder", "Type": "management"})
        has_logins = release() >= (1, 6)
        if has_logins:
            method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
            client.put("/v1/acl/auth-method", method | {"Config": {"JWTValidationPubKeys": [PUBLIC_KEY]}})
            client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})
        client.put("/v1/acl/policy/wide", {"Name": "wide", "Rules": 'operator { policy = "write" }'})
        client.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "wide"}]})
        after = client.save(tmp_path / "after.snap").path

        page = snapkit.handout(before, after).to_html()
        steps = page.partition("lock out, in this order")[2].partition('<h2 id="evidence">')[0]
        blocks = re.findall("<pre[^>]*>(.*?)</pre>", steps)
        commands = [html.unescape(re.sub("<[^>]+>", "", block)) for block in blocks]
        shell("\n".join(commands), tmp_path, binary(), NOMAD_ADDR=server.address, NOMAD_TOKEN=secret)

        saved = tmp_path / "incident-token.txt"
        assert saved.stat().st_mode & 0o077 == 0
        reader = client.with_token(re.search(r"Secret ID += (\S+)", saved.read_text())[1])
        assert [token["Name"] for token in reader.get("/v1/acl/tokens").value] == ["incident"]
        assert len(reader.get("/v1/operator/keyring/keys").value) == 2
        for kind in ["policies", "roles", *(["auth-methods", "binding-rules"] if has_logins else [])]:
            assert reader.get(f"/v1/acl/{kind}").value == []
