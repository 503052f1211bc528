"""Recovering single objects into a live cluster: the results, their dependencies, and refused requests.

With `SNAPKIT_VERDICTS=record`, `tests/real/restore/test_recover_objects.py` records the results of NOMAD_BIN (2.0.5).
"""

from __future__ import annotations

import json
import stat
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client, SnapshotError
from snapkit import archive as container
from snapkit._internal.schema.codec import unpack
from snapkit.client.cluster_errors import (
    ClusterTimeoutError,
    InterruptedStreamError,
    PermissionDeniedError,
    ServerError,
)
from snapkit.emulator.server import ServedCluster
from snapkit.errors import NotInSnapshotError, SourceError, TargetExistsError
from snapkit.restore import recover as module
from snapkit.restore.objects import object_files
from snapkit.restore.objects.api_objects import api_objects
from snapkit.restore.objects.object_files import LeftOutError, write_files
from snapkit.restore.objects.selection import TABLES
from snapkit.restore.recover import RecoverError, recover
from snapkit.snapshot.edit import Edits, edited
from tests.conftest import DATA, path_of
from tests.restore.lost_objects import (
    FRIDAY,
    KINDS,
    LOST,
    OLDER,
    THURSDAY,
    every_object,
    gone,
    outcome,
    recorded,
    without,
)
from tests.restore.restoring import ON_CALL, changed
from tests.runbooks.responses import alter
from tests.support import damage
from tests.support.damage import FRIDAY as FRIDAY_ARCHIVE
from tests.support.tokens import token_of


@pytest.fixture
def friday() -> Iterator[ServedCluster]:
    with snapkit.serve(FRIDAY) as cluster:
        yield cluster


def client_of(cluster: ServedCluster) -> Client:
    return Client(cluster.address, token=cluster.token)


def items(snap: snapkit.Snapshot) -> dict[str, str]:
    """Return the items of the lost variable."""
    return dict(snap.unlock()["Items"].to_dict()["payments", "psp/credentials"])


# -- the recorded week


def test_objects_deleted_on_friday_are_recovered_and_nothing_else_changes(friday: ServedCluster) -> None:
    done = recover(client_of(friday), THURSDAY, LOST)
    assert done.steps["Table"].tolist() == ["variables", "jobs"]
    assert done.steps["Action"].tolist() == ["create", "create"]
    assert done.steps["Result"].tolist() == ["written", "written"]
    differs = changed(friday)
    evals = {one for one in differs if one[0] == "evals"}
    assert [change for _, _, change in evals] == ["added"]
    assert differs - evals == {
        ("jobs", "payments/payments", "added"),
        ("job_versions", "payments/payments/0", "added"),
        ("job_submissions", "payments/payments/0", "added"),
        ("job_summaries", "payments/payments", "added"),
        ("variables", "payments/psp/credentials", "added"),
        ("variables_quotas", "payments", "changed"),
    }
    with client_of(friday).snapshot() as after, snapkit.open(THURSDAY) as before:
        fields = snapkit.compare(before, after, tables=["jobs"]).fields
        ours = fields[fields["Key"] == ("payments", "payments")]
        assert set(ours["Path"]) == {"NomadTokenID", "Status", "Stable", "Version", "SubmitTime", "CreateIndex"}
        assert items(after) == items(before)
        source = after.get("job_submissions", "payments", "payments", 0, reveal=True)["Source"]
        assert source == before.get("job_submissions", "payments", "payments", 1, reveal=True)["Source"]


def test_a_dry_run_names_the_groups_that_cannot_be_placed(friday, monkeypatch):
    failures = {group: {"DimensionExhausted": {"memory": 1}} for group in ("ledger", "api")}
    alter(monkeypatch, "/v1/job/payments/plan", lambda plan: plan | {"FailedTGAllocs": failures})
    _, of_job = recover(client_of(friday), THURSDAY, LOST, dry_run=True).steps["Note"]
    assert 'could not place task groups "api" and "ledger". Exhausted resources: memory.' in of_job


