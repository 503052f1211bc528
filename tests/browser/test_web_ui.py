"""Nomad's web UI shows the same pages for a served snapshot as for the live cluster.

The tests need SNAPKIT_WEB_UI: a `nomad` binary that has the UI, or the folder of a built UI.
"""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Any

import pytest

import snapkit
from snapkit.emulator.server import ServedCluster
from tests.browser.driving import Lab, picture, run_all, wait_until_idle
from tests.conftest import DATA
from tests.emulator.ui_recording import RECORDED, TOKEN

PAGES = json.loads((RECORDED / "pages.json").read_text())
TIMEOUT = 40.0  # until a page must show its text
LAUNCHED = "the periodic job was launched once more between the recording and the snapshot"
ADDRESS = "no real node may be asked: all have the served cluster's address"
#: Lines that may differ on a page, with the reason.
EXCEPTIONS: dict[str, tuple[str, str]] = {
    "jobs": (r"(View )?[13] (completed|child) jobs?", LAUNCHED),
    "job-periodic": (r"Children Status \d|\d Dead|.*1797490560.*|Complete|1/1|1 . \d of \d", LAUNCHED),
    "evaluations": (r"5d7c5356.*|abcc6997.*", LAUNCHED),
    "clients": (r"127\.0\.0\.1:\d+\t.*", ADDRESS),
    "alloc": (r"\d\d:\d\d:00", "the chart has the time of the browser"),
    "servers": (r"\w+\.global|127\.0\.0\.1\t.*", "about the server, which is another one"),
    "admin-tokens": (r"shop deployer\t.*", "in how many hours a token expires"),
    "job-versions": (r"\[object Promise\]", "an error of the UI of Nomad 2.0"),
    "topology": (r"client\d.*|\d Allocs|default|gpu|[\d,]+ M\w+|ready|2\.0\.5", "Nomad 1.11 has fewer line breaks"),
    "search-web": (r"Jump to|/", "Nomad 1.11 keeps the label of the field"),
    "admin-policies": (r"shop-deploy\twidened\t1( \(1 expired\))?", "a token has expired since the recording"),
}
EXCEPTIONS |= {"job-evaluations": EXCEPTIONS["evaluations"], "job-clients": EXCEPTIONS["clients"]}


@pytest.fixture(scope="module")
def cluster() -> Iterator[ServedCluster]:
    source = os.environ.get("SNAPKIT_WEB_UI")
    if not source:
        pytest.skip("needs Nomad's web UI, which conda-forge's build lacks: set SNAPKIT_WEB_UI, see docs/testing.md")
    with snapkit.serve(RECORDED / "cluster.snap") as served:
        served.ui(source)
        yield served


@pytest.fixture(scope="module")
def page(cluster: ServedCluster, browser: Any) -> Iterator[Any]:
    """Open a page that is logged in with the recorded token."""
    context = browser.new_context(timezone_id="UTC", locale="en-US", viewport={"width": 1280, "height": 900})
    context.add_init_script(f"localStorage.nomadTokenSecret = '{TOKEN}'")
    yield context.new_page()
    context.close()


def lines(text: str) -> list[str]:
    """Return the lines that are not empty, without relative times and the place of live statistics."""
    steady = re.sub(r"(a few seconds|an? \w+|\d+ \w+) ago", "some time ago", text)
    return [line.strip(" \t…") for line in steady.splitlines() if line.strip(" \t…")]


def unexplained(ours: list[str], theirs: list[str], pattern: str) -> list[str]:
    """Return the lines that only one side has, without those that may differ."""
    blocks = SequenceMatcher(None, ours, theirs, autojunk=False).get_opcodes()
    differ = [line for tag, a, b, c, d in blocks if tag != "equal" for line in (*ours[a:b], *theirs[c:d])]
    return [line for line in differ if not re.fullmatch(pattern, line)]


def text_of(page: Any) -> str:
    """Return the text of the page, without the banner."""
    script = "() => { document.getElementById('snapkit-backup')?.remove(); return document.body.innerText }"
    return str(page.evaluate(script))


@pytest.mark.parametrize("name", PAGES)
def test_each_page_shows_the_same_text_as_on_the_live_cluster(name: str, cluster: ServedCluster, page: Any) -> None:
    page.goto(cluster.address + PAGES[name]["url"])
    if name == "search-web":
        page.get_by_text("Jump to").first.click()
        page.keyboard.type("web")
    pattern, _ = EXCEPTIONS.get(name, ("", ""))
    ends = time.monotonic() + TIMEOUT
    while differ := unexplained(lines(text_of(page)), lines(PAGES[name]["text"]), pattern):
        assert time.monotonic() < ends, differ
        page.wait_for_timeout(300)


