"""A plan is one table with a row for each job, no warning gets lost, and what is to be pasted can be pasted."""

import json
import re
import shlex
from contextlib import chdir
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import msgspec
import pytest

import snapkit
from snapkit._internal.remedies import advice_for
from snapkit.checks.registry import CHECKS as FILE_CHECKS
from snapkit.cli.commands import restore_plan
from snapkit.cli.commands.restore_plan import Request
from snapkit.findings import Finding
from snapkit.restore import messages
from snapkit.restore.planning.job_effect_findings import JOB_CHECKS, node_findings
from snapkit.restore.planning.job_effect_prediction import DATA_LOST
from snapkit.restore.planning.object_effects import MANAGED, VOLUME_MESSAGES, Effect
from snapkit.restore.planning.plan import Plan
from snapkit.restore.screens.plan_screen import plan_screen, rollback_screen
from snapkit.restore.sticky_disks.disk_commands import HEADER, write_beside
from snapkit.restore.sticky_disks.script import StickyScript
from tests.conftest import path_of
from tests.containers import manual
from tests.restore.node_states import BACKUP, DB, WRITTEN, alloc, job, of_check, state
from tests.restore.plans import ARCHIVE, displays, plan_of, plan_with, rows
from tests.support import samples

NEW_VARIABLE = Effect("variables", ("default", "new"), "goes away", "", 2, "")
RECORDED = Path(__file__).parents[1] / "snapshots"


def recorded(name):
    return plan_of(RECORDED / name / "before.snap", RECORDED / name / "backup.snap")


def released(*jobs, more=()):
    """Return the plan that takes back a release of each job."""
    old = [alloc(f"old-{each['ID']}", each, PreviousAllocation="first") for each in jobs]
    ended = [alloc(f"old-{each['ID']}", each, runs=False) for each in jobs]
    new = [alloc(f"new-{each['ID']}", each | {"Version": 1, "Priority": 60}, node="two") for each in jobs]
    return plan_of(state([*ended, *new, *more]), state(old))


def with_saved_disks(plan):
    jobs = []
    for each in plan.jobs:
        disks = tuple(msgspec.structs.replace(disk, save="saved") for disk in each.disks)
        jobs.append(msgspec.structs.replace(each, disks=disks))
    return plan_with(jobs, plan.effects)


@pytest.fixture(scope="module")
def busy():
    ingress = job("ingress", port=80, kind="system")
    return released(job("api"), DB, job("search", migrate=True), ingress, more=[alloc("p", job("promo"))])


def test_each_job_has_one_row_and_lost_data_comes_first(busy):
    assert plan_screen(busy).table.rows == [
        ("!", "db", "1 x v1", "1 x v0", "down until its data is back", "DELETED: sticky disk on two"),
        ("!", "search", "1 x v1", "1 x v0", "down until its data is back", "DELETED: sticky disk on two"),
        ("!", "promo", "1 x v0", "PURGED", "stops for good", "logs; job definition"),
        ("!", "ingress", "1 x v1", "1 x v0", "down on ALL NODES until you restart the agent on one (a)", "logs"),
        ("", "api", "1 x v1", "1 x v0", "down until restarted (b)", "logs"),
    ]
    *_, undo, decision, _, disclaimer, confirmation = busy.to_text().splitlines()
    assert decision == "Plan: 4 running jobs are interrupted. 1 job is PURGED. 2 sticky disks are DELETED unless saved."
    assert undo == "You can undo the restore, but that brings back no unsaved disks."
    assert "changed nothing" in disclaimer
    assert confirmation.startswith("To confirm, type cccccccc")
    assert all("down on ALL NODES until you restart the agent on one (a)" in display for display in displays(busy))


