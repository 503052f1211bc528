"""On real Nomad, somebody holds a management token wherever a lock-out stops, and a second attempt completes it."""

import itertools
import multiprocessing
import re
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from os import environ
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit._internal.time_units import DAY
from snapkit.runbooks.engine.tokens_in_backup import has_management_rights
from snapkit.runbooks.verdict import StepFailedError
from tests.runbooks.lock_out import responder
from tests.runbooks.lock_out.responder import (
    READS_NODES,
    READS_VARIABLES,
    add_binding_rule,
    answer_with,
    before_lock_out,
    insist,
    new_secret,
    new_tokens,
    obey,
    put_auth_method,
    put_policy,
    rules_of,
    saved_secret,
    token_names,
    way_back,
)
from tests.runbooks.running import plain_commands, run_cells
from tests.support.agents import binary, bootstrap, servers, until, wait_for_key
from tests.support.shells import PAUSE, paste

pytestmark = pytest.mark.usefixtures("operator")
PATIENCE = 120


class Site:
    """One server for all tests."""

    def __init__(self, server):
        self.server = server
        self.address = server.address
        self.ann = bootstrap(self.address)
        wait_for_key(self.address, self.ann)
        until(self.cluster_id)
        put_auth_method(self.client(self.ann))

    def cluster_id(self):
        with self.client(self.ann).snapshot() as live:
            return live.meta.cluster_id

    def client(self, secret):
        return Client(self.address, token=secret)

    def works(self, secret):
        return has_management_rights(self.client(secret))

    def keys(self, secret):
        """Count the root keys, except the prepublished ones."""
        return len([state for state in self.key_states(secret) if state != "prepublished"])

    def key_states(self, secret):
        return [key["State"] for key in self.client(secret).get("/v1/operator/keyring/keys").value]

    def environment(self, secret):
        path = f"{Path(self.server.nomad).parent}:{environ['PATH']}"
        return {"PATH": path, "NOMAD_ADDR": self.address, "ADDRESS": self.address, "NOMAD_TOKEN": secret}

    def reset(self):
        """Leave two administrators and one way in of each kind, whatever the last test did to the tokens."""
        with pytest.raises(snapkit.SnapshotError) as refusal:
            self.client("").put("/v1/acl/bootstrap", {})
        reset_file = self.server.data / "server" / "acl-bootstrap-reset"
        reset_file.write_text(re.search(r"reset index: (\d+)", str(refusal.value))[1])
        root = self.client(bootstrap(self.address))
        reset_file.unlink()
        earlier = root.get("/v1/acl/tokens").value
        self.ann, self.ben = new_secret(root, "ann"), new_secret(root, "ben")
        ann = self.client(self.ann)
        for token in earlier:
            ann.delete(f"/v1/acl/token/{token['AccessorID']}")
        put_policy(ann, "anonymous", READS_NODES)
        put_policy(ann, "scaler", f"{READS_VARIABLES}\n{READS_NODES}", job="scaler")
        for rule in ann.get("/v1/acl/binding-rules").value:
            ann.delete(f"/v1/acl/binding-rule/{rule['ID']}")
        add_binding_rule(ann)
        if "prepublished" not in self.key_states(self.ann):
            ann.put("/v1/operator/keyring/rotate", {}, publish_time=time.time_ns() + DAY)

    def assert_only_way_in(self, secret):
        client = self.client(secret)
        assert len(token_names(client)) == 1
        assert not self.works(self.ann)
        assert not self.works(self.ben)
        assert not client.get("/v1/acl/binding-rules").value
        assert [policy["Name"] for policy in client.get("/v1/acl/policies").value] == ["scaler"]
        assert "variables" in rules_of(client, "scaler")
        assert "node" not in rules_of(client, "scaler")
        assert "prepublished" not in self.key_states(secret)


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory):
    with servers(tmp_path_factory.mktemp("site"), 1, nomad=binary()) as (server,):
        yield Site(server)


@pytest.fixture
def site(shared_site, monkeypatch):
    answer_with(monkeypatch, obey)
    shared_site.reset()
    return shared_site


def is_killed(target, *arguments):
    """Run a function in a new process. Return False if it has finished."""
    processes = multiprocessing.get_context("forkserver")
    processes.set_forkserver_preload([responder.__name__])
    process = processes.Process(target=target, args=arguments)
    process.start()
    process.join()
    assert process.exitcode in (0, -signal.SIGKILL)
    return process.exitcode != 0