def test_the_link_logs_in_and_the_page_says_that_it_is_a_backup(cluster: ServedCluster, browser: Any) -> None:
    other = browser.new_page()
    asked: list[str] = []
    other.on("request", lambda request: asked.append(request.url))
    other.goto(cluster.ui())
    other.get_by_text("snapkit session").wait_for(timeout=TIMEOUT * 1000)
    assert "This is a backup of 2026-12-17 06:56:34 UTC" in other.locator("#snapkit-backup").inner_text()
    alloc = "9aab6039-0c3a-c18d-752f-dfd70c0a2851"
    for path in (f"allocations/{alloc}/server/logs", f"allocations/{alloc}/fs"):
        other.goto(f"{cluster.address}/ui/{path}")
        other.get_by_text("This is a backup. It has no logs, files, shells").wait_for(timeout=TIMEOUT * 1000)
    other.goto(f"{cluster.address}/ui/exec/web/front/server?namespace=shop")
    terminal = other.locator(".xterm-rows")
    other.get_by_text("/bin/bash").wait_for(timeout=TIMEOUT * 1000)
    terminal.click()
    other.keyboard.press("Enter")
    other.get_by_text("This is a backup. It has no logs, files, shells").wait_for(timeout=TIMEOUT * 1000)
    assert {url.split("/ui")[0].split("/v1")[0] for url in asked if url.startswith("http")} == {cluster.address}
    other.close()


def test_a_write_appears_without_a_reload_and_the_page_throws_no_error(browser: Any, web_ui: None) -> None:
    # Each page has its own context, because the blocking queries of two pages would use up the connections of one.
    with (
        snapkit.serve(RECORDED / "cluster.snap") as served,
        browser.new_page() as acting,
        browser.new_page() as watching,
    ):
        served.ui()
        errors: list[str] = []
        for page in (acting, watching):
            page.set_default_timeout(TIMEOUT * 1000)
            page.add_init_script(f"localStorage.nomadTokenSecret = '{served.token}'")
            page.on("pageerror", lambda error: errors.append(str(error)))
            page.goto(f"{served.address}/ui/jobs/web@shop")
            page.wait_for_function(r"() => /Version\s+3/.test(document.body.innerText)")
        acting.get_by_role("button", name="Stop Job").click()
        acting.get_by_role("button", name="Yes, Stop Job").click()
        for page in (acting, watching):  # A stop makes a new version.
            page.wait_for_function(r"() => /Version\s+4/.test(document.body.innerText)")
        picture(watching, "stopped-job")
        assert errors == []


# -- the days of a week


@pytest.fixture(scope="module")
def web_ui() -> None:
    if not os.environ.get("SNAPKIT_WEB_UI"):
        pytest.skip("needs Nomad's web UI, which conda-forge's build lacks: set SNAPKIT_WEB_UI, see docs/testing.md")


ALLOC, NODE = "02423c8f-68f9-25cc-2373-aaacd060511f", "21d5be79-1724-f554-87cb-3dcd9450b451"


@pytest.fixture(scope="module")
def week(browser: Any, web_ui: None) -> Iterator[Any]:
    """Open a page that shows one day of a week."""
    with snapkit.serve(sorted((DATA / "v2.0.5").glob("*.snap"))) as served:
        page = browser.new_context(timezone_id="UTC", viewport={"width": 1280, "height": 900}).new_page()
        page.set_default_timeout(TIMEOUT * 1000)
        page.goto(served.ui())
        page.get_by_text("snapkit session").wait_for()
        page.address, page.token = served.address, served.token
        yield page
        page.context.close()


def choose(page: Any, day: str) -> None:
    page.locator("#snapkit-days").get_by_role("button", name=re.compile(f"^{day}")).first.click()