def test_deleted_and_overwritten_objects_are_marked_and_stand_above_the_jobs(busy):
    changes = [
        Effect("namespaces", ("old",), "comes back", "", 1, ""),
        Effect("variables", ("shop", "stock"), "changes", "", 1, ""),
        Effect("variables", ("shop", "orders"), "goes away", "", 1, ""),
    ]
    plan = plan_with(busy.jobs, changes)
    loss = "variables: 1 DELETED (shop/orders), 1 OVERWRITTEN (shop/stock)."
    assert plan_screen(plan).losses == [(loss, "warning")]
    for display in displays(plan):
        assert display.index(loss) < display.index("ingress") < display.index("namespaces: 1 restored")
    assert plan_screen(plan_with(changes=changes[:2])).losses


def test_a_plan_states_the_limit_once_before_its_first_step_and_stops_no_job():
    for display in displays(released(job("api"), DB)):
        assert (display.count("best-effort"), "job stop" in display) == (1, False)
        assert display.index("best-effort") < display.index("1. Save")


def test_an_allocation_that_has_ended_in_the_restored_state_does_not_keep_running():
    old, new = job("web"), job("web", Version=1)
    plan = plan_of(state([alloc("old", old)]), state([alloc("old", old, runs=False), alloc("new", new)]))
    assert rows(plan)["web"][2:5] == ("1 x v0", "1 x v1", "down until restarted (a)")
    assert plan.jobs[0].kept == 0


def test_the_jobs_are_stored_outside_the_id_and_an_older_plan_shows_its_findings(busy):
    document = json.loads(json.dumps(busy.to_json()))
    assert Plan.from_json(document).jobs == busy.jobs
    del document["jobs"]
    older = Plan.from_json(document)
    assert older.id == busy.id
    text = older.to_text()
    assert all(finding.place in text for finding in node_findings(busy.jobs))
    assert "! jobs: 1 PURGED (default/promo)" in text
    assert "DELETES" in plan_screen(older).decision


def test_a_database_that_goes_down_has_a_row_although_its_job_is_unchanged():
    plan = recorded("csi")
    table = rows(plan)
    assert table["orders-db"][2:4] == ("1 on node-2", "1 on node-1")
    assert table["orders-db"][5] == "CSI volume orders: stale claim"
    assert table["uploads"][5] == "host volume uploads (a); job definition"
    assert {name for name, row in table.items() if "STARTS AGAIN" in row[4]} == {"legacy-db", "scratch", "mail"}
    assert all(messages.STAYS_DOWN in display for display in displays(plan))


def test_the_plan_and_the_overview_call_the_same_jobs_down():
    live = path_of("nightly/outage/friday")
    table = rows(plan_of(live, path_of("nightly/outage/monday")))
    down = {name for _, name in snapkit.health(live).query("Down").index}
    assert {name for name, row in table.items() if row[2] == "down"} == down
    assert "checkout" in down, "it has an allocation, whose task can't start"


def test_the_summary_counts_each_job_that_the_table_calls_partly_down():
    plan = plan_of(path_of("nightly/intrusion/friday"), path_of("nightly/intrusion/monday"))
    assert sum(" down until restarted" in row[4] for row in rows(plan).values()) == 2
    assert "Plan: 2 jobs are partly down until restarted." in plan.to_text()


def test_a_job_on_a_disconnected_client_may_run_twice():
    plan = recorded("disconnected")
    assert rows(plan)["single"][4] == "MAY RUN TWICE on node-3 (a)"
    assert not plan_screen(plan).alternative


def test_a_lost_node_and_a_failed_deployment_are_in_the_row():
    replaced = {"ID": "replaced", "Name": "replaced", "Status": "ready"} | WRITTEN
    failed = {
        "ID": "d",
        "Namespace": "default",
        "JobID": "web",
        "JobVersion": 0,
        "JobCreateIndex": 1,
        "Status": "failed",
    }
    tables = {"nodes": [replaced], "deployments": [failed | WRITTEN], "job_versions": [job("web")]}
    plan = plan_of(state([alloc("new", job("web"))]), state([alloc("old", job("web"), node="replaced")], **tables))
    assert rows(plan)["web"][4] == "down on missing node replaced (a); gets its failed deployment back"
    assert "    nomad job history -namespace=default -p web" in plan.to_text().splitlines()


