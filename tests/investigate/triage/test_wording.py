"""What triage says is true, names its objects, and is said once."""

import pytest

import snapkit
from snapkit.analysis.indicators.definitions import INDICATORS, Indicator, public
from snapkit.investigate.triage.terminal_output import _example_lines
from tests.conftest import DATA
from tests.investigate.triage.builders import MINER, env, gone, job, node, put, snapshots, template, token, variable


def wildcard_policy(payments=""):
    exception = f'namespace "payments" {{ policy = "{payments}" }}' if payments else ""
    return put("acl_policies", Name="team", Rules=f'namespace "*" {{ policy = "write" }}\n{exception}')


@pytest.mark.parametrize("exception", ["read", "deny"])
def test_a_removed_exception_is_a_gain(exception):
    files = snapshots(wildcard_policy(exception), wildcard_policy())
    [finding] = snapkit.triage(*files).finding_list
    assert "Now allowed in namespace payments: write access" in finding.what
    [reason] = snapkit.baseline_differences(*files)["Reason"]
    assert "may now" in reason
    assert "submit jobs" in reason
    assert "no longer" not in (finding.what + reason).lower()


@pytest.mark.parametrize("exception", ["read", "deny"])
def test_an_added_exception_is_a_loss(exception):
    files = snapshots(wildcard_policy(), wildcard_policy(exception))
    [finding] = snapkit.triage(*files).finding_list
    assert finding.check == "triage.policy-narrower"
    assert "No longer allowed in namespace payments: write access" in finding.what
    assert "Now allowed" not in finding.what
    assert snapkit.baseline_differences(*files).empty


@pytest.mark.parametrize("details", [False, True])
def test_each_action_is_printed_once(details):
    added = [token("new"), job("miner", by="new", sh=MINER), node()]
    steps = job(), [*added, job("plain", by="new"), job(Stop=True)], list(map(gone, added))
    found = snapkit.triage(*snapshots(*steps))
    text = found.to_text(details=details)
    sentences = [entry.sentence for line in found.lines for entry in line.entries]
    assert len(sentences) == 8
    assert [sentence for sentence in sentences if text.count(sentence) != 1] == []


def test_other_actions_are_in_time_order_after_those_on_permissions():
    steps = [job("a"), job("b"), token("late", "deploy"), job("a", Priority=40)]
    text = snapkit.triage(*snapshots([], steps), rules=[]).to_text(details=False)
    expected = ['Token "late"', "Job default/a", "Job default/b", "Version 1 of job default/a"]
    assert sorted(expected, key=text.index) == expected


@pytest.mark.parametrize(("was", "now", "direction"), [("30", "3", "fell"), ("30", "0", "fell"), ("3", "30", "rose")])
def test_a_tenfold_change_has_its_direction(was, now, direction):
    [finding] = snapkit.triage(*snapshots(env(KEEP=was), env(KEEP=now))).finding_list
    assert f"Env.KEEP changed sharply: it {direction} " in finding.what


def test_each_deleted_variable_names_the_job_that_reads_it():
    reader = template('{{ with nomadVar "app/db" }}{{ end }}')
    variables = [variable(), variable("nomad/jobs/mailer")]
    [finding] = snapkit.triage(*snapshots([reader, job("mailer"), *variables], list(map(gone, variables)))).finding_list
    assert "Job default/web still exists" in finding.what
    assert "Job default/mailer still exists" in finding.what


def test_braces_in_a_field_or_a_value_stay_text():
    for id_, sentence in INDICATORS.items():
        described = Indicator(id_, "Env.{0}", public("{1}")).described("jobs", None)
        assert described == sentence.replace("{field}", "Env.{0}").replace("{value}", "{1}")


def test_a_finding_on_several_objects_says_of_each_that_it_was_undone():
    running = [job("a"), job("b")]
    stopped = [job("a", Stop=True), job("b", Stop=True)]
    found = snapkit.triage(*snapshots(running, stopped, running))
    [finding] = [each for each in found.finding_list if each.check == "triage.job-stopped"]
    assert "This undid the flagged change." in finding.what
    assert "This change was undone " in finding.what
    assert "WARNING: A job was stopped. This finding covers 2 jobs:\n" in found.to_text()


def test_a_token_that_only_the_log_has_is_called_a_management_token():
    with snapkit.open_log(DATA / "who-did-it/server") as log:
        miner = snapkit.triage(log.snapshots, log=log).finding_list[0]
    assert '"svc-metrics" is a new management token.' in miner.what


def test_actions_on_unknown_objects_are_counted_without_their_objects():
    days = [snapkit.open(DATA / f"v2.0.5/{day}.snap") for day in ("tuesday", "thursday")]
    [line] = [line for line in snapkit.triage(*days, rules=[]).lines if not line.actions[0].key]
    assert list(_example_lines([line, line])) == ["2 similar actions. One example: An unknown token was deleted."]