#: Pages, each with the text that it has on some days.
SAME_PAGE = {
    "jobs/web@shop": [
        ("monday", "Version 0"),
        ("tuesday", "Version 2"),
        ("friday", "Version 3"),
        ("monday", "Version 0"),
    ],
    "jobs/metrics-agent@default": [
        ("tuesday", "tuesday has no job metrics-agent. It exists only on wednesday"),
        ("wednesday", "Priority 90"),
        ("friday", "friday has no job metrics-agent. It existed until wednesday"),
    ],
    f"allocations/{ALLOC}": [
        ("monday", f"monday has no allocation {ALLOC}. It exists since tuesday"),
        ("tuesday", "Allocation web.front[0] running"),
    ],
    f"clients/{NODE}": [("monday", "client1"), ("friday", "Node marked as ineligible for scheduling")],
    "variables/var/motd@default": [
        ("monday", "Variables motd"),
        ("tuesday", "tuesday has no variable motd. It existed until monday"),
    ],
}


@pytest.mark.parametrize("path", SAME_PAGE)
def test_the_same_page_shows_another_day(path: str, week: Any) -> None:
    week.goto(f"{week.address}/ui/{path}")
    for day, text in SAME_PAGE[path]:
        choose(week, day)
        week.wait_for_function(
            "text => document.body.innerText.replace(/\\s+/g, ' ').toLowerCase().includes(text.toLowerCase())", arg=text
        )
        assert week.url.partition("?")[0].endswith(path)
        picture(week, f"week-{path.partition('/')[0]}-{day}")


@pytest.mark.parametrize(("path", "waiting"), [("jobs", "/jobs/statuses"), ("jobs/web@shop", "/job/web/deployment")])
def test_no_switch_waits_for_the_requests_of_other_days(path: str, waiting: str, week: Any) -> None:
    """The UI has requests that wait for a change, and the browser has only a few connections."""
    week.goto(f"{week.address}/ui/{path}")
    for day in ("monday", "tuesday", "wednesday", "thursday", "friday"):
        with week.expect_request(lambda sent, day=day: f"/at/{day}{waiting}" in sent.url and "index=" in sent.url):
            choose(week, day)
            week.locator("#snapkit-days [aria-current]", has_text=day).wait_for()
        week.get_by_role("link", name="web").first.wait_for()


def test_without_a_login_the_page_names_its_day_and_says_how_to_log_in(week: Any) -> None:
    week.goto(f"{week.address}/ui/jobs")
    choose(week, "wednesday")
    week.locator("#snapkit-days [aria-current]", has_text="wednesday").wait_for()
    stranger = week.context.browser.new_context().new_page()
    stranger.set_default_timeout(TIMEOUT * 1000)
    stranger.goto(f"{week.address}/ui/jobs")
    banner = stranger.locator("#snapkit-backup")
    banner.get_by_text("Paste the NOMAD_TOKEN that snapkit printed").wait_for()
    day = week.locator("#snapkit-days [aria-current] small").inner_text()
    assert f"This is a backup of {day} UTC" in banner.inner_text()
    banner.get_by_label("Token").fill(week.token)
    stranger.keyboard.press("Enter")
    stranger.locator("#snapkit-days [aria-current]", has_text="wednesday").wait_for()
    banner.get_by_label("Token").wait_for(state="detached")
    stranger.context.close()


def test_days_with_findings_are_marked(week: Any) -> None:
    week.goto(f"{week.address}/ui/jobs")
    marked = week.locator("#snapkit-days button", has=week.locator("i.error"))
    marked.wait_for()
    assert "Anonymous requests were granted write access" in marked.get_attribute("title")
    assert marked.inner_text().startswith("wednesday")


def test_a_notebook_switches_between_days(web_ui: None, lab: Lab, browser: Any) -> None:
    days = 'snapkit.serve(["data/v2.0.5/tuesday.snap", "data/v2.0.5/wednesday.snap"])'
    path = lab.write("days", f"import snapkit\ncluster = {days}\ncluster.ui()")
    with lab.page(browser, path) as page:
        run_all(page)
        frame = page.frame_locator('iframe[title="Nomad"]')
        frame.get_by_role("link", name="metrics-agent").click(timeout=TIMEOUT * 1000)
        frame.get_by_text("JOB DETAILS").wait_for(timeout=TIMEOUT * 1000)
        frame.locator("#snapkit-days").get_by_role("button", name=re.compile("^tuesday")).click()
        frame.get_by_text("tuesday has no job metrics-agent. It exists since").wait_for(timeout=TIMEOUT * 1000)
        picture(page, "week-notebook")
        lab.errors.clear()  # the browser notes each answer 404


