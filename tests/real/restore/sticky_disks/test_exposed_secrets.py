"""The plan names a token exactly if real Nomad lets it read secrets during a save. Set NOMAD_BIN for other releases."""

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import requests

from tests.cli import run
from tests.restore.sticky_site import RESUME, needs_clients, script, sticky_site
from tests.restore.terminal import at_terminal
from tests.support.agents import until

pytestmark = needs_clients


@pytest.fixture
def site(monkeypatch):
    with (
        TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as folder,  # A task's socket needs a short path.
        sticky_site(Path(folder), monkeypatch, "one", acls=True) as site,
    ):
        yield site


def names_viewer(screen):
    return "token viewer" in " ".join(screen.split())


def test_the_access_lasts_from_the_save_to_the_cancel_or_the_restore(site):
    rules = 'namespace "default" { capabilities = ["read-fs"] }'
    site.client.put("/v1/acl/policy/files", {"Name": "files", "Rules": rules})
    viewer = site.client.put("/v1/acl/token", {"Name": "viewer", "Type": "client", "Policies": ["files"]}).value
    site.live_a_day(db="one")
    node = site.nodes["one"]

    def add_secret():
        allocation = site.current("db")["ID"]
        (node.data / "alloc" / allocation / "t/secrets/env").write_text("password")
        return allocation

    def read(allocation, path):
        url = f"{node.address}/v1/client/fs/cat/{allocation}"
        return requests.get(url, {"path": path}, headers={"X-Nomad-Token": viewer["SecretID"]}, timeout=30).text

    def can_read(allocation):
        return read(allocation, "t/secrets/env") == "password"  # A refusal can have the status 200.

    newer = add_secret()
    assert read(newer, "t/local/rows") == "1\n2\n"
    assert "prohibited" in read(newer, "t/secrets/env")
    plan = site.plan_and_save()
    is_exposed = can_read(newer)
    assert names_viewer(plan) == is_exposed, plan
    script("cancel", "bash plan.disks.txt cancel")
    assert not can_read(newer)

    script("save", plan)
    outcome = site.apply()
    until(lambda: not can_read(newer))
    assert "still a link" not in script("put-back", outcome.out)
    assert not (node.data / "alloc" / f"{newer}.keep/t/secrets").exists()
    restarted = run(*RESUME, "--restart-lost")
    assert restarted.status == 0, restarted
    site.wait_for_rows(db="121")
    assert not can_read(add_secret())

    undo = ["restore", "--rollback", "restore.jsonl"]
    _, prompt = at_terminal(undo, ["no\n"], {})
    refusal = run(*undo, "--confirm", site.confirmation).err
    assert (names_viewer(prompt), names_viewer(refusal)) == (is_exposed, is_exposed), prompt + refusal