def test_of_the_children_of_a_job_only_one_that_would_run_again_has_a_row():
    again, newer = (job(name, kind="batch", ParentID="cron", Status="dead") for name in ("cron/1", "cron/2"))
    live = state([alloc("a", again, runs=False), alloc("n", newer, runs=False)])
    plan = plan_of(live, state([], jobs=[again | {"Status": "pending"}]))
    assert {name: row[4] for name, row in rows(plan).items()} == {"cron/1": "MAY START AGAIN (a)"}


def test_jobs_with_the_same_consequences_share_a_row_and_no_kind_of_loss_is_folded_away(busy):
    many = []
    for number in range(40):
        many += [msgspec.structs.replace(each, id=f"{each.id}-{number:02}") for each in busy.jobs]
    assert len(rows(plan_with(many))) <= len(busy.jobs)
    plan = plan_with([*many, *recorded("csi").jobs, *recorded("disconnected").jobs])
    assert rows(plan)["db-00 and 79 more"][4] == "DELETED: 80 sticky disks"
    for loss in ("MAY RUN TWICE", "stale CSI claim", "host volume", VOLUME_MESSAGES["goes away"], "definition"):
        assert loss in plan.to_text()
    assert len(re.findall(r"^. \w+-\d\d ", plan.to_text(details=True), re.M)) == len(many)


#: These have their own words. The outcome reports `preflight.watchers`, as `check.index`.
REWORDED = {
    "archive.mode": "chmod 600 /b/night.snap",
    "preflight.new-servers": "DON'T RESTART ANY AGENT",
    "preflight.lock-out": "Found preflight.lock-out here. Close the API",
}


@pytest.mark.parametrize("severity", ["warning", "error"])
def test_every_warning_of_every_check_reaches_the_screen(busy, severity):
    checks = [*FILE_CHECKS, *messages.CHECKS, "preflight.of-a-later-version"]
    if severity == "warning":  # The table shows the values from which these derive.
        checks = [check for check in checks if check not in (*JOB_CHECKS, "preflight.jobs")]
    checks = [check for check in checks if check not in ("preflight.watchers", "preflight.data-lost")]
    findings = [Finding(check, severity, "a place", f"Found {check} here.", f"Fix {check} now.") for check in checks]
    for display in displays(plan_with(busy.jobs, busy.effects, findings)):
        for check in checks:
            for expected in f"Found {check} here.", f"Fix {check} now.":
                assert (REWORDED.get(check, expected) if severity == "warning" else expected) in display


@pytest.mark.parametrize("happens", ["comes back", "goes away", "changes"])
def test_every_object_with_a_finding_reaches_the_screen(happens):
    changes = [Effect(table, (f"one-of-{table}",), happens, "", 1, "") for table in MANAGED]
    plan = plan_with(changes=changes)
    assert len(plan.report.finding_list) >= len(MANAGED) - 2
    for display in displays(plan):
        assert all(finding.place.split()[-1] in display for finding in plan.report.finding_list)
    assert re.search(r"^! acl_tokens: .*\n  .* delete tokens that must not be used", plan.to_text(), re.M)


def test_no_job_is_told_to_restart_while_one_waits_for_its_data(busy):
    def told_to_restart(plan):
        findings = of_check(plan.report.finding_list, "preflight.allocs-ghost")
        return {name for name, finding in findings.items() if "restart_lost" in finding.advice}

    assert told_to_restart(busy) == set()
    assert told_to_restart(released(job("api"), DB, job("export", kind="batch"))) == {"api"}


