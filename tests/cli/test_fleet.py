"""`snapkit fleet`: commands for many backups, also for cron and CI."""

from __future__ import annotations

import json
import os
import shutil
import signal
import stat
import subprocess
import sys
import time
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.investigate.fleet.series import START, damaged, hourly, made, written

from ..conftest import DATA
from . import command, environment, failed, output_of, run, spawn

NOW = f"{START + timedelta(hours=12):%Y-%m-%dT%H:%M:%SZ}"
PATTERN = str(DATA / "v2.0.5" / "*.snap")


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    store = tmp_path_factory.mktemp("store")
    output_of("fleet", "list", PATTERN, "--store", store)
    return store


def rows(*arguments: object) -> Any:
    return json.loads(output_of("fleet", *arguments, "--json"))


def test_list_shows_each_backup_and_its_cluster(tmp_path: Path) -> None:
    found = rows("list", str(DATA / "*" / "*.snap"))
    assert {row["File"] for row in found} == set(map(str, DATA.glob("*/*.snap")))
    assert {row["Cluster"] for row in found} == {path.parent.name for path in DATA.glob("*/*.snap")}
    hourly(tmp_path, 2)
    written(tmp_path, "bad.snap", damaged(made()))
    assert sorted(row["Verdict"] for row in rows("list", tmp_path)) == ["damaged", "ok", "ok"]
    assert f"\n{tmp_path / 'bad.snap'}: " in output_of("fleet", "list", tmp_path, columns=100)
    (tmp_path / "dangling.snap").symlink_to(tmp_path / "elsewhere")
    done = run("fleet", "list", tmp_path)
    assert done.status == 2
    assert "1 file could not be read. First error: " in done.err


def test_check_writes_metrics_junit_and_json(tmp_path: Path) -> None:
    parser = pytest.importorskip("prometheus_client.parser")
    folder, out = tmp_path / "snaps", tmp_path / "out"
    hourly(folder, 3)
    out.mkdir()
    line = (
        "fleet",
        "check",
        folder,
        "--metrics",
        out / "m.prom",
        "--junit",
        out / "j.xml",
        "--now",
        NOW,
        "--max-age",
        "1d",
    )
    assert output_of(*line).splitlines()[-1] == "3 backups, 3 read in this run."
    assert {s.value for f in parser.text_string_to_metric_families((out / "m.prom").read_text()) for s in f.samples}
    assert (out / "j.xml").read_text().count("<testcase ") == 4  # one for each backup, and one for the cluster
    assert [stat.S_IMODE((out / name).stat().st_mode) for name in ("m.prom", "j.xml")] == [0o644, 0o600]
    assert "already exists" in failed(run(*line))
    output_of(*line, "--overwrite")
    assert sorted(path.name for path in out.iterdir()) == ["j.xml", "m.prom"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["check", "{}", "--prune"], "--prune requires a retention policy. Example: --keep"),
        (["check", "{}", "--keep", "dayly=1"], "The retention policy is invalid at 'dayly=1'. Example:"),
        (["check", "{}", "--max-age", "26"], "--max-age '26' is not a valid duration. Example: --max-age 26h"),
        (["check", "{}", "--now", "soon"], "soon"),
        (["check", "{}", "--target", "x"], "x"),
        (["check", "{}", "--forget", "x"], "'x' is not a cluster whose backups were all deleted"),
        (["list", "{}/none*"], "There are no backups. Check the pattern."),
        (["list", "{}/none.snap"], "can't be read (No such file or directory)"),
        (["list", "{}", "--workers", "nonsense://x"], "The Dask cluster does not respond"),
        (["list", "{}", "--workers", "0"], "The number of workers is 0. Use 1 or more."),
        (["list", "nonsense://bucket/*.snap"], "nonsense://bucket/*.snap: The file can't be listed"),
        (["history", PATTERN, "jobs", "shop", "wob"], "Did you mean shop/web"),
        (["history", DATA / "v2.0.5/monday.snap", DATA / "v2.0.5/friday.snap", "web"], "Quote the pattern"),
        (["when", PATTERN, "acl_policies", "anonymous", "Ruls ~ 'write'"], "Did you mean Rules"),
        (["sql", PATTERN, "SELECT * FROM read_text('/etc/hostname')"], "DuckDB can't run the query"),
        (["sql", PATTERN, "DROP VIEW jobs"], "The query must be a single SELECT statement"),
        (["growth", PATTERN, "--cluster", "x"], "There is no cluster 'x'. Choose one of: v2.0.5"),
    ],
)
def test_errors_are_explained_in_one_line(tmp_path: Path, arguments: list[object], message: str, store: Path) -> None:
    hourly(tmp_path, 1)
    mine = ["--store", store] if PATTERN in arguments else []
    assert message in failed(run("fleet", *(str(a).replace("{}", str(tmp_path)) for a in arguments), *mine))


def test_a_failed_check_still_writes_its_mail_and_metrics(tmp_path: Path) -> None:
    """Otherwise an alert on snapkit_fleet_check_status would never fire."""
    for source in (tmp_path / "none" / "*.snap", "nonsense://bucket/*.snap"):
        metrics = tmp_path / "m.prom"
        done = run("fleet", "check", source, "--metrics", metrics, "--overwrite")
        assert done.status == 2
        assert done.out.startswith("No backup could be checked.")
        assert len(done.err.splitlines()) == 1
        assert "snapkit_fleet_check_status 2.0" in metrics.read_text()