@pytest.mark.usefixtures("nomad_bin")
def test_the_state_before_and_after_a_write_can_be_chosen(browser: Any, web_ui: None) -> None:
    with snapkit.serve(DATA / "who-did-it" / "server") as served:
        page = browser.new_context(viewport={"width": 1280, "height": 900}).new_page()
        page.set_default_timeout(TIMEOUT * 1000)
        page.goto(served.ui())
        page.get_by_role("link", name="payments").first.wait_for()
        page.get_by_role("button", name="Raft log").click()
        write = page.locator("#snapkit-log tr", has_text="registered default/metrics-agent")
        write.get_by_role("button", name="after").click()
        page.get_by_role("link", name="metrics-agent").wait_for()
        picture(page, "week-log")
        shown = page.locator("#snapkit-days [aria-current]")
        assert "entry-35 after metrics-agent v0" in shown.inner_text()
        assert "If the servers ran another release, it may be wrong" in page.locator("#snapkit-days").inner_text()
        assert not write.is_visible()
        page.get_by_role("button", name="Raft log").click()
        write.get_by_role("button", name="before").click()
        page.get_by_role("link", name="metrics-agent").wait_for(state="detached")
        page.get_by_role("link", name="payments").first.wait_for()
        time = page.get_by_label("Time (UTC)")
        for typed, name in (("09:35:08", "entry-36"), ("2026-12-18", "entry-48")):
            page.get_by_role("button", name="Raft log").click()
            time.fill(typed)
            time.press("Enter")
            page.locator("#snapkit-days [aria-current]", has_text=name).wait_for()
        page.get_by_role("button", name="Raft log").click()
        time.fill("yesterday")
        time.press("Enter")
        page.get_by_text("Enter a time (UTC) such as 2026-11-24 08:00:00.").wait_for()
        page.context.close()


# -- in JupyterLab


#: What a page can do in a Jupyter session: its origin, whether it has cookies, and whether it can read files.
RIGHTS = """async () => {
    const error = async (act) => { try { return await act() } catch (refused) { return refused.name } };
    return [origin, await error(() => document.cookie), await error(() => fetch("/api/contents"))];
}"""


def test_the_snapshot_viewer_opens_the_web_ui(web_ui: None, lab: Lab, browser: Any) -> None:
    """It goes through the Jupyter server, because remote users can't reach another port."""
    with lab.page(browser, "data/v2.0.5") as page:
        page.locator(".jp-DirListing-item").filter(has_text="friday.snap").dblclick()
        asked: list[str] = []
        page.get_by_role("button", name="Nomad's web UI").click()
        ui = page.frame_locator('iframe[title="Nomad"]')
        ui.get_by_role("link", name="node-exporter").wait_for(timeout=TIMEOUT * 1000)
        page.on("request", lambda request: asked.append(request.url))
        assert "This is a backup of 2026-11-23" in ui.locator("#snapkit-backup").inner_text()
        assert ui.locator("body").evaluate(RIGHTS) == ["null", "SecurityError", "TypeError"]
        asked.remove(f"{lab.address}/api/contents")
        ui.get_by_role("link", name="node-exporter").click()
        ui.get_by_text("JOB DETAILS").wait_for(timeout=TIMEOUT * 1000)
        assert asked
        ours = (f"{lab.address}/", "data:")
        assert [url for url in asked if not url.startswith(ours)] == []
        # The browser notes the request of `RIGHTS`, and the answer 404 for live statistics.
        lab.errors[:] = [error for error in lab.errors if not re.search("/api/contents|/stats$", error)]


def test_a_notebook_shows_the_web_ui(web_ui: None, lab: Lab, browser: Any) -> None:
    source = 'import snapkit\ncluster = snapkit.serve("data/v2.0.5/friday.snap")\ncluster.ui()'
    cell: dict[str, Any] = {
        "cell_type": "code",
        "execution_count": None,
        "id": "a",
        "metadata": {},
        "outputs": [],
        "source": source,
    }
    kernel = {"kernelspec": {"display_name": "Python 3", "language": "python", "name": "python3"}}
    notebook = {"cells": [cell], "metadata": kernel, "nbformat": 4, "nbformat_minor": 5}
    (lab.folder / "web-ui.ipynb").write_text(json.dumps(notebook))
    with lab.page(browser, "web-ui.ipynb") as page:
        wait_until_idle(page)
        run_all(page)
        frame = page.frame_locator('iframe[title="Nomad"]')
        frame.get_by_role("link", name="node-exporter").wait_for(timeout=TIMEOUT * 1000)
