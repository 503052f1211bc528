"""The runbook lost-token returns the access to a real cluster, which stays closed to others."""

from __future__ import annotations

import re
import uuid
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.runbooks.engine.tokens_in_backup import has_management_rights
from snapkit.runbooks.steps.lost_token.bootstrap_reset import REMOVE_RESET_FILE
from snapkit.runbooks.verdict import Code, StepFailedError
from tests.runbooks.running import plain_commands, run_cells, shell
from tests.support.agents import bootstrap, installed, servers, until, wait_for_key

pytestmark = pytest.mark.usefixtures("operator")


def cluster_id(client: Client) -> str:
    with client.snapshot() as live:
        return live.meta.cluster_id or ""


def new_token(client: Client, name: str, **fields: object) -> dict[str, str]:
    return client.put("/v1/acl/token", {"Name": name, "Type": "management", **fields}).value


@pytest.mark.parametrize("release", ["1.9.7", "1.11.3"])
def test_access_returns_and_the_cluster_stays_closed(release: str, tmp_path: Path, monkeypatch) -> None:
    nomad = installed(release)
    with servers(tmp_path, 1, nomad=nomad, acl={"token_min_expiration_ttl": "1s"}) as (server,):
        first = bootstrap(server.address)
        wait_for_key(server.address, first)
        admin = Client(server.address, token=first)
        given = {"address": server.address, "confirm": until(lambda: cluster_id(admin))}
        expired = new_token(admin, "sso", ExpirationTTL="1s")["SecretID"]
        leaked = new_token(admin, "ci")
        reader = new_token(admin, "reader", Type="client", Policies=["none"])["SecretID"]
        backup = admin.save(tmp_path / "night.snap").path
        until(lambda: not has_management_rights(admin.with_token(expired)))

        for useless in ("", str(uuid.uuid4()), "not-a-uuid", expired, reader):
            monkeypatch.setenv("NOMAD_TOKEN", useless)
            assert "night.snap" in snapkit.LostToken(**given, backup=backup).regain_access().text
            with monkeypatch.context() as patch:
                patch.setattr("snapkit.runbooks.runbook.ask_secret", lambda *_: first)
                assert snapkit.RestoreCluster(**given).connect().status == "ok"

        # The operator's own token has leaked.
        monkeypatch.setenv("NOMAD_TOKEN", leaked["SecretID"])
        run = run_cells("lost-token", **given, backup=backup, leaked="ci", work="leak")
        with pytest.raises(PermissionDeniedError):
            admin.with_token(leaked["SecretID"]).jobs()
        own = Path("leak/management-token").read_text()
        assert admin.with_token(own).self_token()["Name"] == "on-call"
        assert "is rejected by the servers" in run.verdicts["Check the result"].text
        record = repr(run.verdicts) + Path("leak/timeline.jsonl").read_text()
        assert not [secret for secret in (own, first, leaked["SecretID"]) if secret in record]
        replacement = new_token(admin, "ci")["SecretID"]
        run_cells("lost-token", **given, backup=backup, leaked="ci", work="leak")
        assert has_management_rights(admin.with_token(replacement))

        # Without a backup, the operator follows the printed commands.
        monkeypatch.delenv("NOMAD_TOKEN")
        with pytest.raises(StepFailedError) as failure:
            run_cells("lost-token", **given, work="reset")
        ask, reset = (each.text for each in failure.value.verdict.details if isinstance(each, Code))
        index = re.search(r"reset index: (\d+)", shell(ask, tmp_path, nomad, check=False))[1]
        reset_file = server.data / "server" / "acl-bootstrap-reset"
        reset_file.write_text(index)
        monkeypatch.setenv("NOMAD_TOKEN", own)
        with pytest.raises(StepFailedError, match="Anybody can create"):
            run_cells("lost-token", **given, work="reset")
        monkeypatch.setenv("NOMAD_TOKEN", re.search(r"Secret ID += (\S+)", shell(ask, tmp_path, nomad))[1])
        assert REMOVE_RESET_FILE in repr(run_cells("lost-token", **given, work="reset", leaked=False).finish())
        shell(REMOVE_RESET_FILE, tmp_path, nomad, DATA_DIR=server.data)
        assert run_cells("lost-token", **given, work="reset", leaked=False).finish().status == "ok"
        admin.restore(backup)
        assert_bootstrap_is_refused(server.address)

        # The printed block, and the one in the notebook, remove the file, also when a second paste fails.
        variables = {"ADDRESS": server.address, "DATA_DIR": server.data, "INDEX": index}
        for block in (reset, plain_commands("lost-token")["Regain access"][1]):
            output = shell(block, tmp_path, nomad, **variables)
            assert "reset index" in shell(block, tmp_path, nomad, check=False, **variables)
            admin.with_token(re.search(r"Secret ID += (\S+)", output)[1]).restore(backup)
            assert_bootstrap_is_refused(server.address)


def assert_bootstrap_is_refused(address: str) -> None:
    with pytest.raises(ServerError, match="already done"):
        Client(address).put("/v1/acl/bootstrap", {})
