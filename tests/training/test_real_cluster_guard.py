"""No command that a learner pastes reaches the cluster of their own environment."""

import builtins
import os
from unittest import mock

import nbformat
import pytest
from nbclient import NotebookClient

from snapkit import Client, PracticeCluster, SnapshotError, training
from snapkit.runbooks.restore_cluster import RestoreCluster
from snapkit.runbooks.steps.lost_token.check_step import shell_setup
from snapkit.runbooks.verdict import Code
from snapkit.training.game_day.instructions import Round
from snapkit.training.real_cluster_guard import NO_CLUSTER
from tests.cli import run
from tests.support.shells import paste

NAMES = ("NOMAD_TOKEN", "NOMAD_REGION", "NOMAD_NAMESPACE", "NOMAD_HTTP_AUTH", "SNAPKIT_TOKEN_AFTER")
REAL = dict.fromkeys(NAMES, "production") | {"NOMAD_ADDR": "unix:///production"}
PRACTICE = "unix:///practice"


@pytest.fixture(autouse=True)
def _real_cluster():
    with mock.patch.dict(os.environ, REAL):
        yield


@pytest.fixture
def in_cell(monkeypatch):
    monkeypatch.setattr(builtins, "get_ipython", lambda: None, raising=False)


def settings(environment=os.environ):
    return {name: environment[name] for name in REAL if name in environment}


@pytest.mark.parametrize(("options", "expected"), [(["--training"], NO_CLUSTER), ([], REAL)])
def test_only_the_lab_of_the_course_leaves_the_cluster(options, expected, tmp_path, monkeypatch):
    started = {}
    monkeypatch.setattr(os, "execve", lambda program, command, environment: started.update(environment))
    run("lab", *options, "--folder", tmp_path, "--allow-root")
    assert settings(started) == expected


def test_a_real_kernel_leaves_the_cluster(tmp_path):
    code = "import os\nfrom snapkit import training\ntraining.course()\nprint(os.environ['NOMAD_ADDR'])"
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(code)])
    NotebookClient(notebook).execute(cwd=str(tmp_path))
    assert notebook.cells[0].outputs[0].text.strip() == NO_CLUSTER["NOMAD_ADDR"]


def test_the_error_without_a_cluster_does_not_ask_for_a_real_address(monkeypatch):
    monkeypatch.setattr("snapkit.client.connection.RETRY_DELAYS", ())
    with pytest.raises(SnapshotError, match="intended") as caught:
        Client.from_env(NO_CLUSTER).leader()
    assert "NOMAD_ADDR" not in caught.value.advice


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("key", ["one-job-back", "the-drill"])
def test_a_cell_follows_the_cluster_of_its_exercise(in_cell, key):
    exercise = training.exercise(key)
    assert settings() == NO_CLUSTER
    os.environ["SNAPKIT_TOKEN_AFTER"] = "the learner's"
    for _ in range(2):
        exercise.start()
        training.course()
        assert Client.from_env().self_token() == exercise.client.self_token()
    exercise.stop()
    assert settings() == NO_CLUSTER | {"SNAPKIT_TOKEN_AFTER": "the learner's"}


def test_a_script_keeps_its_environment_and_a_terminal_gets_a_new_one(capsys):
    exercise = training.exercise("one-job-back")
    exercise.terminal()
    exercise.stop()
    assert settings() == REAL
    assert "production" not in paste(f"{capsys.readouterr().out}printenv {' '.join(REAL)}", env=os.environ).stdout


def test_the_game_day_leaves_the_cluster_but_a_with_block_does_not(in_cell, tmp_path):
    with pytest.raises(SnapshotError), PracticeCluster(tmp_path / "missing"):
        pass
    assert settings() == REAL
    with pytest.raises(SnapshotError):
        PracticeCluster(tmp_path / "missing").start()
    assert settings() == NO_CLUSTER


@pytest.mark.parametrize(("address", "token"), [(REAL["NOMAD_ADDR"], ""), (PRACTICE, "given"), ("", "given")])
def test_a_copy_of_a_runbook_takes_no_token_of_another_cluster(in_cell, address, token):
    os.environ.update(NOMAD_ADDR=address, NOMAD_TOKEN="given")
    with mock.patch("snapkit.training.real_cluster_guard._practice_addresses", set()):
        Round([PRACTICE], "").adapt(RestoreCluster)
    assert (os.environ["NOMAD_ADDR"], os.environ["NOMAD_TOKEN"]) == (PRACTICE, token)
    assert "NOMAD_REGION" not in os.environ


def test_the_commands_of_a_copy_have_no_region_or_namespace(tmp_path):
    copy = Round([PRACTICE], str(tmp_path)).adapt(RestoreCluster)(address=PRACTICE, work=tmp_path)
    setup = shell_setup(PRACTICE, {}, tmp_path / "token", practice=False)
    details = (Code("nomad job status"), setup, "Paste the commands that are marked")
    shown = copy.run_step("Step", lambda: copy.ok("Run `nomad job status`.", *details))
    block, setup, sentence = shown.details
    nomad = "nomad() { sh -c 'echo \"<$NOMAD_ADDR$NOMAD_REGION$NOMAD_NAMESPACE>\"'; }"
    for command in (shown.text.split("`")[1], block.text, f"{setup.text}; nomad", f"{sentence.split('`')[1]}; nomad"):
        assert f"<{PRACTICE}>" in paste(f"{nomad}\n{command}", env=os.environ).stdout