def test_recover_is_printed_only_if_it_reverts_all_that_the_restore_would():
    def commands(plan):
        return [shlex.split(line.text) for line in plan_screen(plan).alternative if line.kind == "command"]

    plan = released(job("a; b"))
    assert commands(plan) == [["snapkit", "recover", "/b/night.snap", "jobs/default/a; b", "--overwrite"]]
    no_leader = messages.CHECKS["preflight.leader"].finding("", "No leader.")
    assert not commands(plan_with(plan.jobs, plan.effects, [no_leader]))
    assert not commands(plan_with(plan.jobs, plan.effects, are_new_servers=True))
    assert not commands(replace(plan, archive=ARCHIVE | {"source": "standard input"}))
    assert not commands(released(job("export", kind="batch")))
    assert not commands(plan_with(plan.jobs, [*plan.effects, NEW_VARIABLE]))


def test_a_plan_with_sticky_disks_does_not_name_recover():
    plan = released(DB, job("api"))
    for shown in plan, with_saved_disks(plan), replace(plan, jobs=()):
        assert not any("recover" in display for display in displays(shown))


def test_a_step_that_is_over_is_shown_as_done():
    steps = [line.text for line in plan_screen(with_saved_disks(released(DB))).steps if line.kind == "item"]
    assert [step.split()[:2] for step in steps] == [["1.", "Done:"], ["2.", "Restore."], ["3.", "Put"]]


@pytest.mark.parametrize("kind", ["restore", "new servers", "rollback"])
@pytest.mark.runs("always")
def test_the_screen_names_the_poststop_tasks_that_can_run_again_and_the_agents_to_restart(kind):
    replaced, collected, kept, added = (job(name, poststop=True) for name in ("replaced", "collected", "kept", "added"))
    plain = job("plain")
    backup = state([alloc("r", replaced), alloc("c", collected, node="two"), alloc("k", kept), alloc("p", plain)])
    ended = [alloc("r", replaced, runs=False), alloc("p", plain, runs=False)]
    live = state([*ended, alloc("k", kept), *(alloc(f"new-{each['ID']}", each) for each in (replaced, added, plain))])
    is_new = kind == "new servers"
    plan = plan_of(samples.archive({}) if is_new else live, backup, are_new_servers=is_new)
    screen = rollback_screen(plan, "here", None, (), plan.jobs) if kind == "rollback" else plan_screen(plan)
    (warning,) = (line for line in screen.lines() if "poststop" in line)
    assert re.findall(r"default/(\w+)", warning) == ["collected", *["kept"] * is_new, "replaced"]
    agents = "agents once more" if is_new else "the Nomad agent on one"
    assert f"restart {agents} if" in screen.steps[-1].text
    assert all("poststop" in display for display in displays(plan))


def test_a_prompt_has_no_footnote_about_the_restart():
    screen = Request(["n"]).screen(released(job("api")), is_prompt=True)
    assert (screen.table.footnotes, screen.table.rows[0][4]) == ([], "down until restarted")


def test_a_finished_job_that_is_purged_raises_no_alarm_and_comes_last():
    cleanup = job("cleanup", kind="batch", Status="dead")
    plan = released(job("web"), more=[alloc("c", cleanup, runs=False)])
    assert [row[:4] for row in rows(plan).values()] == [
        ("", "web", "1 x v1", "1 x v0"),
        ("", "cleanup", "finished", "PURGED"),
    ]


def test_the_title_has_the_age_of_the_backup():
    def title(age):
        created = datetime.now(UTC) - age
        return plan_screen(replace(plan_with(), archive=ARCHIVE | {"created": created.isoformat()})).title

    assert " UTC, 14 h ago) " in title(timedelta(hours=14, minutes=10))
    assert "ago" not in title(timedelta(hours=-1))


def test_an_undo_is_promised_only_where_there_is_one():
    plan = released(job("api"))
    for display in displays(plan):
        assert ("You can undo" in display, "Data on volumes is not touched" in display) == (True, True)
    assert "CAN'T be undone" in Request(["n"], skip_safety_save=True).screen(plan).undo
    on_new_servers = plan_of(samples.archive({}), BACKUP, are_new_servers=True)
    assert plan_screen(on_new_servers).undo == ""
    empty = replace(on_new_servers, live=on_new_servers.live | {"empty": True})
    assert "can't be undone" in plan_screen(empty).undo


