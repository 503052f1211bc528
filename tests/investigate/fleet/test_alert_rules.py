"""Prometheus evaluates the manual's alert rules on the metrics that the manual's check writes."""

import json
import re
import shlex
import shutil
import subprocess
from datetime import UTC, datetime, timedelta

import pytest

from tests.cli import run
from tests.investigate.fleet.series import made, written
from tests.support.backup_keys import write_backup_keys
from tests.support.recipes import below, crontab, read_page, recipe

FIRST_DAY = datetime(2026, 11, 2, tzinfo=UTC)
DAY = 24 * 60  # minutes
STEP = 5  # minutes between two scrapes. Prometheus forgets an older sample
#: What runs in each night, and the alerts that fire at any time between its check and the next.
NIGHTS = [
    ("fetch check", []),
    ("fetch check", []),
    ("fetch check", []),
    ("fetch check", []),
    ("check", ["NomadBackupTooOld", "NomadBackupProblem"]),
    ("fetch check", ["NomadBackupProblem"]),
    ("", ["NomadBackupNotChecked", "NomadBackupProblem"]),
    ("fetch check", ["NomadBackupProblem"]),
]
#: The labels that Prometheus adds. If a target has its own `cluster`, it renames that of the metrics.
TARGETS = [
    ('job="node",instance="backup:9100"', "cluster"),
    ('job="node",instance="other:9100",cluster="eu"', "exported_cluster"),
]


def first_run(command):
    """Return the time at which the crontab first runs a command."""
    minute, hour = re.search(rf"(?m)^(\d+) (\d+) .*{re.escape(command)}", read_page("nightly-backups")).groups()
    return FIRST_DAY + timedelta(hours=int(hour), minutes=int(minute))


def metrics_of_each_night(root):
    """Play the nights, and yield the file that node_exporter serves after each."""
    write_backup_keys(root / "etc/snapkit")
    check = f"{crontab('nightly-backups').variables['CHECK']} {recipe('backup-scheduling', '--metrics')}"
    _, *arguments = shlex.split(below(root, check))
    metrics = root / arguments[arguments.index("--metrics") + 1]
    metrics.parent.mkdir(parents=True)
    for night, (runs, _) in enumerate(NIGHTS):
        if "fetch" in runs:
            taken = first_run("snapkit fetch") + timedelta(days=night)
            written(root / "srv/backups/prod", f"{taken:%F}.snap", made(created=taken, index=100 + night))
        if "check" in runs:
            run(*arguments, "--now", (first_run("$CHECK") + timedelta(days=night)).isoformat())
        yield metrics.read_text(encoding="utf-8")


def scraped(files):
    """Return the input series of promtool, whose clock is 0 at the first check."""
    series = {}
    for text in files:
        for name, labels, number in re.findall(r"(?m)^(\w+)(?:\{(.*)\})? (\S+)$", text):
            value = float(number) - (first_run("$CHECK").timestamp() if "timestamp" in name else 0)
            for target, cluster_label in TARGETS:
                key = f"{name}{{{target},{labels.replace('cluster=', f'{cluster_label}=')}}}"
                series.setdefault(key, []).extend([str(round(value))] * (DAY // STEP))
    return [{"series": key, "values": " ".join(values)} for key, values in series.items()]


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed: Debian has it in prometheus")
def test_the_rules_are_silent_on_healthy_nights_and_fire_after_a_missed_one(tmp_path):
    rule_files = [tmp_path / f"{page}.yml" for page in ("backup-scheduling", "fleet")]
    for path in rule_files:
        path.write_text(recipe(path.stem, "alert:"), encoding="utf-8")
    fired = f'count_over_time(ALERTS{{alertstate="firing"}}[{DAY - STEP}m])'
    days = [
        {
            "expr": f"count by (alertname) ({fired})",
            "eval_time": f"{(night + 1) * DAY - STEP}m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": len(TARGETS)} for name in alerts],
        }
        for night, (_, alerts) in enumerate(NIGHTS)
    ]
    test = {"interval": f"{STEP}m", "input_series": scraped(metrics_of_each_night(tmp_path)), "promql_expr_test": days}
    document = {"rule_files": [path.name for path in rule_files], "evaluation_interval": f"{STEP}m", "tests": [test]}
    (tmp_path / "test.yml").write_text(json.dumps(document), encoding="utf-8")

    done = subprocess.run(["promtool", "test", "rules", "test.yml"], cwd=tmp_path, capture_output=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()
