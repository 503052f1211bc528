"""In a pipe, the plans of `restore` and `recover`, an outcome and a case have a whole line for each row of JSON."""

import json
import re
from contextlib import contextmanager
from pathlib import Path

import pytest

import snapkit
from tests.conftest import DATA
from tests.restore.node_states import WRITTEN, alloc, job, state

from . import run

NODES = [f"worker-{number}.eu-central-1.compute.internal" for number in range(6)]
NAMES = [f"a-job-whose-name-is-longer-than-any-column-of-a-terminal-{'x' * 40}-{number:02}" for number in range(30)]


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@contextmanager
def live(source, monkeypatch):
    with snapkit.serve(source) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token or "")
        yield cluster


def piped(*arguments):
    """Return the lines that a pipe gets."""
    ran = run(*arguments, columns=None)
    assert ran.status < 2, ran.err
    return ran.out.splitlines()


def as_json(*arguments):
    return json.loads("".join(piped(*arguments, "--json")))


def write_state(file, names, version):
    """Write a cluster whose first job has a sticky disk on each node."""
    jobs = [job(name, sticky=name == names[0], Version=version, Priority=version + 1) for name in names]
    allocs = [alloc(f"{each['ID']}-v{version}", each, node=NODES[0]) for each in jobs]
    allocs += [alloc(f"{node}-v{version}", jobs[0], node=node) for node in NODES[1:]]
    nodes = [{"ID": node, "Name": node, "Status": "ready"} | WRITTEN for node in NODES]
    tables = {"nodes": nodes, "cluster_metadata": [{"ClusterID": "c" * 8}]}
    Path(file).write_bytes(state(allocs, **tables))
    return file


def rows_of_plan(lines):
    """Return the cells of the table by job. Two spaces separate them."""
    start = next(number for number, line in enumerate(lines) if re.match(r" +JOBS? ", line))
    heading, *rows = (re.split(" {2,}", line[2:]) for line in lines[start : lines.index("", start)])
    return [dict(zip(heading, row, strict=True)) for row in rows if len(row) > 1]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("count", [2, len(NAMES)])
def test_the_plan_of_a_restore_has_each_job_and_each_node(count, monkeypatch):
    arguments = ("restore", write_state("old.snap", NAMES[:count], 0), "--plan")
    with live(write_state("new.snap", NAMES[:count], 1), monkeypatch):
        jobs = as_json(*arguments)["jobs"]
        rows = rows_of_plan(piped(*arguments))
        screen = run(*arguments, columns=100).out
    assert [row["JOB"] for row in rows] == [each["id"] for each in jobs] == NAMES[:count]
    for row, each in zip(rows, jobs, strict=True):
        assert row["NOW"] == f"{each['running']['count']} x v1"
        assert row["AFTER"] == f"{each['restored']['count']} x v0"
        assert re.findall(r"worker-[^ ,]+", row["DATA AT RISK"]) == sorted(
            disk["node"] for disk in each.get("disks", ())
        )
    assert len(jobs[0]["disks"]) == len(NODES)
    assert ("--plan --all lists every job" in screen) == (count == len(NAMES))


def test_the_plan_of_a_real_cluster_has_each_job_that_is_purged(monkeypatch):
    arguments = ("restore", DATA / "v2.0.5/monday.snap", "--plan")
    with live(DATA / "larger/larger.snap", monkeypatch):
        jobs = as_json(*arguments)["jobs"]
        rows = rows_of_plan(piped(*arguments))
    purged = [f"{each['namespace']}/{each['id']}" for each in jobs if each.get("definition") == "goes away"]
    assert sorted(row["JOB"] for row in rows if row["AFTER"] == "PURGED") == sorted(purged)
    assert len(purged) > 25


def test_the_outcome_of_a_restore_has_each_finding_and_each_step(monkeypatch):
    backup, now = write_state("old.snap", NAMES, 0), write_state("new.snap", NAMES, 1)
    outputs = []
    for read in (as_json, piped):
        with live(now, monkeypatch):
            findings = as_json("restore", backup, "--plan")["report"]["findings"]
            errors = {each["check"] for each in findings if each["severity"] == "error"}
            options = [
                "--confirm",
                "c" * 8,
                "--timeout=0",
                "--skip-safety-save",
                *(f"--accept={check}" for check in errors),
            ]
            outputs.append(read("restore", backup, *options, "--journal", f"{read.__name__}.jsonl"))
    outcome, lines = outputs
    assert len([line for line in lines if re.match(r"\d+\. ", line)]) == len(outcome["NextSteps"]) > 0
    findings = [each for each in outcome["Check"]["findings"] if each["severity"] == "error"]
    assert len(findings) >= len(NAMES)
    errors = [line for line in lines if line.startswith("error: ")]
    for line, finding in zip(errors, findings, strict=True):
        assert line.startswith(f"error: {finding['check']}: {finding['place']}: {finding['message']}")


@pytest.mark.parametrize(("backup", "now"), [("larger/larger", "larger/larger"), ("larger/larger", "v2.0.5/friday")])
def test_a_dry_run_has_each_object(backup, now, monkeypatch):
    arguments = ("recover", DATA / f"{backup}.snap", "jobs/*", "namespaces/*", "acl_policies/*", "--dry-run")
    with live(DATA / f"{now}.snap", monkeypatch):
        steps = as_json(*arguments)["Steps"]
        lines = [line for line in piped(*arguments) if re.match("[-+~=!] ", line)]
    assert len(steps) > 40
    assert any(step["Action"] == "omit" for step in steps)
    for line, step in zip(lines, steps, strict=True):
        name = "/".join(step["Target"])
        if step["Action"] == "omit":
            assert line == f"- Skipped job {name}, because {step['Note']}."
        else:
            assert line[2:].startswith(f"{step['Table']} {name}: ")


def test_a_screen_counts_unchanged_objects_unless_they_were_named(monkeypatch):
    larger = DATA / "larger/larger.snap"
    with live(larger, monkeypatch):
        lines = run(
            "recover", larger, "jobs/shop/cart", "jobs/platform/*", "namespaces/*", "--dry-run"
        ).out.splitlines()
    assert [line for line in lines if line.startswith("=")] == ["= jobs shop/cart: unchanged"]
    assert any(line.endswith("more objects unchanged") for line in lines)


def test_recovered_files_have_a_command_each():
    arguments = ("recover", DATA / "larger/larger.snap", "jobs/*", "--overwrite", "--to", "a long name " * 15)
    files = as_json(*arguments)
    lines = piped(*arguments)
    commands = [file["Command"] for file in files]
    assert [line for line in lines if line in commands or not line.startswith("#")] == commands
    assert len(commands) > 40


def test_a_case_has_each_entry_with_its_whole_note():
    Path("backups").mkdir()
    backup = write_state("backups/old.snap", NAMES, 0)
    for name in NAMES:
        piped("case", "case.jsonl", backup, "jobs", f"default/{name}", "--note", f"{name} is odd. " * 30)
    entries = snapkit.Case("case.jsonl").entries
    lines = piped("case", "case.jsonl")
    for name, entry, title, note in zip(NAMES, entries, lines[::3], lines[1::3], strict=True):
        assert title == f"{entry['number']}. {entry['time']} {entry['title']}"
        assert title.endswith(name)
        assert note.strip() == entry["note"]
