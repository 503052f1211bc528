"""The client tells the answers of each release from those of a proxy."""

import snapkit
from tests.runbooks.lock_out.responder import add_binding_rule, put_auth_method, put_policy
from tests.support.agents import bootstrap, servers, wait_for_key
from tests.support.proxy import proxy_to

WIDE = 'node { policy = "write" }'
ID = "11111111-2222-3333-4444-555555555555"


def test_each_release_is_believed_at_once(tmp_path, each_release):
    with servers(tmp_path, 1) as (server,), proxy_to(server.address) as proxy:
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        client = snapkit.Client(proxy.address, token=secret)
        missing = ["job/a", "job/a/versions", "var/a", "namespace/a", "acl/policy/a", "acl/role/name/a", "volume/csi/a"]
        missing += [f"acl/token/{ID}", f"allocation/{ID}"]
        if each_release != "1.4.9":
            missing += ["node/pool/a", "acl/auth-method/a", f"acl/binding-rule/{ID}"]
        assert [client.find(path) for path in missing] == [None] * len(missing)
        assert len(proxy.seen) == len(missing)

        # Each of these raises an error if it does not count as done.
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
        job = {"Job": {"ID": "a", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}
        for path in ("validate/job", "job/a/plan", "jobs"):
            client.put(path, job)
        client.put("job/a/evaluate", {"JobID": "a"})
        client.put("namespace/a", {"Name": "a"})
        client.put("var/a", {"Items": {"k": "v"}}, cas=0)
        assert client.put("var/a", {"Items": {"k": "w"}}, cas=0, accept=(409,)).status == 409
        put_policy(client, "a", WIDE)
        client.put("acl/role", {"Name": "a", "Policies": [{"Name": "a"}]})
        token = client.put("acl/token", {"Type": "management"}).value["AccessorID"]
        client.put("operator/keyring/rotate", {})
        client.put("operator/autopilot/configuration", client.get("operator/autopilot/configuration").value)
        client.put("system/gc", {})
        written = ["job/a", "namespace/a", "var/a", "acl/policy/a", f"acl/token/{token}"]
        if each_release != "1.4.9":
            client.put("node/pool/a", {"Name": "a"})
            put_auth_method(client)
            add_binding_rule(client)
            (rule,) = client.get("acl/binding-rules").value
            written += ["node/pool/a", f"acl/binding-rule/{rule['ID']}"]
        for path in written:
            assert client.find(path)
            client.delete(path, purge="true")
            assert client.find(path) is None