def test_a_run_is_killed_before_and_after_each_write(site, tmp_path):
    """Ann's own token has leaked, and she has no backup."""
    for moment in itertools.count():
        work = tmp_path / str(moment)
        arguments = (site.address, site.ann, work, "ann")
        if not is_killed(responder.respond_until_killed, moment, *arguments):
            break
        assert site.works(saved_secret(work)) or site.works(site.ann), moment
        assert before_lock_out(*arguments).lock_out().status == "ok", moment
        site.assert_only_way_in(saved_secret(work))
        site.reset()
    assert moment == 2 * 13  # 3 new tokens, 4 deleted ones, the rule, 2 policies, 2 keys, and the token's name


@pytest.mark.runs("release")
def test_the_way_back_is_killed_before_and_after_each_write(site, tmp_path):
    for moment in itertools.count():
        work = tmp_path / str(moment)
        baseline = site.client(site.ann).save(tmp_path / f"{moment}.snap").path
        before_lock_out(site.address, site.ann, work).lock_out()
        if not is_killed(responder.bring_back_until_killed, moment, site.address, work, baseline):
            break
        run = way_back(site.address, work, baseline)
        assert run.verdicts["Bring back access"].status == "ok", moment
        assert [name for name, secret in new_tokens(work) if site.works(secret)] == ["ann", "ben"], moment
        assert len(token_names(run.client)) == 3, moment
        assert len(run.client.get("/v1/acl/binding-rules").value) == 1, moment
        assert READS_NODES in rules_of(run.client, "scaler"), moment
        site.reset()
    assert moment == 2 * 4  # 2 tokens, the rule, and the job's policy


def test_two_responders_who_begin_together_both_stop(site, monkeypatch):
    runs = [before_lock_out(site.address, site.ann, "ann"), before_lock_out(site.address, site.ben, "ben")]
    together = threading.Barrier(2, timeout=PATIENCE)
    put = Client.put

    def put_together(*arguments, **options):
        together.wait()
        response = put(*arguments, **options)
        together.wait()
        return response

    with monkeypatch.context() as patch, ThreadPoolExecutor(2) as pool:
        patch.setattr(Client, "put", put_together)
        attempts = [pool.submit(run.lock_out) for run in runs]
    assert all("Another lock-out has begun" in str(attempt.exception()) for attempt in attempts)
    assert all(map(site.works, (site.ann, site.ben, saved_secret("ann"), saved_secret("ben"))))
    assert runs[0].lock_out().status == "warning"
    answer_with(monkeypatch, insist)
    runs[0].lock_out()
    site.assert_only_way_in(saved_secret("ann"))


def test_a_responder_never_deletes_the_token_of_one_who_takes_over(site, monkeypatch):
    """Ben starts again while Ann is about to delete. She goes on when he is about to delete her token."""
    ann, ben = before_lock_out(site.address, site.ann, "ann"), before_lock_out(site.address, site.ben, "ben")
    answer_with(monkeypatch, insist)
    ben_deletes, ann_has_ended = threading.Event(), threading.Event()
    anns_thread = threading.current_thread()
    delete = Client.delete
    attempts = []

    def delete_in_turn(*arguments):
        if threading.current_thread() is not anns_thread:
            ben_deletes.set()
            assert ann_has_ended.wait(PATIENCE)
        elif not attempts:
            attempts.append(pool.submit(ben.lock_out))
            assert ben_deletes.wait(PATIENCE)
        return delete(*arguments)

    monkeypatch.setattr(Client, "delete", delete_in_turn)
    with ThreadPoolExecutor(1) as pool:
        with pytest.raises(StepFailedError, match="Another lock-out has begun"):
            ann.lock_out()
        ann_has_ended.set()
    assert attempts[0].result().status == "ok"
    site.assert_only_way_in(saved_secret("ben"))


