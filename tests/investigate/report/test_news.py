"""Triage and the report lead with what is new, and follow a flagged job through its later releases."""

from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog.entries import NOOP, Entries, Entry
from snapkit.analysis.actions import Series
from snapkit.analysis.log import Log
from snapkit.investigate.report import facts
from snapkit.investigate.report.advice_line import what_to_do
from snapkit.investigate.report.headline import headline
from snapkit.investigate.triage.html_output import finding_rows
from tests.conftest import path_of
from tests.investigate.triage.builders import gone, job, secret_of, snapshots, token, variable

OLD_ERROR = variable("nomad/jobs/saver", token=secret_of("root"))
HOLDS_TOKEN = {"Env": {"NOMAD_TOKEN": secret_of("root")}}


def incident_of(*steps):
    return facts.gather_facts(Series(map(snapkit.open, snapshots(*steps))), None)


def focus_of(found):
    """The default focus depends only on the findings, so any backups will do."""
    with snapkit.Backups(path_of("v2.0.5/friday")) as backups:
        return backups.focus(found)


def release(tag, name="web", image="nginx", task=None, **config):
    return job(name, config={"image": f"{image}:{tag}", **config}, task=task)


def remedies(incident):
    return " ".join(step for step in what_to_do(incident, []) if step.startswith("If nobody"))


def logs(files):
    return {"LogConfig": {"MaxFiles": files}}


@pytest.mark.parametrize(
    ("flagged", "later", "remains"),
    [
        (release(2, privileged=True), release(3, privileged=True), True),
        (release(2, image="cr.stranger.test/nginx"), release(3, image="cr.stranger.test/nginx"), True),
        (release(2, task=logs(1)), release(3, task=logs(1)), True),
        (release(2, privileged=True), release(3), False),
        (release(2, image="cr.stranger.test/nginx"), release(3), False),
        (release(2, task=logs(1)), release(3), False),
        (release(2, privileged=True), [release(3, privileged=True), gone(job())], False),
    ],
    ids=range(7),
)
def test_a_flagged_change_is_followed_while_it_remains(flagged, later, remains):
    incident = incident_of(release(1), flagged, later, [])
    [row] = finding_rows(incident.findings, incident.axis)
    assert (row.lane[-1].line == "arrow") == remains
    assert remedies(incident) == ("If nobody can account for these changes, correct job web." if remains else "")


@pytest.mark.parametrize("ending", [release(4), job(config={"image": "nginx:3", "privileged": True}, Stop=True)])
def test_the_line_of_a_change_passes_a_release_and_ends_with_the_change(ending):
    incident = incident_of(release(1), release(2, privileged=True), release(3, privileged=True), ending, [])
    [row] = finding_rows(incident.findings, incident.axis)
    assert [cell.line for cell in row.lane] == ["", "through", "through", "", ""]


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_change_is_not_known_to_remain_after_a_restore_that_only_the_log_shows(is_restored):
    states = list(map(snapkit.open, snapshots(release(1), release(2, privileged=True), release(3, privileged=True))))
    last = states[-1].meta.index
    indexes = last, last + (2 if is_restored else 1)  # A restore leaves a gap.
    log = Log(Entries(Path("raft.db"), tuple(Entry(index, 2, NOOP, b"", None) for index in indexes)), states)
    assert ("(not undone)" in snapkit.triage(states, log=log)._repr_html_()) != is_restored


def test_each_job_of_one_finding_gets_its_own_remedy():
    names = "blog", "mail"
    flagged = [release(1, name, privileged=True) for name in names]
    incident = incident_of([release(1, name) for name in names], flagged, release(2, "mail", privileged=True))
    assert len(incident.findings) == 1
    assert remedies(incident).endswith("revert job blog and correct job mail.")


@pytest.mark.parametrize(
    ("first", "later"),
    [
        ([OLD_ERROR, release(1)], release(2, privileged=True)),
        (release(1, task=HOLDS_TOKEN), release(2, task=HOLDS_TOKEN, privileged=True)),
    ],
    ids=["in another object", "in the same job"],
)
def test_an_old_error_does_not_hide_a_new_warning(first, later):
    incident = incident_of(first, later)
    found = incident.triage
    assert found.ok
    assert found.answer == (
        "Start with finding 2 (warning): Job web weakens a container's isolation from its host. "
        "The first snapshot already had 1 error."
    )
    assert found.to_text(details=False).count("Next step:") == 2
    assert "the change to job default/web (finding 2). To examine" in found._repr_html_()
    assert focus_of(found).action == found.finding_list[1].actions[0]
    assert "A change to job default/web needs review. Older error: " in headline(incident, [])
    assert "revert job web" in remedies(incident)


def test_a_new_error_comes_before_a_new_warning():
    incident = incident_of([OLD_ERROR, job()], [job(sh="xmrig --donate-level 1"), token("second")])
    found = incident.triage
    assert "(error): Job web looks like a cryptominer" in found.answer
    assert focus_of(found).places[0] == "jobs/default/web"
    assert "need" not in headline(incident, [])


def test_an_old_error_leads_if_nothing_is_new():
    incident = incident_of([OLD_ERROR, release(1)], release(2))
    assert incident.triage.answer.startswith("Start with finding 1 (error, from before the first snapshot)")
