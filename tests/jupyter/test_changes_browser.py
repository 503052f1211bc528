"""The browser of changes: its filters, and the details of an object."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.schema.types import BY_TABLE
from snapkit.diff.result import Changes
from snapkit.jupyter import change_rows
from snapkit.jupyter.base_browser import is_recoverable
from snapkit.jupyter.change_rows import object_html
from snapkit.jupyter.changes_browser import ChangesBrowser, Comparison
from snapkit.restore.objects.object_files import write_files
from snapkit.restore.objects.selection import TABLES
from tests._internal.raftlog.servers import data_directory, snapshot_path
from tests.conftest import ORACLES, path_of
from tests.jupyter.widget_texts import texts
from tests.support import forge

pytest.importorskip("ipywidgets")


@pytest.fixture(scope="module")
def changes() -> Iterator[Changes]:
    with (
        snapkit.open(path_of("v2.0.5/monday"), key="k") as monday,
        snapkit.open(path_of("v2.0.5/tuesday"), key="k") as tuesday,
    ):
        yield snapkit.compare(monday, tuesday)


def words(text: str) -> str:
    return html.unescape(re.sub(r"<[^>]*>", " ", text))


def test_each_change_has_a_sign_and_a_word(changes: Changes) -> None:
    browser = ChangesBrowser(Comparison(changes))
    shown = browser.grid.frame
    assert set(shown["Change"]) == {"+ added", "\N{MINUS SIGN} removed", "~ changed"}
    assert len(shown) == len(changes)
    assert shown["Fields"][shown["Change"] != "~ changed"].isna().all()
    assert [option for option, _ in browser.change.options] == [
        "all (48)",
        "~ changed (15)",
        "\N{MINUS SIGN} removed (2)",
        "+ added (31)",
    ]


def test_the_web_ui_switches_between_the_snapshots(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "index.html").write_text('<head><meta name="nomad-ui/config/environment"></head>')
    monkeypatch.setenv("SNAPKIT_WEB_UI", str(tmp_path))
    browser = snapkit.browse(path_of("v2.0.5/tuesday"), path_of("v2.0.5/monday"))
    assert isinstance(browser, ChangesBrowser)
    browser.answer(browser._web_ui)
    assert browser._served is not None
    with browser._served as served:
        assert served.days is not None
        assert [day.name for day in served.days.all] == ["monday", "tuesday"]
        assert served.address in browser.object.children[0].value


def test_people_s_actions_come_first_and_rights_on_top() -> None:
    days = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday")]
    browser = snapkit.browse(*days)
    assert isinstance(browser, ChangesBrowser)
    shown = browser.grid.frame
    assert shown["About"].tolist()[:5] == ["permissions"] * 5
    assert "permissions" not in shown["About"].tolist()[5:]
    place = shown["What"].tolist().index("Job default/metrics-agent was registered.")
    assert shown["Token"][place] == "svc-backup"
    browser.grid.select(place)
    browser._open(place)
    told = " ".join(words(browser.detail.value).split())
    assert "6 objects changed as a result" in told
    assert "ID metrics-agent" in told
    assert "KillTimeout 5s" in told, "times are for people"
    mark = browser.mark()
    assert mark is not None
    assert mark.title == shown["What"][place]
    assert "svc-backup" in browser.to_html()
    browser.object_buttons[0].click()
    assert browser.object.children, "the job opens in the snapshot of Wednesday"
    snapshot, at = browser.location()
    assert isinstance(snapshot, snapkit.Snapshot)
    assert (snapshot.meta.source, at) == (str(days[2]), "jobs/default/metrics-agent")
    browser.view.value = "objects"
    assert browser.object_buttons[0].disabled
    assert len(browser.grid.frame) == len(browser.changes)


def test_a_list_of_results_says_how_many_are_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_rows, "MAX_ROWS", 2)
    browser = snapkit.browse(*(path_of(f"v2.0.5/{day}") for day in ("monday", "wednesday")))
    place = browser.grid.frame["What"].tolist().index("Job default/metrics-agent was registered.")
    browser._open(place)
    results = browser.detail.value.partition("6 objects changed as a result")[2]
    assert "and 4 more" in results.partition("</details>")[0]


def test_a_raft_log_names_the_author_of_each_action() -> None:
    days = [snapshot_path("v2.0.5", day) for day in ("monday", "friday")]
    with snapkit.open_log(data_directory("v2.0.5"), *days) as log:
        browser = snapkit.browse(*days, log=log)
    assert "unknown" not in set(browser.grid.frame["Token"])  # type: ignore[attr-defined]


def test_changes_can_be_filtered_by_table_and_kind(changes: Changes) -> None:
    browser = ChangesBrowser(Comparison(changes))
    browser.table.value = "acl_tokens"
    assert browser.grid.frame["Change"].tolist() == ["\N{MINUS SIGN} removed", "+ added"]
    browser.change.value = "added"
    assert len(browser.grid.frame) == 1
    browser.grid.filter = "no such thing"
    browser.table.value = ""
    assert browser.grid.filter == "no such thing", "what was typed stays"
    assert len(browser.grid.frame) == 31


def test_routine_updates_are_shown_on_request(changes: Changes) -> None:
    browser = ChangesBrowser(Comparison(changes))
    assert "indexes" not in dict(browser.table.options).values()
    browser.table.value = "nodes"
    assert len(browser.grid.frame) == 1
    browser.noise.value = True
    assert browser.table.value == "nodes", "what was chosen stays"
    assert browser.grid.frame["Change"].tolist() == ["~ changed", "~ changed, routine", "~ changed, routine"]
    browser.table.value = "indexes"
    browser.noise.value = False
    assert browser.table.value == "", "There are none now"
    with_noise = snapkit.compare(path_of("v2.0.5/monday"), path_of("v2.0.5/tuesday"), noise=True)
    browser = ChangesBrowser(Comparison(with_noise))
    assert len(browser.grid.frame) == 63
    assert browser.noise.disabled


def test_selecting_an_object_shows_its_fields(changes: Changes) -> None:
    browser = ChangesBrowser(Comparison(changes))
    browser.table.value = "jobs"
    place = list(browser.grid.frame["Key"]).index(("shop", "web"))
    assert browser.grid.on_select is not None
    browser.grid.on_select(place)
    told = words(browser.detail.value)
    assert "jobs shop/web : 7 fields changed" in " ".join(told.split())
    assert 'TaskGroups["front"].Count' in told
    assert "Env.IMAGE: changed (masked)" in " ".join(told.split())
    assert "2026-11-23T22:08:" in told, "times are for people"
    assert "Stable: true → false" in " ".join(told.split())
    assert "2 lines added, 1 removed" in told
    assert "3 more routine updates" in told


def test_an_added_record_is_shown_completely_with_masked_secrets(changes: Changes) -> None:
    added = changes.objects[(changes.objects["Table"] == "acl_tokens") & (changes.objects["Change"] == "added")]
    told = words(object_html(changes, "acl_tokens", added["Key"].iloc[0]))
    assert "+ added , the whole object" in told
    assert "SecretID masked:" in told
    secrets = [token["SecretID"] for token in json.loads((ORACLES / "v2.0.5" / "tokens.json").read_text()).values()]
    browser = ChangesBrowser(Comparison(changes))
    for place in range(len(browser.grid.frame)):
        browser._open(place)
        assert not [secret for secret in secrets if secret in browser.detail.value]


def test_changed_text_is_shown_as_a_diff(changes: Changes) -> None:
    with snapkit.open(path_of("v2.0.5/tuesday")) as tuesday, snapkit.open(path_of("v2.0.5/wednesday")) as wednesday:
        told = object_html(snapkit.compare(tuesday, wednesday), "acl_policies", ("anonymous",))
    assert ">+namespace &quot;*&quot; { policy = &quot;write&quot; }</span>" in told
    assert ">-namespace &quot;default&quot; { policy = &quot;read&quot; }</span>" in told


EVIL = "<script>alert('x')</script>\u202e"


def test_html_in_an_archive_is_escaped() -> None:
    def state(description: str) -> bytes:
        policy = {"Name": EVIL, "Description": description, "Rules": f"{EVIL}\n{description}\n"}
        return forge.archive(forge.state(forge.record(11, policy)))

    changes = snapkit.compare(state("a"), state(EVIL))
    browser = ChangesBrowser(Comparison(changes))
    browser._open(0)
    for shown in (browser.to_html(), browser.detail.value):
        assert "<script" not in shown
        assert "\u202e" not in shown
        assert "&lt;script&gt;" in shown


def test_an_exported_page_has_all_changed_rights_and_50_other_changes() -> None:
    with snapkit.open(path_of("v2.0.5/tuesday")) as tuesday, snapkit.open(path_of("v2.0.5/wednesday")) as wednesday:
        exported = words(ChangesBrowser(Comparison(snapkit.compare(tuesday, wednesday))).to_html())
    assert "svc-backup" in exported, "the token of the attack"
    assert "anonymous" in exported, "the policy that let everybody in"

    jobs = [forge.record(1, {"Namespace": "default", "ID": f"job-{i}"}) for i in range(70)]
    policies = [forge.record(11, {"Name": f"policy-{i}"}) for i in range(70)]
    changes = snapkit.compare(forge.archive(forge.state()), forge.archive(forge.state(*jobs, *policies)))
    exported = words(ChangesBrowser(Comparison(changes)).to_html())
    assert len(re.findall(r"policy-\d+", exported)) == 70
    assert len(re.findall(r"job-\d+", exported)) == 50
    assert exported.index("policy-69") < exported.index("job-")
    assert "and 20 more" in exported


def test_equal_snapshots_show_no_differences() -> None:
    browser = ChangesBrowser(Comparison(snapkit.compare(path_of("v2.0.5/monday"), path_of("v2.0.5/monday"))))
    assert "no differences" in browser.to_html()
    assert len(browser.grid.frame) == 0


def test_the_details_of_a_huge_object_are_shortened() -> None:
    def job(value: str) -> bytes:
        meta = {f"k{i}{'x' * 1000}": value for i in range(1000)}
        record = forge.record(1, {"Namespace": "default", "ID": "n" * 100_000, "ModifyIndex": 5, "Meta": meta})
        return forge.archive(forge.state(record))

    limits = snapkit.Limits(ratio=1e6)
    with snapkit.open(job("a"), limits=limits) as one, snapkit.open(job("b"), limits=limits) as other:
        browser = ChangesBrowser(Comparison(snapkit.compare(one, other)))
        browser._open(0)
        assert "and 500 more. changes.readable() returns all of them." in browser.detail.value
        assert len(browser.detail.value) < 1_000_000
        assert len(browser.to_html()) < 5_000


def choose(browser: ChangesBrowser, **cells: str) -> None:
    """Choose the row of the table that has these cells."""
    frame = browser.grid.frame
    matches = [all(str(row[name]) == text for name, text in cells.items()) for row in frame.to_dict("records")]
    message = {"ask": "choose", "version": browser.grid._version, "place": matches.index(True)}
    browser.grid._receive(None, message, None)


def click(browser: ChangesBrowser, name: str) -> str:
    """Click a button about the chosen object, and return the text of what it opened."""
    next(button for button in browser.object_buttons if button.description == name).click()
    return words(" ".join(texts(browser.object)))


def test_a_change_leads_to_its_time_and_to_everybody_who_could_have_made_it() -> None:
    browser = snapkit.browse(path_of("v2.0.5/tuesday"), path_of("v2.0.5/wednesday"))
    assert isinstance(browser, ChangesBrowser)
    choose(browser, What="Job default/metrics-agent was registered.")
    assert "somebody could have changed  jobs/default/metrics-agent" in click(browser, "Who could have changed it")
    click(browser, "Show in the timeline")
    assert "alert" not in "".join(texts(browser.object))
    browser.view.value = "objects"
    choose(browser, Table="job_summaries", Change="+ added")
    assert "Only servers and clients write job_summaries." in click(browser, "Who could have changed it")


def copied(folder: Path, *days: str) -> list[Path]:
    """Copy snapshots to a folder, and return the copies."""
    copies = [folder / f"{day}.snap" for day in days]
    for copy in copies:
        copy.write_bytes(path_of(f"v2.0.5/{copy.stem}").read_bytes())
    return copies


def test_the_files_of_a_deleted_job_come_from_the_compared_snapshot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    monday, _, friday = copied(tmp_path, "monday", "thursday", "friday")
    browser = snapkit.browse(monday, friday)
    assert isinstance(browser, ChangesBrowser)
    choose(browser, What="Job payments/payments was purged.")
    told = click(browser, "Recover")
    folder = tmp_path / "work" / "recovered"
    assert f"from  {monday}  (taken  2026-11-23 22:08:36 UTC ) to the directory" in told
    assert f"nomad job run -json {folder}/payments_payments.job.json " in told
    assert "may contain secrets" in told
    expected = write_files(monday, [("jobs", "payments", "payments")], tmp_path / "expected")
    for file in expected:
        assert (folder / file.path.name).read_bytes() == file.path.read_bytes()
    (folder / expected[0].path.name).write_text("somebody's")
    browser.widget.children[1].click()  # Back
    assert f"{folder}-2/payments_payments.job.json" in click(browser, "Recover")
    assert (folder / expected[0].path.name).read_text() == "somebody's"
    click(browser, "Show the object")
    assert "monday.snap" in browser.object.children[0].children[0].value


def test_a_finding_leads_to_the_days_of_its_own_action(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    browser = snapkit.browse(*copied(tmp_path, "monday", "tuesday", "wednesday", "thursday", "friday"))
    assert isinstance(browser, ChangesBrowser)
    choose(browser, What="Job payments/payments was purged.")
    who = click(browser, "Who could have changed it")
    assert "jobs/payments/payments  between  2026-11-23 22:09:10 UTC  and  2026-11-23 22:09:20 UTC" in who
    browser.view.value = "first"
    [finding] = [how for how in browser.grid.frame["How"] if "Job payments/payments was purged" in how]
    choose(browser, How=finding)
    assert click(browser, "Who could have changed it") == who
    assert "thursday.snap" in click(browser, "Recover")
    [file] = (tmp_path / "work" / "recovered").glob("*.job.json")
    assert json.loads(file.read_text())["Job"]["TaskGroups"][0]["Count"] == 3


@pytest.mark.parametrize(
    ("days", "has_more"),
    [(("tuesday", "wednesday"), False), (("tuesday", "wednesday", "thursday"), True)],
    ids=["opened", "opened and closed"],
)
def test_the_row_of_a_finding_says_that_it_has_more_changes(days: tuple[str, ...], has_more: bool) -> None:
    found = snapkit.triage(*(path_of(f"v2.0.5/{day}") for day in days))
    rows = change_rows.LeadRows(found)
    position = rows.objects.index(("acl_policies", ("anonymous",)))
    assert "\n" in found.finding_list[position].what  # The details of a single change are not more changes.
    assert ("more changes" in rows.frame["How"].iloc[position]) == has_more


def test_a_changed_object_comes_back_as_it_was_before(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    browser = snapkit.browse(*copied(tmp_path, "tuesday", "wednesday"))
    assert isinstance(browser, ChangesBrowser)
    browser.view.value = "objects"
    choose(browser, Table="acl_policies", Key="('anonymous',)")
    told = click(browser, "Recover")
    assert "tuesday.snap" in told
    assert 'namespace "*"' not in (tmp_path / "recovered" / "anonymous.policy.hcl").read_text()
    choose(browser, Table="job_summaries", Change="+ added")
    assert {button.description for button in browser.object_buttons if button.disabled} == {"Recover"}


def test_only_objects_that_can_come_back_have_the_button(changes: Changes) -> None:
    browser = snapkit.browse(changes)
    assert isinstance(browser, ChangesBrowser)
    choose(browser, Table="allocs", Change="+ added")
    assert {button.description for button in browser.object_buttons if button.disabled} == {"Recover"}
    choose(browser, Table="jobs", Change="~ changed")
    assert not any(button.disabled for button in browser.object_buttons)
    assert {table for table in BY_TABLE if is_recoverable(table, ("web",))} == {*TABLES, "scaling_policies"}


def test_no_button_leads_to_an_object_that_no_snapshot_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    files = copied(tmp_path, "monday", "friday")
    what = "Job default/metrics-agent was purged. | The job is in neither of the two snapshots around the purge."
    browser = snapkit.browse(*files)
    assert isinstance(browser, ChangesBrowser)
    choose(browser, What=what)
    disabled = {button.description for button in browser.object_buttons if button.disabled}
    assert disabled == {"Show the object", "Recover"}
    assert browser.location() == ("", "")
    assert "Recover is not available" in browser.detail.value


def test_another_snapshot_of_the_folder_names_what_was_deleted(tmp_path: Path) -> None:
    files = copied(tmp_path, "tuesday", "thursday")
    unnamed = (
        "An unknown token was deleted. | No snapshot contains the token. Only its deletion has left a trace. | "
        "Perhaps the token had expired, and Nomad itself deleted it."
    )
    assert unnamed in snapkit.browse(*files).grid.frame["What"].tolist()
    copied(tmp_path, "wednesday")
    told = snapkit.browse(*files).grid.frame["What"].tolist()
    assert unnamed not in told
    assert 'Token "svc-backup" was deleted.' in told


def test_a_deleted_job_can_be_brought_back_into_the_live_cluster() -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        browser = snapkit.browse(path_of("v2.0.5/thursday"), client)
        assert isinstance(browser, ChangesBrowser)
        browser.view.value = "objects"
        choose(browser, Table="jobs", Key="('payments', 'payments')")
        assert "Would create 1 job. Nothing was written." in click(browser, "Recover…")
        _, form = browser.object.children[0].children
        typed, button = form.children
        assert button.disabled
        typed.value = "f806eeae"
        button.click()
        assert "1 written" in words(browser.object.children[0].children[0].value)
        assert client.get("/v1/job/payments", namespace="payments").value["Stop"] is False


def test_an_object_that_changes_before_the_click_is_not_overwritten() -> None:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        browser = snapkit.browse(path_of("v2.0.5/thursday"), client)
        browser.view.value = "objects"
        choose(browser, Table="variables", Key="('payments', 'psp/credentials')")
        click(browser, "Recover…")
        page = browser.object.children[0]
        typed, button = page.children[1].children
        client.put("/v1/var/psp/credentials", {"Items": {"key": "theirs"}}, namespace="payments")
        typed.value = "f806eeae"
        button.click()
        assert "has changed since the preview" in words(page.children[1].value)
        assert client.get("/v1/var/psp/credentials", namespace="payments").value["Items"] == {"key": "theirs"}