def test_a_run_continues_after_midnight_and_a_second_one_spares_new_tokens(site, monkeypatch, tmp_path):
    def lose_the_connection(*_):
        raise snapkit.SnapshotError("The connection was lost.")

    monkeypatch.setenv("NOMAD_TOKEN", site.ann)
    baseline = site.client(site.ann).save("night.snap").path
    given = {"address": site.address, "leaked": "management", "baseline": baseline}
    keys = site.keys(site.ann)
    with monkeypatch.context() as patch:
        patch.setattr("snapkit.runbooks.runbook.format_date", lambda _: "2001-01-01")
        patch.setattr("snapkit.runbooks.steps.lost_token.lock_out_writes.ways_in", lose_the_connection)
        with pytest.raises(StepFailedError, match="was lost"):
            run_cells("lost-token", **given)
    assert not site.works(site.ann)

    assert run_cells("lost-token", **given).finish().status == "ok"
    (work,) = (tmp_path / "snapkit-incidents").iterdir()
    assert not site.works(site.ben)
    assert [name for name, secret in new_tokens(work) if site.works(secret)] == ["ann", "ben"]

    ci = new_secret(site.client(saved_secret(work)), "ci")
    assert run_cells("lost-token", **given).finish().status == "ok"
    assert site.keys(ci) == keys + 1
    answer_with(monkeypatch, insist)
    run_cells("lost-token", **given)
    assert not site.works(ci)
    assert [(name, site.works(secret)) for name, secret in new_tokens(work)] == [("ann", True), ("ben", True)]


def last_incident_secret():
    return re.findall(r"Secret ID += (\S+)", Path("incident-token.txt").read_text())[-1]


def test_the_plain_commands_lock_out(site):
    replace_tokens, *close_ways, rotate, remove_keys = plain_commands("lost-token")["Lock out"]
    Path("reduced.hcl").write_text(READS_VARIABLES)
    names = {"POLICY": "anonymous", "NAMESPACE": "default", "JOB": "scaler", "JOB_POLICY": "scaler"}
    keys = site.keys(site.ann)
    blocks = [replace_tokens, *close_ways, replace_tokens, rotate, remove_keys]
    slowly = f"\nsleep {PAUSE}\n".join(blocks)
    done = paste(slowly, env=site.environment(site.ann) | names | {"RULES": "reduced.hcl"}, check=True)
    assert READS_NODES in done.stdout
    site.assert_only_way_in(last_incident_secret())
    assert site.keys(last_incident_secret()) == keys + 1
    assert len(list(Path().glob("evidence-*/state.snap"))) == 2

    client = site.client(last_incident_secret())
    client.put("/v1/acl/role", {"Name": "scalers", "Policies": [{"Name": "scaler"}]})
    names = {"NAME": "ci", "POLICY": "scaler", "METHOD": "sso", "SELECTOR": "value.team == ops", "ROLE": "scalers"}
    commands = "\n".join(plain_commands("lost-token")["Bring back access"])
    paste(commands, env=site.environment(last_incident_secret()) | names, check=True)
    assert token_names(client) == ["ci", "incident"]
    assert len(client.get("/v1/acl/binding-rules").value) == 1


def listed_commands(site):
    ann = site.client(site.ann)
    ann.put("/v1/operator/keyring/rotate", {})
    before = ann.save("before.snap").path
    new_secret(ann, "ci", "deploy")
    return list(filter(None, snapkit.rotation_list(before, ann.save("after.snap").path)["Command"]))


@pytest.mark.parametrize("user", ["responder", "ann"])
def test_a_script_with_a_process_for_each_command_keeps_its_token(site, user):
    commands = listed_commands(site)
    secret = site.ann if user == "ann" else new_secret(site.client(site.ann), user)
    new_secret(site.client(secret), "new-ci", "deploy")
    keys = site.keys(secret)
    options = {"shell": True, "env": site.environment(secret), "capture_output": True, "text": True}
    errors = "".join(subprocess.run(command, check=True, **options).stderr for command in commands)
    assert token_names(site.client(secret)) == sorted([user, "new-ci"])
    assert site.keys(secret) == keys + 1
    assert errors.count("Skipped a step") == 3
    assert ("it is in use" in errors) == (user == "ann")


@pytest.mark.parametrize("can_save_token", [True, False])
def test_a_script_in_one_shell_ends_with_one_token(site, can_save_token):
    commands = listed_commands(site)
    new_secret(site.client(site.ann), "newer than the list")
    keys = site.keys(site.ann)
    if not can_save_token:
        Path("incident-token.txt").mkdir()
    paste("\n".join(commands), env=site.environment(site.ann), check=can_save_token)
    secret = last_incident_secret() if can_save_token else site.ann
    assert token_names(site.client(secret)) == ["incident-2" if can_save_token else "ann"]
    assert site.keys(secret) == keys + 1