@pytest.mark.parametrize("evaluated", [0, 3])
def test_a_dry_run_blames_the_datacenters_only_if_nomad_found_no_node_to_evaluate(friday, monkeypatch, evaluated):
    failures = {"api": {"NodesEvaluated": evaluated}}
    alter(monkeypatch, "/v1/job/payments/plan", lambda plan: plan | {"FailedTGAllocs": failures})
    _, of_job = recover(client_of(friday), THURSDAY, LOST, dry_run=True).steps["Note"]
    assert ("could not place" in of_job, "datacenters" in of_job) == (True, evaluated == 0)


@pytest.mark.runs("always")
def test_a_dry_run_shows_the_changes_and_writes_nothing(friday: ServedCluster) -> None:
    with snapkit.open(THURSDAY, key="k") as thursday:
        shown = recover(client_of(friday), thursday, LOST, dry_run=True)
        secrets = items(thursday).values()
    assert shown.dry_run
    assert shown.steps["Result"].tolist() == ["", ""]
    of_variable, of_job = shown.steps["Note"]
    assert of_variable == ""
    for fact in "version 1", "without later changes", "no task will run":
        assert of_job.count(fact) == 1
    assert shown.summary == "Would create 1 variable and 1 job. Nothing was written."
    assert set(shown.fields["Path"][shown.fields["Table"] == "variables"]) == {'Items["key"]', 'Items["pem"]'}
    told = "".join(map(str, (shown, shown.steps.to_json(), shown.fields.to_json(), shown._repr_html_())))
    assert not [secret for secret in secrets if secret in told or json.dumps(secret)[1:-1] in told]
    assert changed(friday) == set()
    file, _ = friday.archive()
    with file:
        file.seek(0)
        assert file.read() == FRIDAY.read_bytes()


@pytest.mark.runs("always")
def test_an_unchanged_live_object_is_not_written_again(friday: ServedCluster) -> None:
    recover(client_of(friday), THURSDAY, LOST)
    index = friday._raft_index
    again = recover(client_of(friday), THURSDAY, LOST)
    assert again.steps["Action"].tolist() == ["same", "same"]
    assert friday._raft_index == index


def test_a_different_live_object_is_replaced_only_with_overwrite(friday: ServedCluster) -> None:
    web = ("jobs", "shop", "web")
    shown = recover(client_of(friday), THURSDAY, [web, *LOST], dry_run=True)
    assert dict(zip(shown.steps["Target"], shown.steps["Action"], strict=True))["shop", "web"] == "keep"
    assert "after the snapshot (Raft index 166)" in " ".join(shown.steps["Note"])
    with pytest.raises(RecoverError, match="differs in 3 fields") as caught:
        recover(client_of(friday), THURSDAY, [web, *LOST])
    assert caught.value.recovery is not None
    assert changed(friday) == set(), "Nothing was written, the others neither"
    done = recover(client_of(friday), THURSDAY, [web, *LOST], overwrite=True)
    assert set(done.steps["Result"]) == {"written"}
    with client_of(friday).snapshot() as after:
        found = after.get("jobs", "shop", "web")
        assert [group["Count"] for group in found["TaskGroups"]] == [4, 5], "scaled to what it had"
        assert found["Version"] == 4


