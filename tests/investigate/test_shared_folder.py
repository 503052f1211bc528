"""A wrong guess about the live history in a folder hides nothing.

The backups are from real servers. Before most backups T, somebody registered the reverse shell shell-T, and created
the management token admin-T.

| files | history |
| --- | --- |
| `p*` | production, on Nomad 2.0.5. Before p15, peers.json was installed on a server that had missed p13 |
| `drill-next-night`, `drill-old` | clones from earlier backups, which saved after p4 and after p5 |
| `m*`, `old*-after` | production moved to new servers after p17, and the old server saved after them each night |
| `l*`, `n*` | l2 was restored onto new servers. n7-lag is a stale save. n8 lacks admin-n5, which a restore revived |
| `u*` | an upgrade to Nomad 1.9 on a new server |
"""

from __future__ import annotations

import json
import re
import shutil

import pytest

import snapkit
from snapkit.investigate.triage import ranking
from tests._internal.raftlog.disks import unpacked
from tests.cli import run
from tests.investigate.restored_series import discarded_names, first_screen

pytestmark = pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")
DRILL_LAST = "p3 p4 drill-next-night"


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    pool = unpacked("shared-folder", tmp_path_factory.mktemp("pool"))
    return lambda names: [pool / f"{name}.snap" for name in names.split()]


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ("p2 p3 p4 p5 drill-old p6", ["drill-old"]),
        ("p17 m18 old18-after m19", ["old18-after"]),
        ("l2 l3 n4 n5 n7 n7-lag", ["l3"]),
        ("l2 l3 n4 n5 n7 n8 n9", ["l3"]),
        ("u0a u0b u1a", []),
        ("p12 p13 p15", ["p13"]),
        ("p12 p15", []),
    ],
)
def test_the_live_backups_are_kept(files, names, expected):
    assert discarded_names(files(names)) == expected


@pytest.mark.parametrize(
    ("names", "shells"),
    [
        (DRILL_LAST, ["p4"]),
        ("p17 m18 old18-after m19 old19-after", ["m18", "m19"]),
        ("p4 p5 drill-old", ["p5"]),
    ],
)
def test_each_new_shell_in_a_left_out_backup_is_one_error(files, names, shells):
    ran = run("triage", *files(names), "--json")
    errors = [each for each in json.loads(ran.out) if each["Severity"] == "error" and "left-out" in each["What"]]
    assert sorted(each["Place"] for each in errors) == [f"jobs/default/shell-{name}" for name in shells]
    assert (ran.status, any(each["InBaseline"] for each in errors)) == (1, False)


def test_a_shell_at_an_index_that_a_lagging_survivor_has_reused_is_new(files):
    ran = run("triage", *files("p12 p13 p15"), "--json")
    errors = [each["Place"] for each in json.loads(ran.out) if each["Severity"] == "error" and not each["InBaseline"]]
    assert (ran.status, sorted(errors)) == (1, [f"jobs/default/shell-p{night}" for night in (13, 14, 15)])


def test_the_tokens_that_a_drill_lacks_are_not_revived(files):
    assert "valid again" not in snapkit.triage(files("p4 p5 drill-old p6")).to_text()


def test_each_way_to_call_triage_has_the_same_findings(files):
    with snapkit.Backups(files(DRILL_LAST)) as backups:
        results = [snapkit.triage(each) for each in (files(DRILL_LAST), backups, backups.snapshots)]
        for found in (*results, backups.triage()):
            subjects = [each.subject for each in found.finding_list if each.is_left_out]
            assert (found.ok, subjects) == (False, ["job default/shell-p4", "token admin-p4"])
        assert "p4.snap" in snapkit.why("web", backups).notes[0]
        assert snapkit.token_chart(backups).to_frame().equals(snapkit.token_chart(backups, found=found).to_frame())


def test_a_notebook_follows_no_object_that_its_backups_lack(files):
    with snapkit.Backups(files(DRILL_LAST)) as backups:
        found = backups.triage()
        assert "jobs/default/shell-p4" not in backups.focus(found).places
        number = [each.is_left_out for each in found.finding_list].index(True) + 1
        with pytest.raises(snapkit.SnapshotError, match="left out"):
            backups.focus(found, finding=number)


def test_the_report_has_the_finding_and_advises_no_stop(files):
    screen = first_screen(snapkit.handout(files(DRILL_LAST)).to_html())
    assert re.search("shell-p4[^<]*left-out", screen)
    assert "stop jobs shell-p1, shell-p2 and 1 more" in screen  # That is shell-p3.


def test_the_name_of_a_left_out_file_stays_text_and_its_secrets_masked(files, tmp_path):
    first, live, drill = files(DRILL_LAST)
    given = [first, shutil.copy(live, tmp_path / "<img src=x>\x1b.snap"), drill]
    found = snapkit.triage(given)
    for page in (found._repr_html_(), snapkit.why("web", given)._repr_html_(), snapkit.handout(given).to_html()):
        assert not re.search("<img src=x|\x1b|pw-p4", page)
    assert not re.search("\x1b|pw-p4", found.to_text())


def test_an_unreadable_left_out_backup_is_a_warning_and_no_refusal(files, monkeypatch):
    read = ranking.ClusterActions

    def fail_on_left_out(snapshots, *arguments):
        if snapshots[-1].meta.source.endswith("p4.snap"):
            raise snapkit.SnapshotError("A record is damaged.")
        return read(snapshots, *arguments)

    monkeypatch.setattr(ranking, "ClusterActions", fail_on_left_out)
    ran = run("triage", *files(DRILL_LAST), "--json")
    assert (ran.status, "p4.snap could not be examined" in ran.err) == (1, True)  # The older shells are still there.
    assert snapkit.triage(files(DRILL_LAST), rules=[]).exit_status == 2


@pytest.mark.parametrize("names", ["n8 n9", "n7 n8 n9"])
def test_a_revived_management_token_is_a_warning(files, names):
    found = snapkit.triage(files(names))
    (finding,) = [each for each in found.finding_list if each.subject == "token admin-n5"]
    assert (finding.check, finding.severity, finding.in_baseline) == ("triage.management-token", "warning", False)
    assert ("valid again" in finding.what, "was created" in finding.what) == (True, False)
    assert "valid again" in finding.difference