@pytest.mark.parametrize("restart_lost", [False, True])
def test_the_command_announces_no_offer_if_it_restarts_the_jobs_unasked(restart_lost):
    with advice_for("command"):
        (footnote,) = Request(["n"], restart_lost=restart_lost).screen(released(job("api"))).table.footnotes
    assert ("prompt" in footnote, "--restart-lost" in footnote) == (not restart_lost, False)


def test_the_next_command_keeps_an_accepted_loss(capsys):
    restore_plan.print_plan(released(DB), Request(["night.snap"], [DATA_LOST]), Path("plan.json"), None, False)
    printed = capsys.readouterr().out
    assert ("first checks" in printed, printed.split()[-2:]) == (False, ["--accept", DATA_LOST])


def test_a_narrow_terminal_wraps_cells_and_sentences_but_no_command(busy):
    screen = plan_screen(busy)
    assert not any("tar " in line for line in screen.lines(width=72)), "they would push the table off the screen"
    narrow = screen.lines(width=72, all_commands=True)
    assert sorted(" ".join(narrow).split()) == sorted(" ".join(screen.lines(all_commands=True)).split())
    assert set(screen.commands) <= set(narrow)
    assert max(len(line) for line in narrow if line not in screen.commands) <= 72


def test_a_rollback_names_the_jobs_that_were_stopped_for_the_restore():
    plan = released(job("db", sticky=True))
    for after, count in ("stopped", 1), ("running", 0):
        jobs = [msgspec.structs.replace(each, after=after) for each in plan.jobs]
        assert sum("STOPPED" in line.text for line in rollback_screen(plan, "", None, (), jobs).warnings) == count


@pytest.mark.runs("always")
def test_names_stay_text():
    plan = released(job("<script>\nPlan: fine"))
    assert "<script>" not in plan.to_html()
    assert sum(line.startswith("Plan: ") for line in plan.to_text().splitlines()) == 1


@pytest.mark.runs("always")
def test_the_next_command_accepts_no_loss_and_its_restore_keeps_the_script_of_the_plan(tmp_path, capsys):
    plan, file = restore_plan.with_script(released(DB), tmp_path / "plan.json")
    restore_plan.print_plan(plan, Request(["night.snap"]), tmp_path / "plan.json", file, False)
    assert capsys.readouterr().out.endswith(" --confirm cccccccc\n")
    edited = file.read_text().replace("ssh ", "my-ssh ")
    file.write_text(edited)
    script = StickyScript.of_restore(Plan.from_json(plan.to_json()), tmp_path / "journals" / "restore.jsonl")
    assert (shlex.split(script.command("put-back"))[1], file.read_text()) == (str(file), edited)