@pytest.mark.runs("always")
@pytest.mark.parametrize("lost", LOST, ids=lambda one: one[0])
def test_a_concurrent_write_is_not_overwritten(
    friday: ServedCluster, lost: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    client, real = client_of(friday), module.write

    def late(*args: Any) -> Any:
        monkeypatch.setattr(module, "write", real)
        recover(client, THURSDAY, [lost])
        return real(*args)

    monkeypatch.setattr(module, "write", late)
    with pytest.raises(RecoverError, match="rejected the object") as caught:
        recover(client, THURSDAY, [lost])
    assert caught.value.recovery is not None
    assert caught.value.recovery.steps["Result"].tolist() == ["failed"]


def test_a_failure_names_the_finished_steps(friday: ServedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    client, real = client_of(friday), module.write

    def fails(client_: Client, obj: Any, *live: Any) -> Any:
        if obj.table == "jobs":
            raise SnapshotError("The server is gone", "the network")
        return real(client_, obj, *live)

    monkeypatch.setattr(module, "write", fails)
    with pytest.raises(RecoverError, match="The server is gone") as caught:
        recover(client, THURSDAY, [*LOST, ("jobs", "shop", "web")], overwrite=True)
    assert caught.value.recovery is not None
    assert caught.value.recovery.steps["Result"].tolist() == ["written", "failed", "not tried"]
    assert "Written: variables payments/psp/credentials. Not tried: jobs shop/web" in str(caught.value)


@pytest.mark.parametrize("by_proxy", [True, False])
@pytest.mark.parametrize("arrives", [True, False])
def test_after_a_lost_answer_the_object_is_read_again(
    arrives: bool, by_proxy: bool, friday: ServedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A server can crash, or a proxy can give up, after the write is in Raft."""
    real = Client.put

    def cut(client: Client, path: str, *args: Any, **query: Any) -> Any:
        if arrives or "/v1/var/" not in path:
            answer = real(client, path, *args, **query)
        if "/v1/var/" in path and by_proxy:
            raise ServerError("A proxy timed out", client.address, "", 504)
        if "/v1/var/" in path:
            raise InterruptedStreamError("closed the connection", client.address, "Ask again")
        return answer

    monkeypatch.setattr(Client, "put", cut)
    if arrives:
        done = recover(client_of(friday), THURSDAY, LOST)
        assert done.steps["Result"].tolist() == ["written", "written"]
        assert done.steps["Note"].iloc[0] == "The server's response was lost, but the object exists."
        return
    with pytest.raises(RecoverError, match="may have been written") as caught:
        recover(client_of(friday), THURSDAY, LOST)
    assert caught.value.recovery is not None
    assert caught.value.recovery.steps["Result"].tolist() == ["unclear", "not tried"]
    assert changed(friday) == set()


def test_a_written_object_that_can_not_be_read_back_counts_as_written(
    friday: ServedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    real, written = module.find_live, set[str]()

    def write(client: Client, obj: Any, *about: Any) -> Any:
        written.add(obj.table)
        return real_write(client, obj, *about)

    def live(client: Client, obj: Any) -> Any:
        if obj.table in written:
            raise ServerError("rpc error", client.address, "", 500)
        return real(client, obj)

    real_write = module.write
    monkeypatch.setattr(module, "write", write)
    monkeypatch.setattr(module, "find_live", live)
    done = recover(client_of(friday), THURSDAY, LOST)
    assert done.steps["Result"].tolist() == ["written", "written"]
    assert "could not be read back for a check. Rpc error" in done.steps["Note"].iloc[0]


def with_bad_objects() -> bytes:
    """Return Thursday's archive with an expired token, and with a variable whose root key is missing."""
    expire = damage.edited("acl_tokens", lambda r: r.update({b"ExpirationTime": r[b"CreateTime"]}), Name="intern")
    return damage.put("variables", {"KeyID": "gone"}, Path="psp/credentials")(expire(THURSDAY.read_bytes()))


def test_what_can_not_be_recovered_does_not_stop_the_rest(tmp_path: Path) -> None:
    with snapkit.open(with_bad_objects()) as before, snapkit.serve(without(["acl_tokens"], tmp_path)) as cluster:
        (intern,) = before.acl_tokens.index[before.acl_tokens["Name"] == "intern"]
        wanted = [*LOST, ("acl_tokens", intern)]
        shown = recover(client_of(cluster), before, wanted, dry_run=True)
        assert shown.steps["Action"].tolist() == ["blocked", "blocked", "create"]
        assert shown.summary == "Would create 1 job. Can't recover 1 token and 1 variable. Nothing was written."
        with pytest.raises(RecoverError) as caught:
            recover(client_of(cluster), before, wanted)
        assert caught.value.recovery is not None
        assert caught.value.recovery.steps["Result"].tolist() == ["", "", "written"]
        assert f"acl_tokens {intern}: The token expired at 2026-11-23T22:08:36" in str(caught.value)
        assert "Also skipped: variables payments/psp/credentials" in str(caught.value)
        assert "Written: jobs payments/payments" in str(caught.value)
        (bootstrap_token,) = before.acl_tokens.index[before.acl_tokens["Name"] == "Bootstrap Token"]
        with pytest.raises(RecoverError, match="`nomad acl token info ID` shows the secret of a new token"):
            recover(client_of(cluster), before, [("acl_tokens", intern), ("acl_tokens", bootstrap_token)])
        with pytest.raises(RecoverError, match="othing else was written"):
            recover(client_of(cluster), before, wanted)
        with pytest.raises(LeftOutError, match="The token expired") as left_out:
            write_files(before, wanted, tmp_path / "files")
        names = sorted(path.name for path in (tmp_path / "files").iterdir())
        assert names == sorted(file.path.name for file in left_out.value.files)
        assert names == ["payments_payments.job.json", "payments_payments.submitted.hcl"]


def test_an_object_that_the_cluster_refuses_does_not_stop_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """But an object that needs it is left out, too."""
    real = Client.put

    def put(client: Client, path: str, body: Any, **query: Any) -> Any:
        if "/namespace/payments" in path or path.endswith("/job/web/plan"):
            raise ServerError("returned 500", client.address, "Look", 500)
        return real(client, path, body, **query)

    monkeypatch.setattr(Client, "put", put)
    wanted = [("namespaces", "payments"), ("namespaces", "shop"), LOST[0], ("jobs", "shop", "web")]
    with snapkit.serve(without(["namespaces", "jobs"], tmp_path)) as cluster:
        with pytest.raises(RecoverError, match=r"rejected the object\. Returned 500") as caught:
            recover(client_of(cluster), THURSDAY, wanted)
        assert caught.value.recovery is not None
        results = dict(zip(caught.value.recovery.steps["Target"], caught.value.recovery.steps["Result"], strict=True))
    assert results == {
        ("payments",): "failed", ("shop",): "written", ("payments", "payments"): "failed", ("shop", "web"): "written",
    }  # fmt: skip
    assert "Also failed: jobs payments/payments" in str(caught.value)
    with snapkit.serve(FRIDAY) as cluster:
        shown = recover(client_of(cluster), THURSDAY, wanted[2:], dry_run=True, overwrite=True)
        assert shown.steps["Action"].tolist() == ["create", "blocked"]
        with pytest.raises(ServerError, match="returned 500"):
            recover(client_of(cluster), THURSDAY, wanted[3:], dry_run=True, overwrite=True)


@pytest.mark.filterwarnings("ignore:Not read.*(snapshots.copy|without.snap)")
def test_a_data_directory_is_searched_for_older_states(friday: ServedCluster, tmp_path: Path) -> None:
    """The newest one may be of a cluster that began again with nothing."""
    newest, older, other = (tmp_path / "server" / "raft" / "snapshots" / name for name in ("3-9-9", "2-5-5", "copy"))
    for place, state in ((older, THURSDAY), (other, THURSDAY), (newest, without(["jobs", "variables"], tmp_path))):
        place.mkdir(parents=True)
        for name, content in damage.members(state.read_bytes()).items():
            (place / name).write_bytes(content)
    done = recover(client_of(friday), tmp_path, [*LOST, ("namespaces", "payments")])
    assert done.steps["Result"].tolist() == ["", "written", "written"]
    older_state = (
        "This object comes from an older state in the data directory. That state is from 2026-11-23 22:09 UTC."
    )
    assert done.steps["Note"].tolist() == ["", older_state, older_state]
    assert done.source == str(newest)
    with pytest.raises(NotInSnapshotError, match="no trace of this job"):
        recover(client_of(friday), tmp_path, [("jobs", "shop", "nosuch")])
    with pytest.raises(NotInSnapshotError):
        recover(client_of(friday), other.rename(other.with_name("1-1-1")), [("jobs", "shop", "nosuch")])


@pytest.mark.runs("always")
def test_a_new_token_without_an_answer_is_not_reported_as_written(
    friday: ServedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody knows the accessor and secret of a token if the answer was lost."""

    def silent(client: Client, *args: Any, **query: Any) -> Any:
        raise ClusterTimeoutError("did not respond for 30 seconds", client.address, "Ask again")

    with snapkit.open(path_of("v2.0.5/monday")) as monday:
        (gone,) = monday.acl_tokens.index[monday.acl_tokens["Name"] == "ops dashboard"]
    monkeypatch.setattr(Client, "put", silent)
    with pytest.raises(RecoverError, match="may have been written"):
        recover(client_of(friday), path_of("v2.0.5/monday"), [("acl_tokens", gone)])


def test_a_job_can_be_recovered_without_permission_to_read_its_dependencies(
    friday: ServedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A real server accepts this from a token with only submit-job, because it checks pools and namespaces itself."""
    real = Client.find

    def blind(client: Client, path: str, **query: Any) -> Any:
        if "/node/pool/" in path or "/namespace/" in path:
            raise PermissionDeniedError("returned 403", client.address, "", status=403)
        return real(client, path, **query)

    monkeypatch.setattr(Client, "find", blind)
    assert recover(client_of(friday), THURSDAY, LOST).steps["Result"].tolist() == ["written", "written"]


#: Fields that may differ after a recovery, and tables whose records get new keys.
MAY_DIFFER = {
    "CreateIndex", "ModifyIndex", "JobModifyIndex", "CreateTime", "ModifyTime", "SubmitTime", "Version", "Stable",
    "Status", "NomadTokenID", "KeyID", "Data", "ID", "Hash", "Scaling",
}  # fmt: skip


def test_every_kind_of_object_is_recovered_unchanged(tmp_path: Path) -> None:
    lost = set(TABLES) - {"acl_tokens"} | {"job_versions", "job_submissions", "job_summaries", "scaling_policies"}
    with snapkit.serve(without(lost, tmp_path)) as cluster:
        client = client_of(cluster)
        found = outcome(client, [one for one in every_object() if one[0] != "acl_tokens"])
        assert {row["Result"] for row in found} == {"written"}
        assert [row["Table"] for row in found] == sorted((row["Table"] for row in found), key=TABLES.index)
        with client.snapshot() as after, snapkit.open(FRIDAY) as before:
            for table in set(TABLES) - {"acl_tokens", "variables"}:
                was, now = (records(snap, table) for snap in (before, after))
                assert now == was, table
            pd_equal = after.unlock().sort_index()["Items"].tolist() == before.unlock().sort_index()["Items"].tolist()
            assert pd_equal
            assert len(after.scaling_policies) == len(before.scaling_policies) == 1


def records(snap: snapkit.Snapshot, table: str) -> list[Any]:
    """Return a table's objects sorted by name, without fields that may differ and without dispatched runs."""
    found = [o for o in snap.objects(table, reveal=True) if not (o.get("ParentID") or o.get("Dispatched"))]
    plain = [{name: value for name, value in one.items() if name not in MAY_DIFFER} for one in found]
    for one in plain:
        for group in one.get("TaskGroups") or ():
            if group.get("Scaling"):
                group["Scaling"] |= {"ID": "", "CreateIndex": 0, "ModifyIndex": 0}
    return sorted(plain, key=lambda one: json.dumps(one, sort_keys=True))


@pytest.mark.runs("always")
def test_a_replacement_token_has_the_same_rights(tmp_path: Path) -> None:
    tokens = [one for one in every_object() if one[0] == "acl_tokens"]
    root = token_of(FRIDAY_ARCHIVE)
    with snapkit.open(FRIDAY) as snap:
        lost = [("acl_tokens", str(a)) for a, row in snap.acl_tokens.iterrows() if row["Type"] == "client"]
        edits = Edits()
        for one in lost:
            edits.delete(*one)
        state = b"".join(edited(snap, {}, edits))
        container.write(tmp_path / "less.snap", snap.archive.meta, [state], len(state))
    assert 0 < len(lost) < len(tokens)
    with snapkit.serve(tmp_path / "less.snap") as cluster:
        client = Client(cluster.address, token=root)
        live = [one for one in tokens if one not in lost]
        assert set(recover(client, FRIDAY, live).steps["Action"]) == {"same"}
        done = recover(client, FRIDAY, [one for one in lost if not expired(one[1])])
        made, shown = done.tokens(reveal=True), done.tokens()
        assert not set(made["SecretID"]) & set(shown["SecretID"])
        assert list(made.index) == [one[1] for one in lost if not expired(one[1])]
        with snapkit.open(FRIDAY) as snap:
            for old, row in made.iterrows():
                was = snap.get("acl_tokens", old, reveal=True)
                now = Client(cluster.address, token=row["SecretID"]).self_token()
                same = ("Name", "Type", "Policies", "Global", "ExpirationTime")
                assert {name: now[name] or None for name in same} == {name: was[name] or None for name in same}
                assert [r["ID"] for r in now["Roles"] or ()] == [r["ID"] for r in was["Roles"] or ()]
                assert (row["NewAccessorID"], row["SecretID"]) != (old, was["SecretID"])


@pytest.mark.runs("always")
def test_a_client_token_can_be_recovered_with_its_old_secret(tmp_path: Path) -> None:
    with snapkit.open(FRIDAY) as snap:
        tokens = snap.table("acl_tokens", reveal=True)
        management = str(tokens.index[tokens["Type"] == "management"][0])
        lost = next(str(a) for a in tokens.index[tokens["Type"] == "client"] if not expired(str(a)))
        secret = str(tokens.loc[lost, "SecretID"])
        edits = Edits()
        edits.delete("acl_tokens", lost)
        state = b"".join(edited(snap, {}, edits))
    with snapkit.serve(state) as cluster:
        client = client_of(cluster)
        shown = recover(client, FRIDAY, [("acl_tokens", lost)], dry_run=True, same_secrets=True)
        assert secret not in shown.fields.to_json() + shown.steps.to_json()
        done = recover(client, FRIDAY, [("acl_tokens", lost)], same_secrets=True)
        assert done.steps["Result"].tolist() == ["written"]
        assert Client(cluster.address, token=secret).self_token()["AccessorID"] == lost
        assert changed(cluster, state) == {("acl_tokens", lost, "added")}
        with pytest.raises(SnapshotError, match="can't keep its secret"):
            recover(client, FRIDAY, [("acl_tokens", management)], same_secrets=True)


def expired(accessor: str) -> bool:
    with snapkit.open(FRIDAY) as snap:
        return bool(snap.get("acl_tokens", accessor).get("ExpirationTime"))


@pytest.mark.parametrize(("archive", "count"), OLDER)
def test_objects_of_older_releases_are_recovered(archive: str, count: int, tmp_path: Path) -> None:
    """Current servers add default values. With these, the recovered object counts as unchanged."""
    keystore = DATA / archive.partition("/")[0] / "keystore"
    options: Any = {"keystore": keystore if keystore.is_dir() else None}
    objects = every_object(path_of(archive))
    with snapkit.serve(without(KINDS, tmp_path)) as cluster:
        client = client_of(cluster)
        done = recover(client, path_of(archive), objects, overwrite=True, **options)
        assert len(done.steps) == count
        assert "written" in set(done.steps["Result"]) <= {"written", ""}
        again = recover(client, path_of(archive), objects, **options)
        assert set(again.steps["Action"]) == {"same"}


# -- dependencies and new names


def test_a_missing_dependency_is_an_error_unless_it_is_recovered_too(tmp_path: Path) -> None:
    with snapkit.serve(without(["namespaces", "acl_policies", "jobs"], tmp_path)) as cluster:
        client = client_of(cluster)
        with pytest.raises(RecoverError, match="needs namespaces/shop, which is not in the cluster"):
            recover(client, FRIDAY, [("jobs", "shop", "web")])
        both = [("jobs", "shop", "web"), ("namespaces", "shop")]
        assert recover(client, FRIDAY, both).steps["Table"].tolist() == ["namespaces", "jobs"]


def test_a_dry_run_works_if_a_job_s_namespace_is_recovered_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A real server answers 500 to a plan for a job if its namespace does not exist yet (2.0.5)."""
    real = Client.put

    def put(client: Client, path: str, *args: Any, **query: Any) -> Any:
        if path.endswith("/plan"):
            raise ServerError("returned 500", client.address, "", status=500)
        return real(client, path, *args, **query)

    monkeypatch.setattr(Client, "put", put)
    with snapkit.serve(without(["namespaces", "jobs"], tmp_path)) as cluster:
        both = [("jobs", "shop", "web"), ("namespaces", "shop")]
        shown = recover(client_of(cluster), FRIDAY, both, dry_run=True)
        assert shown.steps["Action"].tolist() == ["create", "create"]
        assert "can't check the job until the cluster has namespaces/shop" in shown.steps["Note"].iloc[1]
        recover(client_of(cluster), FRIDAY, both[1:])
        with pytest.raises(ServerError, match="returned 500"):
            recover(client_of(cluster), FRIDAY, both[:1], dry_run=True)


def test_a_job_can_be_recovered_with_another_name_and_namespace(friday: ServedCluster) -> None:
    client = client_of(friday)
    done = recover(client, THURSDAY, LOST[:1], name="payments-2", namespace="shop", stopped=True)
    assert done.steps["Target"].tolist() == [("shop", "payments-2")]
    assert "source is left out, because it was written for the old name" in done.steps["Note"].iloc[0]
    job = client.get("/v1/job/payments-2", namespace="shop").value
    assert (job["ID"], job["Name"], job["Namespace"], job["Stop"]) == ("payments-2", "payments-2", "shop", True)
    assert job["TaskGroups"][0]["Services"][0]["Namespace"] == "shop"
    recover(client, THURSDAY, LOST[1:], name="psp/old", namespace="shop")
    assert client.get("/v1/var/psp/old", namespace="shop").value["Items"]
    with pytest.raises(SnapshotError, match="is for one object"):
        recover(client, THURSDAY, LOST, name="x")


def test_a_scaling_policy_is_recovered_with_its_job_and_a_role_by_its_name(friday: ServedCluster) -> None:
    with snapkit.open(FRIDAY) as snap:
        policy = str(snap.scaling_policies.index[0])
        found = api_objects(snap, [("scaling_policies", policy), ("acl_roles", "on-call")])
    assert [(obj.table, obj.target) for obj in found] == [("acl_roles", ("on-call",)), ("jobs", ("shop", "web"))]


def test_a_deleted_job_is_reconstructed_from_versions_and_allocations() -> None:
    with snapkit.open(THURSDAY) as thursday:
        (whole,) = api_objects(thursday, LOST[:1])
        with snapkit.open(gone(thursday, "jobs")) as snap:
            (versions,) = api_objects(snap, LOST[:1])
        with snapkit.open(gone(thursday, "jobs", "job_versions")) as snap:
            (copy,) = api_objects(snap, LOST[:1])
        with snapkit.open(gone(thursday, "jobs", "job_versions", "allocs")) as snap:
            (source,) = api_objects(snap, LOST[:1])
    assert whole.origin == "record"
    assert versions.origin == "version 1"
    assert copy.origin.startswith("version 1, of allocation ")
    assert versions.body == copy.body == whole.body
    assert versions.submission == whole.submission == source.submission
    assert source.origin == "source of version 1"
    assert 'job "payments"' in str((source.submission or {})["Source"])


def test_a_job_of_which_only_the_source_remains_is_recovered_from_it(friday: ServedCluster, tmp_path: Path) -> None:
    with snapkit.open(THURSDAY) as thursday:
        state = gone(thursday, "jobs", "job_versions", "allocs")
    (written,) = write_files(state, LOST[:1], tmp_path)
    assert written.command == f"nomad job run -namespace=payments {tmp_path}/payments_payments.job.hcl"
    assert written.path.read_text().startswith('job "payments" {')
    with pytest.raises(SnapshotError, match="/v1/jobs/parse is not supported by a served snapshot"):
        recover(client_of(friday), state, LOST[:1])


@pytest.mark.runs("always")
def test_a_single_run_of_a_job_is_refused() -> None:
    with snapkit.open(THURSDAY) as snap:
        run = next(key for key in snap.records("jobs") if "dispatch-" in key[1])
        with pytest.raises(SnapshotError, match="Recover encode"):
            api_objects(snap, [("jobs", *run)])


@pytest.mark.parametrize(
    ("wanted", "words"),
    [
        ([("nodes", "x")], "Objects of the table 'nodes' can't be recovered"),
        ([("jobs", "shop")], "No namespace has"),
        ([("jobs", "shop", "nosuch")], "no trace of this job"),
        ([("variables", "shop", "nosuch")], "has no record"),
        (["jobs/nosuch/*"], "No recoverable object matches"),
        (["*/shop"], "has the form"),
        ([], "No objects were given"),
    ],
)
def test_objects_that_can_not_be_recovered_are_explained(wanted: list[Sequence[str]], words: str) -> None:
    with snapkit.open(THURSDAY) as snap, pytest.raises(SnapshotError, match=words):
        api_objects(snap, wanted)


WRONG: tuple[Any, ...] = ("gone", None, 3, b"x", [], {}, [3], [None], [{}], {b"a": 3}, {b"a": None}, -1, 1.5, True)


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("table", TABLES)
def test_a_malformed_record_is_an_error_and_no_traceback(table: str, tmp_path: Path) -> None:
    with snapkit.open(FRIDAY) as snap:
        key = ("shop", "web") if table == "jobs" else list(snap.records(table))[-1]
        record = unpack(snap.records(table)[key])
        for name in record:
            for value in WRONG:
                edits = Edits()
                changed_ = {n: v for n, v in (record | {name: value}).items() if (n, value) != (name, "gone")}
                edits.records[table] = {tuple(map(str, key)): changed_}
                with suppress(SnapshotError), snapkit.open(b"".join(edited(snap, {}, edits))) as other:
                    for obj in api_objects(other, [(table, *key)]):
                        assert list(module.differences(obj, None, other.mask)) is not None
                        assert list(module.differences(obj, dict(obj.body), other.mask)) == []
                        assert list(object_files._files_of(obj, tmp_path, None))


def test_a_token_without_permission_is_refused(friday: ServedCluster) -> None:
    with snapkit.open(FRIDAY) as snap:
        tokens = snap.table("acl_tokens", ["Name", "SecretID"], reveal=True).set_index("Name")["SecretID"]
    weak = Client(friday.address, token=str(tokens["intern"]) if "intern" in tokens else None)
    with pytest.raises(SnapshotError, match="Permission denied"):
        recover(weak, THURSDAY, LOST)
    assert changed(friday) == set()


# -- files


@pytest.mark.runs("always")
def test_files_are_private_and_their_commands_are_returned(tmp_path: Path) -> None:
    folder = tmp_path / "new" / "folder"
    written = write_files(THURSDAY, LOST, folder)
    assert {w.path.name for w in written} == {path.name for path in folder.iterdir()}
    assert [w.path.name for w in written] == [
        "payments_psp%2Fcredentials.var.json", "payments_payments.job.json", "payments_payments.submitted.hcl",
    ]  # fmt: skip
    assert {stat.S_IMODE(path.stat().st_mode) for path in folder.iterdir()} == {0o600}
    assert json.loads(written[1].path.read_text())["Job"]["TaskGroups"][0]["Count"] == 3
    with pytest.raises(TargetExistsError):
        write_files(THURSDAY, LOST, folder)
    write_files(THURSDAY, LOST, folder, overwrite=True)
    with pytest.raises(SourceError, match="File exists"):
        write_files(THURSDAY, LOST, written[0].path)


def test_the_embedded_server_gives_the_recorded_results(tmp_path: Path) -> None:
    with snapkit.serve(without(KINDS, tmp_path)) as cluster:
        wanted = [one for one in every_object() if one != ON_CALL]
        assert outcome(client_of(cluster), wanted) == recorded()["outcome"]


def test_the_written_files_are_those_that_the_real_command_accepted(tmp_path: Path) -> None:
    files = write_files(FRIDAY, [one for one in every_object() if one[0] != "acl_tokens"], tmp_path / "files")
    commands = {one.command.replace(str(tmp_path), "") for one in files if not one.command.startswith("#")}
    assert {command.partition(" | awk ")[0] for command in commands} == set(recorded()["commands"])
