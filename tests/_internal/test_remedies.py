"""Advice is data: the library names a remedy, and `remedies.toml` spells it for each front end."""

import ast
import os
import string
from unittest import mock

import pytest

import snapkit
from snapkit._internal.remedies import REMEDIES, advice_for, remedy
from snapkit.restore.messages import CHECKS
from tests.cli import failed, run
from tests.conftest import ROOT, path_of

PACKAGE = ROOT / "snapkit"


def placeholders(spelling):
    return {name for _, name, _, _ in string.Formatter().parse(spelling) if name}


@pytest.fixture(scope="module")
def modules():
    return {str(file.relative_to(PACKAGE)): ast.parse(file.read_bytes()) for file in PACKAGE.rglob("*.py")}


def test_each_call_names_a_remedy_and_gives_its_values(modules):
    calls = [node for tree in modules.values() for node in ast.walk(tree) if isinstance(node, ast.Call)]
    calls = [call for call in calls if getattr(call.func, "id", "") == "remedy"]
    calls = [call for call in calls if isinstance(call.args[0], ast.Constant)]
    assert calls
    for call in calls:
        name = call.args[0].value
        given = {keyword.arg for keyword in call.keywords}
        needed = {value for spelling in REMEDIES[name].values() for value in placeholders(spelling)}
        assert given == needed - {"resume_command"}, name


def test_each_front_end_has_its_own_sentence():
    check = CHECKS["check.job-lost"]
    with advice_for("runbook"):
        assert check.finding("shop/web", "").advice == "To restart the job, run this cell again and confirm"
        with advice_for("wizard"):
            assert check.advice == "Click “Restart jobs that are not running”"
    with advice_for("command"):
        assert check.advice == "Restart the job with `snapkit restore --resume JOURNAL --restart-lost`"
    assert "restart_lost=True" in check.advice


def test_the_library_and_the_command_name_their_own_arguments():
    thursday = path_of("v2.0.5/thursday")
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        with pytest.raises(snapkit.SnapshotError) as caught:
            snapkit.recover(snapkit.Client(cluster.address, token=cluster.token), thursday, "jobs/shop/web")
        with mock.patch.dict(os.environ, NOMAD_ADDR=cluster.address, NOMAD_TOKEN=cluster.token):
            error = failed(run("recover", thursday, "jobs/shop/web", "--confirm", cluster.address))
    assert ("overwrite=True" in caught.value.advice, "--overwrite" in caught.value.advice) == (True, False)
    assert ("overwrite=True" in error, "--overwrite" in error) == (False, True)


def test_a_value_stays_text():
    with advice_for("runbook"):
        assert (
            remedy("restart_job", job="{resume} --rollback")
            == "add `{resume} --rollback` to the parameter `restart`, and run all cells again"
        )
