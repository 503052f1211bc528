"""The commands that a report and triage print are run, and show their findings."""

from __future__ import annotations

import html
import re
import shlex
import shutil
from glob import glob

import pytest

import snapkit
from snapkit.investigate.triage import load_rules
from snapkit.training import write_month
from tests.cli import run
from tests.conftest import path_of
from tests.investigate.triage.builders import policy, snapshots
from tests.investigate.triage.examples import EXAMPLES

#: An object of the sample month with a finding -> what its command must print.
SHOWN = {
    "metrics-agent": '"POOL": "stratum',
    "anonymous": "Now allowed in all namespaces: write access",
    "shop-deploy": "run commands in allocations",
    "b11d19dc": '"management"',
    "nodes/": "Node gpu-1 was made ineligible",
    "nomad/jobs/web": "Variable shop/nomad/jobs/web was changed",
    "motd": "Variable default/motd was deleted",
    "payments/payments": "Job payments/payments was purged",
    "psp/credentials": "Variable payments/psp/credentials was deleted",
    "verify": "truncated|checksum",
}
#: The rules whose command lists permissions or readers -> what it must print in place of the object's name.
PERMISSIONS = {
    "holds-management-secret": "a management token",
    "holds-secret": "a management token",
    "role-changed": "submit jobs",
    "role-sees-more": "view-shop",
    "token-changed": "edit",
    "token-unlike-its-namesakes": "edit",
}


@pytest.fixture(scope="module")
def month(tmp_path_factory):
    """The sample month, whose last two files are damaged."""
    return write_month(tmp_path_factory.mktemp("month") / "sample-month")


def output_of(command):
    """Run a printed command, which must not fail."""
    program, *words = shlex.split(command)
    assert program == "snapkit"
    ran = run(*(each for word in words for each in (sorted(glob(word)) if "*" in word else [word])))  # noqa: PTH207
    assert ran.status in (0, 1), (command, ran.err)
    return ran.out


def commands_in(page):
    return {html.unescape(each) for each in re.findall(r'(?:<pre class="sk-command">|<code>)(snapkit [^<]+)<', page)}


def test_each_command_in_the_report_on_a_damaged_month_shows_its_finding(month):
    unseen = set(SHOWN)
    for command in commands_in(snapkit.handout(month).to_html()):
        output = output_of(command)
        [subject] = [each for each in SHOWN if each in command]
        assert re.search(SHOWN[subject], output), command
        unseen.discard(subject)
    assert not unseen


def test_each_command_for_the_rest_of_a_table_runs():
    files = [path_of(f"v2.0.5/{day}") for day in ("monday", "friday")]
    page = snapkit.handout(*files, rows=1).to_html()
    commands = commands_in(page)
    assert all(output_of(command) for command in commands)
    [command] = [each for each in commands if each.endswith("--all")]
    [count] = re.findall(rf"of ([\d,]+)\. To see all: <code>{re.escape(command)}<", html.unescape(page))
    assert output_of(command).count("\n") > int(count.replace(",", ""))


def test_a_command_names_the_files_around_a_change_and_its_revert(tmp_path):
    steps = [policy("read", name="anonymous"), *[[]] * 4, policy("write", name="anonymous"), *[[]] * 3]
    files = saved(snapshots(*steps, policy("read", name="anonymous"), [], []), tmp_path)
    shutil.copy(files[0], tmp_path / "other.snap")  # so that no pattern fits
    [finding] = snapkit.triage(files).finding_list
    assert shlex.split(finding.advice)[3:] == [str(files[position]) for position in (4, 5, 8, 9)]
    assert re.findall(r"(Now|No longer) allowed.*write access", output_of(finding.advice)) == ["Now", "No longer"]


def saved(archives, folder):
    files = [folder / f"{position:02}.snap" for position in range(len(archives))]
    for file, archive in zip(files, archives, strict=True):
        file.write_bytes(archive)
    return files


@pytest.mark.parametrize("rule", [rule for rule in EXAMPLES if rule != "garbage-collected"])  # That one needs a log.
def test_the_command_of_each_rule_shows_the_object_of_its_example(rule, tmp_path):
    (_, *steps), _ = EXAMPLES[rule]
    rules = [each for each in load_rules() if each.id == rule]
    finding, *_ = snapkit.triage(saved(snapshots(*steps), tmp_path), rules=rules).finding_list
    output = output_of(finding.advice)
    names = [finding.place.rpartition("/")[2], finding.subject.split()[-1]]
    if rule in PERMISSIONS:
        names = [PERMISSIONS[rule]]
    assert any(name in output for name in names), (finding.advice, output)


def test_a_restore_of_the_whole_cluster_is_on_the_first_screen(month):
    def header(first, last):
        files = [month / f"2026-11-{day}.snap" for day in range(first, last + 1)]
        return snapkit.handout(files).to_html().partition("</header>")[0]

    assert re.search(r"Restore:.*restored from a snapshot between 2026-11-21 .* and 2026-11-22 ", header(20, 22))
    assert "Restore:" not in header(20, 21)
