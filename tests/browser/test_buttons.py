"""Each button that writes does what its row shows, and does it once after a double click."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

import snapkit
from snapkit import Client
from snapkit.restore.journal import read
from tests.browser.driving import PANEL, Lab, picture, run_all
from tests.support.agents import RealServer, bootstrap, real_client, servers, until, wait_for_key
from tests.support.machines import needs_root, processes_of
from tests.support.proxy import Proxy, proxy_to
from tests.support.reports import wait_for_last_reports

WEEK = "data/nightly/intrusion"
#: Holds back all messages to the kernel. `release()` sends them, and resolves when the kernel has handled each.
HOLD = """() => {
    const shown = window.jupyterapp.shell.currentWidget;
    const kernel = (shown.sessionContext ?? shown.content._session).session.kernel;
    const [held, unanswered, send] = [[], new Set(), WebSocket.prototype.send];
    const note = (_, { direction, msg }) => direction === "send" && unanswered.add(msg.header.msg_id);
    kernel.anyMessage.connect(note);
    WebSocket.prototype.send = function (data) { held.push(() => send.call(this, data)); };
    window.release = () => new Promise(resolve => {
        kernel.anyMessage.disconnect(note);
        kernel.iopubMessage.connect((_, { content, parent_header }) => {
            if (content.execution_state === "idle") unanswered.delete(parent_header.msg_id);
            if (unanswered.size === 0) resolve();
        });
        WebSocket.prototype.send = send;
        held.forEach(sendLate => sendLate());
    });
}"""


def button(view: Locator, name: str) -> Locator:
    return view.get_by_role("button", name=re.compile(rf"^\W*{name}$"))  # An icon precedes some names.


def double_click(view: Locator, name: str) -> None:
    """Click twice before the kernel can respond, as on a slow connection. Then wait for the end of both clicks."""
    expect(button(view, name)).to_be_enabled()
    view.page.evaluate(HOLD)
    button(view, name).dblclick()
    view.page.evaluate("release()")


def select_row(view: Locator, text: str) -> None:
    view.get_by_role("grid").get_by_role("row").filter(has_text=text).click()
    expect(view.locator(".snapkit-detail")).to_contain_text(text)


def run_cells(page: Page) -> list[Locator]:
    run_all(page)
    return page.locator(f"{PANEL} .jp-CodeCell").all()


def test_a_double_click_writes_each_file_once(lab: Lab, browser, tmp_path: Path) -> None:
    (tmp_path / "half.snap").write_bytes((lab.folder / WEEK / "friday.snap").read_bytes()[:20_000])
    cells = [
        f"import snapkit\nsnapkit.browse('{WEEK}/thursday.snap', '{WEEK}/friday.snap', case='twice.jsonl')",
        f"snapkit.browse('{WEEK}/thursday.snap', at='jobs/payments/payments', case='twice.jsonl')",
        f"snapkit.browse('{WEEK}/t*.snap', case='twice.jsonl')",
        f"snapkit.browse(snapkit.verify({str(tmp_path / 'half.snap')!r}))",
    ]
    with lab.page(browser, lab.write("buttons", *cells)) as page:
        changes, explorer, calendar, report = run_cells(page)
        select_row(changes, "Job payments/payments was purged.")
        calendar.get_by_role("gridcell", name="ok").first.click()
        changes.get_by_label("Case", exact=True).fill("Who did this?")
        for number, view in enumerate((changes, explorer, calendar), 1):
            double_click(view, "Add to case")
            expect(view.get_by_text(f"Entry {number} of twice.jsonl")).to_be_visible()
        double_click(changes, "Export case")
        expect(changes.get_by_role("link", name="Open twice.html")).to_be_visible()
        assert {path.name for path in lab.folder.glob("twice*.html")} == {"twice.html"}

        for view in (changes, explorer):
            earlier = set(lab.folder.glob("recovered*"))
            double_click(view, "Recover")
            (written,) = set(lab.folder.glob("recovered*")) - earlier
            expect(view.get_by_text(str(written), exact=True)).to_be_visible()

        double_click(report, "Salvage intact records")
        expect(report.locator(".snapkit-explorer")).to_contain_text("half-salvaged.snap")
        assert len(list(lab.folder.glob("half-salvaged*"))) == 1


def test_a_double_click_in_the_viewer_writes_one_notebook(lab: Lab, browser) -> None:
    (lab.folder / "clicked").mkdir()
    shutil.copyfile(lab.folder / WEEK / "monday.snap", lab.folder / "clicked/once.snap")
    with lab.page(browser, "clicked") as page:
        page.locator(".jp-DirListing-item").filter(has_text="once.snap").dblclick()
        expect(page.locator(".snapkit-Viewer .snapkit-explorer")).to_be_visible()
        double_click(page.locator("body"), "Open in a notebook")
        expect(page.locator(PANEL)).to_be_visible()
        assert [path.name for path in lab.folder.glob("once*.ipynb")] == ["once.ipynb"]


# -- real Nomad


@pytest.fixture
def server(tmp_path: Path) -> Iterator[RealServer]:
    with servers(tmp_path, 1) as (server,):
        yield server


@pytest.fixture
def token(server: RealServer) -> str:
    token = bootstrap(server.address)
    wait_for_key(server.address, token)
    return token


@pytest.fixture
def client(server: RealServer, token: str, tmp_path: Path) -> Iterator[Client]:
    client = Client(server.address, token=token)
    with real_client(tmp_path, client.leader()):
        until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
        yield client


@pytest.fixture
def connect(client: Client, token: str) -> str:
    """Return a cell that defines `client`."""
    return f"import snapkit\nclient = snapkit.Client({client.address!r}, token={token!r})"


def sleeps(client: Client, job: str) -> list[int]:
    """Return the argument of each real process of a job."""
    try:
        commands = [Path(f"/proc/{pid}/cmdline").read_text() for pid in processes_of(client, job)]
        return [int(command.split("\0")[1]) for command in commands]
    except (OSError, IndexError):  # it has just ended
        return []


def run_job(client: Client, name: str, seconds: int) -> None:
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": [str(seconds)]}}
    group = {"Name": "g", "Tasks": [task | {"Resources": {"CPU": 20, "MemoryMB": 20}}], "Update": {"MaxParallel": 0}}
    client.put("/v1/jobs", {"Job": {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [group]}})
    until(lambda: sleeps(client, name) == [seconds])


def purge_job(client: Client, name: str) -> None:
    client.delete(f"/v1/job/{name}")
    until(lambda: {each["ClientStatus"] for each in client.get(f"/v1/job/{name}/allocations").value} == {"complete"})
    client.delete(f"/v1/job/{name}", purge="true")


def write_policy(client: Client, access: str) -> str:
    rules = f'namespace "default" {{ policy = "{access}" }}'
    client.put("/v1/acl/policy/ops", {"Name": "ops", "Rules": rules})
    return rules


def confirm(view: Locator, label: str) -> None:
    """Type what the label of a field asks for."""
    (prefix,) = re.findall(r"type (\w{8})", view.locator("label").filter(has_text=label).inner_text())
    view.get_by_label(label).fill(prefix)


@pytest.mark.usefixtures("nomad_bin")
@needs_root
def test_recover_writes_the_version_of_its_row_into_the_cluster(
    lab: Lab, browser, client: Client, connect: str, tmp_path: Path
) -> None:
    backups = tmp_path / "backups"
    backups.mkdir()
    write_policy(client, "deny")
    run_job(client, "web", 1000)
    run_job(client, "api", 2000)
    client.save(backups / "1.snap")
    good_rules = write_policy(client, "read")
    run_job(client, "web", 1001)
    run_job(client, "api", 2001)  # This version is the current one in no backup.
    run_job(client, "api", 2002)
    client.save(backups / "2.snap")
    purge_job(client, "web")
    client.save(backups / "3.snap")
    write_policy(client, "write")
    run_job(client, "web", 1666)
    client.save(backups / "4.snap")

    with lab.page(browser, lab.write("recover", connect, f"snapkit.browse({str(backups)!r}, client)")) as page:
        _, changes = run_cells(page)
        rows = {"purged": "default/web was purged", "policy": "Now allowed in namespace default: write"}
        rows["version"] = "Version 2 of job default/api"
        for name, text in rows.items():
            select_row(changes, text)
            double_click(changes, "Recover…")
            confirm(changes, "To write this")
            double_click(changes, "Recover")
            expect(changes.get_by_text("1 written")).to_be_visible()
            picture(page, f"recovered-{name}")
            button(changes, "Back to the list").click()

    assert client.get("/v1/acl/policy/ops").value["Rules"] == good_rules
    assert [client.get(f"/v1/job/{job}").value["Version"] for job in ("web", "api")] == [1, 3]
    until(lambda: (sleeps(client, "web"), sleeps(client, "api")) == ([1001], [2001]))


#: The wizard's limit is a time, which a busy machine could exceed between the two clicks.
PATIENT = "import snapkit.jupyter.wizard\nsnapkit.jupyter.wizard.DOUBLE_CLICK = 3600"


def interrupt(*_: object) -> None:
    raise KeyboardInterrupt


@pytest.mark.usefixtures("nomad_bin")
@needs_root
def test_a_double_click_in_the_wizard_runs_each_step_once(
    lab: Lab, browser, server: RealServer, client: Client, connect: str, tmp_path: Path
) -> None:
    backup, interrupted, new = tmp_path / "backup.snap", tmp_path / "interrupted.jsonl", tmp_path / "new.jsonl"
    run_job(client, "web", 1000)
    client.save(backup)
    purge_job(client, "web")
    wait_for_last_reports(client, tmp_path)
    plan = snapkit.plan_restore(client, backup)
    with pytest.raises(KeyboardInterrupt):
        snapkit.apply_restore(client, plan, backup, journal=interrupted, confirm=plan.confirmation, progress=interrupt)

    def run_step(wizard: Locator, name: str, journal: Path, result: str, restores: int) -> None:
        earlier = len(read(journal)) if journal.exists() else 0
        double_click(wizard, name)
        assert [entry.step for entry in read(journal)[earlier:]].count("end") == 1
        assert server.log.count("restored user snapshot") == restores  # Raft logs this.
        expect(wizard.get_by_role("status")).to_contain_text(result)

    cells = [f"snapkit.RestoreWizard(client, {str(backup)!r}, {str(path)!r})" for path in (interrupted, new)]
    with lab.page(browser, lab.write("steps", f"{connect}\n{PATIENT}", *cells)) as page:
        _, first, second = run_cells(page)
        run_step(first, "Continue", interrupted, "1 not running", restores=1)
        run_step(first, "Restart jobs that are not running", interrupted, "1 running", restores=1)
        until(lambda: sleeps(client, "web") == [1000])
        confirm(first, "To roll back")
        run_step(first, "Roll back", interrupted, "Rolled back", restores=2)
        assert client.jobs() == []

        wait_for_last_reports(client, tmp_path)
        button(second, "Check").click()
        confirm(second, "To restore")
        run_step(second, "Restore", new, "Restored", restores=3)
        assert [job["ID"] for job in client.jobs()] == ["web"]


class WithoutClients(Proxy):
    def translate(self, path, status, content):
        return (500, b"rpc error") if path.startswith("/v1/client/") else (status, content)


def test_the_wizard_remembers_that_the_operator_has_seen_the_processes(lab: Lab, browser, tmp_path: Path) -> None:
    backup, journal = lab.folder / WEEK / "friday.snap", tmp_path / "restore.jsonl"
    with snapkit.serve(backup) as cluster, proxy_to(cluster.address, WithoutClients) as proxy:
        client = f"snapkit.Client({proxy.address!r}, token={cluster.token!r})"
        cell = f"import snapkit\nsnapkit.RestoreWizard({client}, {str(backup)!r}, {str(journal)!r}, timeout=0)"
        Client(cluster.address, token=cluster.token).put("/v1/namespace/newer", {"Name": "newer"})
        with lab.page(browser, lab.write("seen", PATIENT, cell)) as page:
            _, wizard = run_cells(page)
            button(wizard, "Check").click()
            confirm(wizard, "To restore")
            button(wizard, "Restore").click()
            expect(wizard.get_by_role("status")).to_contain_text("unknown whether")
            picture(page, "wizard-unknown")
            double_click(wizard, "I have seen the processes")
            double_click(wizard, "Check again")
            expect(wizard.get_by_role("status")).to_contain_text("The operator, not snapkit, has seen the processes")
            expect(button(wizard, "I have seen the processes")).to_be_hidden()
            picture(page, "wizard-seen")
    assert [entry.details["ok"] for entry in read(journal) if entry.step == "end"] == [False, True, True]