def test_history_when_and_sql_answer_questions(store: Path, tmp_path: Path) -> None:
    history = output_of("fleet", "history", PATTERN, "acl_policies", "anonymous", "--store", store)
    assert history.startswith("acl_policies anonymous in v2.0.5\nexisted  before 2026-11-23 22:08:36")
    assert f"restore it from {DATA}/v2.0.5/tuesday.snap" in history
    when = ("fleet", "when", PATTERN, "acl_policies", "anonymous")
    assert output_of(*when, "Rules ~ 'write'", "--store", store).splitlines() == [
        "v2.0.5: began between 2026-11-23 22:08:54 and 2026-11-23 22:09:03, "
        "ended between 2026-11-23 22:09:03 and 2026-11-23 22:09:10 (UTC)",
        f"    first backup: {DATA}/v2.0.5/wednesday.snap",
        f"    last backup:  {DATA}/v2.0.5/wednesday.snap",
    ]
    never = output_of(*when, "Rules ~ 'nonsense'", "--store", store)
    assert never.startswith("No match in 5 backups, from 2026-11-23 22:08:36 to 2026-11-23 22:09:20 (UTC).\n")
    chart = tmp_path / "growth.svg"
    status, growth, note = run("fleet", "growth", PATTERN, "--by", "job", "-o", chart, "--store", store)
    assert (status, "--by run lists them separately" in note) == (0, True)
    assert "encode/dispatch-" in output_of("fleet", "growth", PATTERN, "--by", "run", "--store", store)
    assert next(line for line in growth.splitlines() if "v2.0.5" in line).split()[:2] == ["v2.0.5", "shop/web"]
    assert "batch/encode " in growth
    assert "/dispatch-" not in growth, "runs count for their job"
    assert chart.read_bytes().startswith(b"<?xml")
    query = "SELECT Name, count(File) AS n FROM acl_policies GROUP BY 1"
    assert {row["Name"]: row["n"] for row in rows("sql", PATTERN, query, "--store", store)}["anonymous"] == 5


@pytest.mark.parametrize(
    ("days", "answer"),
    [
        (
            ["monday", "tuesday", "wednesday"],
            "began between 2026-11-23 22:08:54 and 2026-11-23 22:09:03, "
            "and still true in the newest backup, 2026-11-23 22:09:03 (UTC)",
        ),
        (
            ["wednesday", "thursday"],
            "true at least since the first backup, 2026-11-23 22:09:03, "
            "ended between 2026-11-23 22:09:03 and 2026-11-23 22:09:10 (UTC)",
        ),
    ],
)
def test_when_tells_what_is_true_in_the_first_or_newest_backup(tmp_path: Path, days: list[str], answer: str) -> None:
    for day in days:
        shutil.copy(DATA / "v2.0.5" / f"{day}.snap", tmp_path)
    told = output_of("fleet", "when", tmp_path, "acl_policies", "anonymous", "Rules ~ 'write'")
    assert told.splitlines()[0] == f"{tmp_path.name}: {answer}"


def test_several_damaged_backups_are_one_note(tmp_path: Path) -> None:
    hourly(tmp_path, 1)
    for number in range(3):
        written(tmp_path, f"bad{number}.snap", damaged(made()))
    done = run("fleet", "sql", tmp_path, "FROM snapshots")
    assert (done.status, len(done.err.splitlines())) == (0, 1)
    assert "note: 3 backups are left out. First reason: " in done.err


def test_without_duckdb_the_error_says_how_to_install_it(
    store: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "duckdb", None)
    for arguments in (("check", PATTERN, "--store", tmp_path), ("list", PATTERN, "--store", store)):
        ran = run("fleet", *arguments)
        assert (ran.status, "`pip install duckdb`" in ran.err) == (2, True)


def test_help_does_not_import_pandas() -> None:
    code = "import sys, snapkit.cli.commands.fleet; print('pandas' in sys.modules, 'distributed' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], env=environment(), capture_output=True, text=True, check=True)
    assert done.stdout == "False False\n"


def test_ctrl_c_ends_all_worker_processes_and_leaves_no_file(tmp_path: Path) -> None:
    """A terminal sends the signal to all processes."""
    psutil = pytest.importorskip("psutil")
    hourly(tmp_path / "snaps", 30)
    (tmp_path / "tmp").mkdir()
    process = subprocess.Popen(
        command("fleet", "list", tmp_path / "snaps", "--workers", 2),
        env=environment(TMPDIR=tmp_path / "tmp"),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    ends = time.monotonic() + 60
    # the two workers and the resource tracker
    while len(children := psutil.Process(process.pid).children(recursive=True)) < 3:
        assert process.poll() is None
        assert time.monotonic() < ends
        time.sleep(0.01)
    os.killpg(process.pid, signal.SIGINT)
    out, err = process.communicate(timeout=60)
    assert (process.returncode, out) == (130, "")
    assert "snapkit: interrupted" in err.splitlines(), "a worker that has just started may still say something"
    assert not psutil.wait_procs(children, timeout=30)[1]


def test_several_workers_give_the_same_result_as_one(tmp_path: Path) -> None:
    hourly(tmp_path, 5)
    ran = spawn("fleet", "check", tmp_path, "--workers", 2, "--now", NOW)
    assert ran.err == ""
    assert ran.out == run("fleet", "check", tmp_path, "--now", NOW).out
