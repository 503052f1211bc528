"""`save` and practice on a served snapshot work, and whatever can destroy something is refused."""

from pathlib import Path

import pytest

import snapkit
from snapkit.client import connection
from snapkit.errors import SnapshotError, TargetExistsError
from tests.cli import failed, run
from tests.client.raw import contents, digest, http, large
from tests.conftest import DATA

MONDAY = r"backups\monday.snap"
WSL = "On Windows, use WSL."


@pytest.fixture
def served(folder, monkeypatch):
    with snapkit.serve(r"backups\friday.snap") as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield cluster


@pytest.fixture
def real(served, monkeypatch):
    """A client of a cluster that responds as Nomad does, and is not known to be served. It must not change."""
    monkeypatch.setattr(connection, "SERVED_PATH", "/v1/unknown")
    client = snapkit.Client.from_env()
    index = client.get("jobs").index
    yield client
    assert client.get("jobs").index == index


@pytest.mark.parametrize(("profile", "warns"), [(".", False), ("backups", True)])
def test_save_warns_outside_the_profile(folder, served, monkeypatch, profile, warns):
    monkeypatch.setenv("USERPROFILE", str(folder / profile))
    ran = run("save", "new\\")
    [saved] = Path("new").iterdir()
    assert ran.status == 0
    assert snapkit.verify(saved).ok
    assert ("outside your user profile" in ran.err) == warns


def test_a_damaged_download_is_named_and_leaves_no_file(tmp_path, raw):
    damaged = b"\x1f\x8b" + large()
    client = snapkit.Client(raw(http(damaged, Digest=digest(damaged))).address)
    with pytest.raises(SnapshotError, match="gzip"):
        client.save(tmp_path)
    assert contents(tmp_path) == {}


def test_a_damaged_snapshot_is_not_served_and_is_named(folder):
    Path("cut.snap").write_bytes(Path(MONDAY).read_bytes()[:5000])
    with pytest.raises(SnapshotError, match=r"^cut\.snap: "):
        snapkit.serve("cut.snap")


def test_the_web_ui_names_its_sources_that_need_no_nomad(folder):
    assert "--ui-from" in failed(run("serve", MONDAY, "--ui", "--port", "0"))


def test_a_port_in_use_is_not_shared(served):
    port = int(served.address.rpartition(":")[2])
    with pytest.raises(SnapshotError, match="Can't listen"), snapkit.serve(MONDAY, port=port):
        pass


def test_a_served_snapshot_is_restored_and_rolled_back(served):
    client = snapkit.Client.from_env()
    plan = snapkit.plan_restore(client, MONDAY)
    options = {"confirm": plan.confirmation, "timeout": 0}
    assert snapkit.apply_restore(client, plan, MONDAY, journal="a.jsonl", **options).status == "restored"
    assert snapkit.rollback_restore(client, "a.jsonl", **options).status == "rolled back"


def test_a_restore_that_fails_before_its_upload_leaves_no_journal(served):
    client = snapkit.Client.from_env()
    plan = snapkit.plan_restore(client, MONDAY)
    with pytest.raises(TargetExistsError):
        snapkit.apply_restore(client, plan, MONDAY, journal="a.jsonl", confirm=plan.confirmation, safety=MONDAY)
    assert not Path("a.jsonl").exists()


def test_a_real_cluster_can_be_asked(real):
    assert snapkit.plan_restore(real, MONDAY).confirmation
    assert run("recover", MONDAY, "jobs/default/blog", "--overwrite", "--dry-run").status == 0


@pytest.mark.parametrize(
    "command",
    [
        f"restore {MONDAY} --confirm 12345678",
        "restore --resume journal.jsonl",
        "restore --rollback journal.jsonl",
        f"recover {MONDAY} jobs/default/blog --overwrite",
        "fleet check backups --keep last=1 --prune",
        "save new.snap --mode 640",
        f"verify {MONDAY} --rehearse",
    ],
)
def test_a_command_is_refused_before_it_changes_anything(folder, real, command):
    files = set(folder.rglob("*"))
    assert WSL in failed(run(*command.split()))
    assert set(folder.rglob("*")) == files


def _apply(client):
    plan = snapkit.plan_restore(client, MONDAY)
    snapkit.apply_restore(client, plan, MONDAY, journal="journal.jsonl", confirm=plan.confirmation)


CALLS = {
    "put": lambda client: client.put("/v1/job/blog/revert", {"JobID": "blog", "JobVersion": 0}),
    "put for a job named plan": lambda client: client.put("/v1/job/plan", {}),
    "delete": lambda client: client.delete("/v1/job/blog/plan"),
    "upload": lambda client: client.restore(MONDAY),
    "restore": _apply,
    "wizard": lambda client: snapkit.RestoreWizard(client, MONDAY),
    "rollback": lambda client: snapkit.rollback_restore(client, "journal.jsonl"),
    "recover": lambda client: snapkit.recover(client, MONDAY, "jobs/default/blog", overwrite=True),
    "prune": lambda _: snapkit.check_backups("backups", keep={"last": 1}, prune=True),
    "rebuild": lambda _: snapkit.rebuild(DATA / "who-did-it" / "server", "new.snap", index=47),
    "game day": lambda _: snapkit.PracticeCluster().start(),
    "socket": lambda _: snapkit.Client("unix://api.sock"),
    "restore-cluster": lambda client: snapkit.RestoreCluster(address=client.address, backup=MONDAY),
    "undo-restore": lambda client: snapkit.UndoRestore(address=client.address),
    "recover-objects": lambda client: snapkit.RecoverObjects(address=client.address, backup=MONDAY),
    "lost-quorum": lambda client: snapkit.LostQuorum(address=client.address),
    "lost-token": lambda client: snapkit.LostToken(address=client.address),
    "server-will-not-start": lambda _: snapkit.ServerWillNotStart(data_dir="backups"),
    "restore-drill": lambda _: snapkit.RestoreDrill(backup=MONDAY),
}


@pytest.mark.parametrize("name", CALLS)
def test_a_call_is_refused_before_it_changes_anything(folder, real, name):
    files = set(folder.rglob("*"))
    with pytest.raises(SnapshotError) as caught:
        CALLS[name](real)
    assert caught.value.advice == WSL
    assert set(folder.rglob("*")) == files
