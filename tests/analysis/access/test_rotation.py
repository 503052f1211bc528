"""What has to be rotated after a token has leaked."""

import snapkit
from tests.conftest import path_of

MONDAY, THURSDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/thursday")


def test_a_management_token_exposes_every_token_key_variable_and_job_secret() -> None:
    with snapkit.open(THURSDAY) as snap:
        secrets = snapkit.secrets_to_rotate(snap, "break glass")
        counts = secrets["Kind"].value_counts()
        assert (counts["token"], counts["root key"], counts["variable"]) == (5, 1, len(snap.variables))
        assert "Env.DB_PASSWORD" in secrets.set_index("Name")["What"]["shop/web"]
        assert secrets.equals(snapkit.secrets_to_rotate(snap))
        text = "".join(secrets.to_numpy().ravel())
        assert not [
            secret for secret in snap.table("acl_tokens", ["SecretID"], reveal=True)["SecretID"] if secret in text
        ]


def test_a_client_token_exposes_what_it_or_its_tasks_can_read() -> None:
    reader, deployer = (snapkit.secrets_to_rotate(THURSDAY, name) for name in ("intern", "pager"))
    assert set(reader["Kind"]) == {"token", "job"}
    assert list(deployer["Name"][deployer["Kind"] == "variable"]) == ["shop/nomad/jobs/web"]
    assert (deployer["Kind"] == "token").sum() == 1


def test_a_deleted_token_is_judged_by_an_earlier_snapshot() -> None:
    with snapkit.open(MONDAY) as earlier:
        secrets = snapkit.secrets_to_rotate(THURSDAY, "ops dashboard", rights_from=earlier)
    assert secrets["Name"][0].startswith("ops dashboard")
