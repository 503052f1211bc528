"""The runbook lost-token and the token prompt, before and after Nomad 1.10.1 changed `token/self`."""

from __future__ import annotations

import re
import uuid
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.runbooks.lost_token import _find_token
from snapkit.runbooks.tokens import has_management_rights
from snapkit.runbooks.verdict import StepFailedError
from tests import samples
from tests.agents import bootstrap, installed, servers, until, wait_for_key
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.running import RELEASED, plain_commands, run_cells, shell

pytestmark = pytest.mark.usefixtures("operator")


def cluster_id(client: Client) -> str:
    with client.snapshot() as live:
        return live.meta.cluster_id or ""


def new_token(client: Client, name: str, **fields: object) -> dict[str, str]:
    return client.put("/v1/acl/token", {"Name": name, "Type": "management", **fields}).value


@pytest.mark.nomad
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
        assert "is rejected" in run.verdicts["Check the result"].text
        record = repr(run.verdicts) + Path("leak/timeline.jsonl").read_text()
        assert not [secret for secret in (own, first, leaked["SecretID"]) if secret in record]
        replacement = new_token(admin, "ci")["SecretID"]
        run_cells("lost-token", **given, backup=backup, leaked="ci", work="leak")
        assert has_management_rights(admin.with_token(replacement))

        # Without a backup, the operator follows the printed commands.
        monkeypatch.delenv("NOMAD_TOKEN")
        with pytest.raises(StepFailedError) as failure:
            run_cells("lost-token", **given, work="reset")
        ask, write, repeat, remove = failure.value.verdict.details[-1].text.splitlines()
        index = re.search(r"reset index: (\d+)", shell(ask, tmp_path, nomad, check=False))[1]
        shell(write.replace("INDEX", index).replace("DATA_DIR", str(server.data)), tmp_path, nomad)
        monkeypatch.setenv("NOMAD_TOKEN", own)
        with pytest.raises(StepFailedError, match="Anybody can create"):
            run_cells("lost-token", **given, work="reset")
        monkeypatch.setenv("NOMAD_TOKEN", re.search(r"Secret ID += (\S+)", shell(repeat, tmp_path, nomad))[1])
        assert run_cells("lost-token", **given, work="reset").verdicts["Check the result"].status == "warning"
        shell(remove.replace("DATA_DIR", str(server.data)), tmp_path, nomad)
        assert run_cells("lost-token", **given, work="reset").verdicts["Check the result"].status == "ok"
        admin.restore(backup)
        assert_bootstrap_is_refused(server.address)

        # The same with the commands in the notebook.
        variables = {"ADDRESS": server.address, "DATA_DIR": server.data, "INDEX": index}
        output = shell(plain_commands("lost-token")["Regain access"][0], tmp_path, nomad, check=False, **variables)
        admin.with_token(re.search(r"Secret ID += (\S+)", output)[1]).restore(backup)
        assert_bootstrap_is_refused(server.address)


def assert_bootstrap_is_refused(address: str) -> None:
    with pytest.raises(ServerError, match="already done"):
        Client(address).put("/v1/acl/bootstrap", {})


@pytest.mark.parametrize("short_id", ["06338844", "904e0855", "00000000", "12345678"])
def test_a_short_id_survives_papermill(short_id: str, tmp_path: Path) -> None:
    from papermill.cli import _resolve_type

    accessors = [f"{each}-0000-4000-8000-000000000000" for each in (short_id, "abcdef01")]
    tokens = [{"AccessorID": each, "SecretID": each[::-1], "Type": "management"} for each in accessors]
    (tmp_path / "night.snap").write_bytes(samples.archive({"acl_tokens": tokens}))
    with snapkit.open("night.snap") as snapshot:
        assert _find_token(snapshot, _resolve_type(short_id)).accessor == accessors[0]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_token_file_may_come_from_an_editor(encoding: str, tmp_path: Path) -> None:
    with snapkit.serve(THURSDAY) as cluster:
        (tmp_path / "management-token").write_text(f"{cluster.token}\r\n", encoding=encoding)
        assert "that you have" in snapkit.LostToken(address=cluster.address, work=tmp_path).regain_access().text


def test_nothing_is_written_for_an_unclear_token_and_released_copies_delete_nothing() -> None:
    with snapkit.serve(THURSDAY) as cluster:
        given = {"address": cluster.address, "backup": THURSDAY, "confirm": CONFIRM}
        with pytest.raises(StepFailedError, match="`leaked`"):
            run_cells("lost-token", **given, leaked="nobody")
        assert cluster.changes == 0
        with pytest.raises(StepFailedError, match="too short"):
            run_cells("lost-token", **given, leaked="abc")
        run = run_cells("lost-token", of=RELEASED, **given, leaked="intern")
        assert run.verdicts["List what to rotate"].status == "warning"
        tokens = Client(cluster.address, token=cluster.token).get("/v1/acl/tokens").value
        assert {"intern", "shop deployer"} <= {token["Name"] for token in tokens}
