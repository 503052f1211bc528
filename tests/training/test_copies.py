"""What the game day's copies of the runbooks contain and print. No Nomad runs."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import nbformat
import pytest

import snapkit
from snapkit import SnapshotError
from snapkit._internal import procedures
from snapkit._internal.manual import manual_page, with_manual_paths
from snapkit._internal.procedures import PROCEDURES, RESTART_AGENT, START_EMPTY_SERVER, Procedure
from snapkit.checks.registry import CHECKS
from snapkit.restore import messages
from snapkit.restore.clients.operator_steps import drain_caveat, restart_step
from snapkit.runbooks.steps.lost_token.bootstrap_reset import reset_instructions
from snapkit.runbooks.verdict import StepFailedError, Table, numbered
from snapkit.training.game_day.instructions import Round
from snapkit.training.game_day.runbook_copies import CHOICES, passages, write_copies
from tests.runbooks.running import RUNBOOKS
from tests.support.ports import free_port
from tests.support.shells import paste
from tests.training.player import CALL, assert_fits_the_practice_cluster


@pytest.fixture
def given(tmp_path):
    """The parameters of a practice cluster whose servers are down."""
    folder = tmp_path / 'a "b" \\ ü'
    (folder / "incident").mkdir(parents=True)
    servers = [f"http://127.0.0.1:{free_port()}" for _ in range(3)]
    paths = {"work": folder / "incident", "data_dir": folder / "server-3", "backup": folder}
    return {"address": servers[0], "servers": servers} | {name: str(path) for name, path in paths.items()}


@pytest.fixture
def copies(given, tmp_path):
    links = write_copies(tmp_path / "round", given, Path("round"))
    return {name: nbformat.read(tmp_path / url, 4) for name, url, _ in links.links}


def start(notebook, **changed):
    """Run the first two code cells, and return the variables."""
    parameters, first, *_ = (cell.source for cell in notebook.cells if cell.cell_type == "code")
    values = {}
    exec(parameters, values)
    exec(first, values := values | changed)
    return values


def markdown(notebook):
    return "\n".join(cell.source for cell in notebook.cells if cell.cell_type == "markdown")


def test_the_copies_have_the_parameters_and_no_outputs(copies, given):
    assert list(copies) == CHOICES
    for name, notebook in copies.items():
        nbformat.validate(notebook)
        values = start(notebook)
        assert all(values[key] == given[key] for key in given.keys() & values.keys()), name
        assert values["run"].start().text.startswith("GAME DAY")
        assert not [cell for cell in notebook.cells if cell.get("outputs")]


@pytest.mark.parametrize("name", CHOICES)
def test_the_text_of_a_copy_fits_the_practice_cluster(copies, name):
    text = markdown(copies[name])
    assert "Don't run `systemctl`" in copies[name].cells[0].source
    assert_fits_the_practice_cluster(text)
    assert {target.removesuffix(".ipynb") for target in re.findall(r"\]\((.*?)\)", text)} <= set(CHOICES)


def test_a_plain_command_reads_the_directory_of_a_practice_server(copies, given):
    node_id = Path(given["work"]).with_name("server-1") / "server" / "node-id"
    node_id.parent.mkdir(parents=True)
    node_id.write_text("1234")
    command = re.search(r"id=\$\(cat .*\n.*", markdown(copies["lost-quorum"]))[0]
    done = paste(f"SERVER=server-1 RPC_ADDRESS=here DATA_DIR=/nowhere\n{command}", check=True)
    assert '{"id": "1234", "address": "here"}' in done.stdout


def test_each_replaced_passage_is_still_in_a_runbook(given):
    originals = "\n".join(markdown(nbformat.read(RUNBOOKS / f"{name}.ipynb", 4)) for name in CHOICES)
    patterns = passages(Round(given["servers"], given["work"]))
    assert [pattern for pattern in patterns if not re.search(pattern, originals)] == []


def test_each_replaced_phrase_is_still_in_a_message(given):
    package = Path(snapkit.__file__).parent
    files = [file for folder in ("runbooks", "restore") for file in (package / folder).rglob("*.py")]
    nodes = (node for file in files for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))))
    texts = "\n".join(str(node.value) for node in nodes if isinstance(node, ast.Constant))
    phrases = Round(given["servers"], given["work"]).replacements()
    before_links = [phrase.partition(manual_page(""))[0] for phrase in phrases]
    assert [phrase for phrase in before_links if phrase not in texts] == []


@pytest.mark.parametrize("name", CHOICES)
def test_each_procedure_and_each_reference_to_one_fits_the_practice_cluster(copies, name):
    run = start(copies[name])["run"]
    shown = [each for each in vars(procedures).values() if isinstance(each, Procedure)]
    shown.remove(START_EMPTY_SERVER)  # A runbook only refers to it.
    shown.remove(procedures.BRING_KEYS)  # Only its step for a KMS is shown.
    checks = [*CHECKS.values(), *messages.CHECKS.values()]

    def say_all():
        details = [detail for each in shown for detail in numbered(each.instructions({"new": "new"}))]
        details += [each.reference for each in PROCEDURES.values()]
        details += [with_manual_paths(check.advice) for check in checks if "procedures.md" in check.advice_template]
        details += [drain_caveat().text, restart_step(["client-1"], is_first=True).text]
        return run.ok("All.", *details, *reset_instructions(run.address))

    text = repr(run.run_step("All", say_all))
    assert_fits_the_practice_cluster(text)
    methods = {re.split(r"\W", call)[1] for call in CALL.findall(text)}
    assert methods == {"restart_clients", "start_new_servers", "install_peers", "replace_data_directory"}


@pytest.mark.parametrize(
    "command", ["recover /tmp/a.snap jobs/a/b", "recover '/a b/c.snap' jobs/a/b", "restore /a.snap"]
)
def test_a_printed_command_has_the_address_of_the_practice_cluster(copies, given, command):
    run = start(copies["lost-token"])["run"]
    shown = run.run_step("Undo", lambda: run.ok("Undo it.", Table("Changes", ("Undo",), [(f"`snapkit {command}`",)])))
    assert f"NOMAD_ADDR={given['address']} NOMAD_REGION= NOMAD_NAMESPACE= snapkit {command}" in repr(shown)


def test_a_copy_does_not_advise_the_parameter_that_it_refuses(copies):
    run = start(copies["restore-cluster"])["run"]
    advice = "To restore it once more, set `work` to a new directory, and run all cells again."
    assert "`work`" not in run.run_step("Plan", lambda: advice).text


def test_a_real_run_in_the_same_kernel_keeps_its_text(copies, given):
    with pytest.raises(StepFailedError) as in_copy:
        start(copies["restore-cluster"])["run"].connect()
    assert CALL.findall(in_copy.value.verdict.text) == ["cluster.start_new_servers()"]
    real = snapkit.RestoreCluster(address=given["address"], work=given["work"])
    with pytest.raises(StepFailedError) as in_original:
        real.connect()
    assert in_original.value.verdict.text.endswith(START_EMPTY_SERVER.reference)
    assert "`systemctl restart nomad`" in real.run_step("Restart", lambda: RESTART_AGENT.instructions()[1].text).text


@pytest.mark.parametrize(
    "changed", [{"address": "http://127.0.0.1:1"}, {"address": None}, {"data_dir": "data"}, {"work": ""}], ids=str
)
def test_a_copy_refuses_another_cluster(copies, changed):
    (name,) = changed
    with pytest.raises(SnapshotError, match=f"only on the practice cluster, and `{name}`"):
        start(copies["server-will-not-start"], **changed)


def test_a_copy_that_was_kept_does_not_bring_its_directory_back(copies, given):
    Path(given["work"]).rmdir()
    with pytest.raises(SnapshotError, match="has ended"):
        start(copies["restore-cluster"])
    assert not Path(given["work"]).exists()