def test_at_a_terminal_the_next_command_stands_alone_and_leads_to_the_prompt(busy, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    with chdir(tmp_path):
        restore_plan.print_plan(busy, Request(["night.snap"]), Path("plan.json"), None, False)
    assert capsys.readouterr().out.splitlines()[-1].strip() == "snapkit restore night.snap --apply plan.json"


@pytest.mark.parametrize("is_saved", [True, False])
def test_a_prompt_names_the_disks_at_risk(is_saved, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(restore_plan, "ask_for_id", lambda question, **_: question.split()[1])
    monkeypatch.setattr(restore_plan, "with_saves", lambda _, jobs: jobs)
    client = snapkit.Client("http://127.0.0.1:1")
    for plan, has_disks in (released(DB), True), (released(job("api")), False):
        answer = restore_plan.prompt_for_restore(client, plan, Request(["n"]), tmp_path / "j", is_saved=is_saved)
        assert (answer, "DELETE" in capsys.readouterr().err) == (plan.confirmation, has_disks)


@pytest.mark.parametrize("are_new_servers", [False, True])
@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_plan_promises_only_a_check_that_happens(are_new_servers, is_accepted):
    plan = plan_of(samples.archive({}), BACKUP, are_new_servers=True) if are_new_servers else released(DB)
    text = " ".join(plan_screen(plan, accept=[DATA_LOST] if is_accepted else []).lines())
    assert ("first checks that the data is saved" in text) == (not is_accepted and not are_new_servers)
    assert ("first checks that `save` has finished" in text) == (not is_accepted and are_new_servers)
    assert ("Unsaved disks are DELETED" in text) == is_accepted


@pytest.mark.parametrize("are_new_servers", [False, True])
def test_only_the_old_servers_announce_an_offer_to_restart(are_new_servers):
    web = job("web")
    on_new_servers = plan_of(samples.archive({}), state([alloc("a", web)]), are_new_servers=True)
    plan = on_new_servers if are_new_servers else released(web)
    with advice_for("command"):
        (footnote,) = plan_screen(plan).table.footnotes
    assert ("prompt" in footnote) == (not are_new_servers)


@pytest.mark.runs("always")
def test_new_servers_get_the_recipe_filled_in():
    screen = plan_screen(plan_of(samples.archive({}), BACKUP, are_new_servers=True))
    assert screen.table.rows == [("!", "db", "?", "1 x v0", "down until its data is back", "sticky disk")]
    assert any(line.startswith("backup=/b/night.snap nodes=(one two) ") for line in screen.commands)
    assert "    bash 'my plan.disks.txt' save" in screen.lines(file=Path("my plan.disks.txt"))


def test_the_losses_of_another_cluster_are_not_called_conditional():
    assert "only IF" in plan_of(samples.archive({}), BACKUP, are_new_servers=True).to_text()
    plan = plan_of(state([alloc("other", job("other", sticky=True))]), BACKUP, are_new_servers=True)
    assert "only IF" not in plan.to_text()
    assert "1 sticky disk is DELETED" in plan_screen(plan).decision


@pytest.mark.runs("always")
def test_a_file_of_commands_replaces_only_its_own_kind(tmp_path):
    (tmp_path / "plan.disks.txt").write_text("my notes")
    for command in ("first", "second"):
        assert write_beside(tmp_path / "plan.json", [command]) == tmp_path / "plan-2.disks.txt"
    assert (tmp_path / "plan-2.disks.txt").read_text() == f"{HEADER}\nsecond\n"
    assert (tmp_path / "plan.disks.txt").read_text() == "my notes"
    assert write_beside(tmp_path / "missing" / "plan.json", ["third"]) is None


def test_references_to_the_manual_resolve_from_any_directory(tmp_path):
    advice = " ".join(check.finding("", "").advice for check in messages.CHECKS.values())
    references = [messages.SAVE_THE_DATA, messages.PUT_THE_DATA_BACK, messages.CLIENT_DOES_NOT_CONNECT]
    references += [messages.RUNS_WITHOUT_DATA, messages.DELETE_THE_COPIES]
    assert " docs/" not in advice
    assert messages.CLIENT_DOES_NOT_CONNECT in advice
    for reference in references:
        page, _, anchor = reference.rpartition("#")
        assert manual.section(anchor)[:40] in (tmp_path / page).read_text(encoding="utf-8")


@pytest.mark.runs("always")
def test_the_script_does_not_replace_the_commands_that_an_earlier_version_wrote_for_a_journal(tmp_path):
    journal = tmp_path / "restore.jsonl"
    earlier = write_beside(journal, ["unpack"])
    assert StickyScript.of_restore(released(DB), journal).write() != earlier
    assert earlier.read_text() == f"{HEADER}\nunpack\n"


@pytest.mark.runs("always")
def test_a_plan_is_shown_without_the_login_and_the_query_of_its_url(busy):
    url = "https://ops:Zq8@backups.example/night.snap?signature=Zq8"
    plan = replace(busy, archive={**busy.archive, "source": url}, jobs=())
    for shown in (repr(plan), plan.to_text(details=True), plan.to_html(), plan_screen(plan, backup=[url]).title):
        assert "night.snap" in shown
        assert "Zq8" not in shown
