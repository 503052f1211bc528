"""`recover` names the job that loses its sticky disk on real clients."""

from snapkit import Client
from tests.restore.terminal import at_terminal
from tests.support.agents import agent, servers, until, wait_for_key
from tests.support.machines import has_its_first_process, needs_root, run_sticky_job, running_allocations

LIMIT = "best-effort"


def release(client, name, namespace="default", **group):
    job = client.get(f"/v1/job/{name}", namespace=namespace).value
    job["TaskGroups"][0] |= group
    client.put("/v1/jobs", {"Job": job}, namespace=namespace)


@needs_root
def test_a_job_that_moves_and_starts_empty_was_named_above_the_prompt(tmp_path):
    with servers(tmp_path, 1, acls=False) as (server,):
        wait_for_key(server.address, "")
        client = Client(server.address)
        settings = {"client": {"enabled": True, "servers": [client.leader()]}, "acl": {"enabled": False}}
        with agent(tmp_path, "one", **settings) as one, agent(tmp_path, "two", **settings) as two:
            run_sticky_job(client, "moves", one)
            kept = run_sticky_job(client, "stays", one)
            backup = client.save(tmp_path / "night.snap").path
            client.delete("/v1/job/moves")
            until(lambda: not running_allocations(client, "moves"))
            rows = run_sticky_job(client, "moves", two).with_name("rows")
            rows.write_text("47")
            release(client, "stays", Constraints=[])

            arguments = ["recover", backup, "jobs/*/*", "--overwrite"]
            status, screen = at_terminal(arguments, [f"{client.address}\n"], {"NOMAD_ADDR": client.address})
            assert (status, "2 written" in screen) == (0, True)
            (warning,) = (line for line in screen.partition("Type the")[0].splitlines() if LIMIT in line)
            assert ("default/moves" in warning, "default/stays" in warning) == (True, False)

            (replacement,) = until(lambda: set(running_allocations(client, "moves")) - set(rows.parts))
            data = one.data / "alloc" / replacement / "alloc" / "data"
            assert (data.is_dir(), (data / "rows").exists()) == (True, False)
            assert has_its_first_process(kept)
