"""The snapshot browser in JupyterLab, used with mouse and keyboard, also with many allocations."""

from __future__ import annotations

import json
import re

import nbformat
from playwright.sync_api import expect

from tests.browser.contrast import faint
from tests.browser.driving import PANEL, SCREEN, THEMES, WAIT, Lab, picture, run_all, use_theme
from tests.support import forge

OPEN = """
import snapkit

snap = snapkit.open("data/v2.0.5/friday.snap", key="notebook")
"""
BROWSE = "browser = snapkit.browse(snap)\nbrowser"
MANY = 20_000
LAST_GROUP = "a-much-longer-name"
LOCAL_TIME = re.compile(r"^2026-11-23T22:\d\d:\d\d[.\d]*Z\n.+ \(local time\)$")
HOLD_NOTICES = """() => {
    window.held = [];
    window.realTimeout = window.setTimeout;
    window.setTimeout = (act, delay, ...rest) =>
        delay === 1500 ? window.held.push(act) : window.realTimeout(act, delay, ...rest);
}"""


def test_a_person_explores_a_snapshot(lab: Lab, browser) -> None:
    name = lab.write("explore", OPEN, BROWSE)
    with lab.page(browser, name) as page:
        use_theme(page, THEMES[0])
        run_all(page)
        cell = page.locator(f"{PANEL} .jp-CodeCell").nth(1)
        expect(cell.get_by_text("26 tables", exact=True)).to_be_visible()
        expect(cell.locator(".snapkit-static")).to_be_hidden()
        cell.locator(".snapkit-explorer").scroll_into_view_if_needed()
        taken = cell.locator(".snapkit-explorer time")
        expect(taken).to_have_text("2026-11-23 22:09:20 UTC")
        taken.hover()
        expect(taken).to_have_attribute("title", "11/23/2026, 10:09:20 PM UTC (local time)")
        from_the_overview(page, cell)
        by_keyboard(page, cell)
        by_mouse(page, cell)
        keep_the_keys(page, cell)
        scrolled = cell.locator(".snapkit-rows").get_by_role("grid")
        for theme in THEMES:
            use_theme(page, theme)
            left = """grid => {
                grid.scrollLeft = 120;
                const cell = grid.querySelector("[role=gridcell]");
                return cell.getBoundingClientRect().x - grid.getBoundingClientRect().x;
            }"""
            assert scrolled.evaluate(left) == 1  # Scrolled rows are drawn immediately.
            scrolled.evaluate("grid => grid.scrollLeft = 0")
            cell.evaluate("cell => cell.scrollIntoView({block: 'start'})")
            page.wait_for_timeout(200)
            picture(page, "explorer" if theme.endswith("Light") else "explorer-dark")
            assert faint(cell.locator(".snapkit-explorer")) == []
        page.keyboard.press("Control+s")
        page.wait_for_function("() => !document.querySelector('.jp-mod-dirty')")
    reopened_without_its_kernel(lab, browser, name)


#: The texts of the links that take more than one line.
BROKEN = "links => links.filter(link => link.offsetHeight > 30).map(link => link.textContent)"


def test_the_overview_stays_readable_beside_an_object_on_a_laptop(lab: Lab, browser) -> None:
    with lab.page(browser, "data/larger") as page:
        page.set_viewport_size({"width": 1440, "height": 900})
        page.locator(".jp-DirListing-item").filter(has_text="larger.snap").dblclick()
        viewer = page.locator(".snapkit-Viewer:visible")
        overview, record = viewer.locator(".snapkit-overview"), viewer.locator(".snapkit-tree")
        job = overview.get_by_role("button", name="platform/redis", exact=True)
        chart = overview.get_by_role("img")
        expect(chart).to_be_visible()
        assert chart.bounding_box()["width"] >= 700
        expect(overview.locator("table").first).to_be_in_viewport()
        expect(viewer.get_by_role("button", name="Add to case")).to_be_hidden()
        picture(page, "laptop-overview")
        job.click()
        expect(record.get_by_role("table", name="Latest deployment")).to_be_in_viewport()
        expect(overview.locator("table").first).to_be_in_viewport()
        assert viewer.locator("td > .snapkit-open").evaluate_all(BROKEN) == []
        expect(chart).to_be_hidden()
        for theme in THEMES:
            use_theme(page, theme)
            assert faint(viewer) == []
            picture(page, f"viewer-{theme.split()[1].lower()}")
        record.get_by_role("table", name="Allocations").get_by_role("button").first.click()
        expect(record.get_by_role("table", name="Placement")).to_be_visible()
        picture(page, "laptop-allocation")
        record.get_by_role("table", name="Placement").get_by_role("button").last.click()
        expect(record.get_by_role("table", name="Capacity")).to_be_visible()
        picture(page, "laptop-node")
        job.click()
        record.get_by_role("button", name="Why?").click()
        viewer.locator(".snapkit-explanation").get_by_role("button", name="app-3").first.click()
        expect(record.get_by_role("heading")).to_contain_text("nodesapp-3")
        page.set_viewport_size(SCREEN)


def from_the_overview(page, cell) -> None:
    """Start at the overview, which shows the health of each job, and follow a link."""
    expect(cell.locator(".snapkit-rows").get_by_text("Jobs: 1 deploying, 1 healthy")).to_be_visible()
    cell.get_by_role("button", name="shop/web").click()
    expect(cell.locator(".snapkit-tree").get_by_role("heading")).to_have_text("jobsshop/web")
    expect(cell.locator(".snapkit-note")).to_contain_text("deploying the canary of version 3 is healthy")
    expect(cell.get_by_role("table", name="Tasks").get_by_role("row")).to_have_count(3)  # with the heading
    page.keyboard.press("Escape")
    expect(cell.get_by_role("button", name="shop/web")).to_be_focused()


def keep_the_keys(page, cell) -> None:
    """Press keys that are commands of JupyterLab, after clicks on a row, on a button and on a text."""
    for place in (
        cell.locator(".snapkit-rows").get_by_role("gridcell").first,
        cell.get_by_role("button", name="All columns"),
        cell.locator(".snapkit-browser .snapkit-text").first,
    ):
        place.click()
        for key in "xbd":
            page.keyboard.press(key)
        assert page.locator(".jp-Notebook .jp-CodeCell").count() == 2


def by_keyboard(page, cell) -> None:
    """Open a table, filter it, open a record, follow a link and go back, only with the keyboard."""
    tables = cell.get_by_role("grid", name="Tables")
    rows = cell.locator(".snapkit-rows")
    record = cell.locator(".snapkit-tree")
    tables.focus()
    page.keyboard.press("Home")
    for _ in range(6):  # below "Overview", two other questions, "Workloads", jobs and evals
        page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(cell.get_by_role("grid", name="allocs")).to_be_visible()
    expect(rows.get_by_role("status")).to_have_text("18 rows")
    press_until(page, rows.get_by_role("searchbox"))
    page.keyboard.type("web running")
    expect(rows.get_by_role("status")).to_have_text("4 of 18 rows")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("ArrowDown")
    active = rows.locator(".snapkit-active")
    expect(active).to_have_count(1)
    expect(rows.get_by_role("grid")).to_have_attribute("aria-activedescendant", active.get_attribute("id"))
    ids = page.evaluate("[...document.querySelectorAll('.snapkit-explorer [id]')].map(node => node.id)")
    assert len(ids) == len(set(ids)), "of two tables"
    page.keyboard.press("Enter")
    expect(record.get_by_role("heading")).to_contain_text("allocs")
    press_until(page, record.locator("summary").filter(has_text="TaskStates"))
    page.keyboard.press("Enter")
    expect(record.locator("details[open] .snapkit-inner summary").first).to_be_visible()
    states = record.locator("details").filter(has=page.locator("summary", has_text="TaskStates")).first
    expect(states).to_have_attribute("open", "")
    press_until(page, link := record.locator(".snapkit-line", has_text="NodeID").get_by_role("button"), "Shift+Tab")
    node = link.inner_text()
    page.keyboard.press("Enter")
    expect(record.get_by_role("heading")).to_contain_text(f"nodes{node[: node.index(' (')]}")
    expect(record.get_by_role("heading")).to_be_focused()
    expect(record.get_by_text("masked:")).to_have_count(1)
    press_until(page, cell.get_by_role("button", name=re.compile("Back$")), "Shift+Tab")
    page.keyboard.press("Enter")
    expect(record.get_by_role("heading")).to_contain_text("allocs")
    expect(states).to_have_attribute("open", "")
    expect(record.locator(".snapkit-line", has_text="CreateTime").locator("[title]")).to_have_attribute(
        "title", LOCAL_TIME
    )
    press_until(page, record.get_by_role("button", name="Close"))
    page.keyboard.press("Escape")
    expect(record).to_be_hidden()
    expect(cell.get_by_role("grid", name="allocs")).to_be_focused()
    page.keyboard.press("Enter")
    expect(record).to_be_visible()
    page.keyboard.press("Escape")  # The table has the focus.
    expect(record).to_be_hidden()
    for key in ("Home", "ArrowUp", "ArrowRight", "Enter"):  # Sort by the second column.
        page.keyboard.press(key)
    expect(rows.get_by_role("columnheader", name="ClientStatus")).to_have_attribute("aria-sort", "ascending")
    assert page.locator(".jp-Notebook .jp-CodeCell").count() == 2, "no key of it reached the notebook"


def by_mouse(page, cell) -> None:
    rows = cell.locator(".snapkit-rows")
    record = cell.locator(".snapkit-tree")
    cell.get_by_role("textbox", name="Search").fill("OPS-read")
    page.keyboard.press("Enter")
    expect(rows.get_by_role("columnheader", name="Context")).to_be_visible()
    rows.get_by_role("row").filter(has_text="acl_tokens").click()
    expect(record.get_by_role("heading")).to_contain_text("acl_tokens")
    record.get_by_role("button", name="ops-read").click()  # The hit is open already.
    expect(record.get_by_role("heading")).to_contain_text("acl_policiesops-read")
    record.get_by_role("button", name="Close and show all tables").click()
    cell.locator(".snapkit-tables").get_by_role("row").filter(has_text=re.compile("^jobs")).first.click()
    expect(rows.get_by_role("status")).to_have_text("10 rows")
    rows.get_by_role("row").filter(has_text="service").click()
    record.get_by_role("button", name="evals (").click()
    expect(rows.get_by_role("searchbox")).to_have_value("Namespace=shop JobID=web")
    expect(record.get_by_role("button", name="evals (")).to_be_focused()
    cell.get_by_role("button", name="All columns").click()
    expect(rows.get_by_role("columnheader", name="PreviousEval")).to_have_count(1)
    cell.get_by_role("button", name=re.compile("Back$")).click()
    expect(rows.get_by_role("columnheader", name="PreviousEval")).to_have_count(0)
    record.get_by_role("button", name="allocs (").click()
    expect(rows.get_by_role("columnheader", name="DesiredStatus")).to_have_count(1)
    name = rows.get_by_role("columnheader", name="DesiredStatus")
    name.click()
    expect(name).to_have_attribute("aria-sort", "ascending")
    rows.get_by_role("row").filter(has_text="run").first.click()
    expect(record.get_by_role("heading")).to_contain_text("allocs")


def press_until(page, target, key: str = "Tab") -> None:
    """Press the key until the target has the focus, at most 40 times."""
    for _ in range(40):
        if target.evaluate("node => node === document.activeElement"):
            return
        page.keyboard.press(key)
    raise AssertionError(f"{key} does not reach {target}")


def reopened_without_its_kernel(lab: Lab, browser, name: str) -> None:
    """Check that the stored notebook has its static part, and is small."""
    assert (lab.folder / name).stat().st_size < 100_000
    notebook = nbformat.read(lab.folder / name, as_version=4)
    # In a slow cell, the progress indicator leaves an output without data.
    static, widget = (output for output in notebook.cells[1].outputs if output.data)
    assert "Management access" in static.data["text/html"]
    assert widget.data["text/html"] == ""
    notebook.cells[1].outputs = [static]  # JupyterLab logs an error for a widget without a model.
    (lab.folder / name).write_text(json.dumps(notebook), encoding="utf-8")
    with lab.page(browser, name) as page:
        expect(page.locator(".snapkit-static").get_by_text("Management access")).to_be_visible()


def test_very_many_allocations_can_be_filtered(lab: Lab, browser) -> None:
    (lab.folder / "many.snap").write_bytes(very_many())
    name = lab.write("many", 'import snapkit\n\nsnapkit.browse("many.snap", at="allocs")')
    with lab.page(browser, name) as page:
        run_all(page)
        rows = page.locator(".snapkit-rows")
        expect(rows.get_by_role("status")).to_have_text(f"{MANY:,} rows", timeout=WAIT)
        rows.get_by_role("grid").focus()
        page.keyboard.press("End")
        expect(rows.get_by_text(f"job-{(MANY - 1) % 100}", exact=True).last).to_be_visible()
        longer = rows.get_by_role("gridcell", name=LAST_GROUP, exact=True)
        assert longer.evaluate("cell => cell.scrollWidth <= cell.clientWidth"), "the column has grown for a later page"
        rows.get_by_role("searchbox").fill("job-7 running")
        expect(rows.get_by_role("status")).to_contain_text(" of ")
        rows.get_by_role("searchbox").fill("job-77 running")
        expect(rows.get_by_role("status")).to_have_text(f"{MANY // 100:,} of {MANY:,} rows")
        expect(rows.get_by_text("job-77", exact=True).first).to_be_visible()
        rows.get_by_role("searchbox").fill("")
        expect(rows.get_by_role("status")).to_have_text(f"{MANY:,} rows")
        assert rows.get_by_role("row").count() < 200  # The page has only the rows that are in view. This keeps it fast.
        page.keyboard.press("Control+s")
        page.wait_for_function("() => !document.querySelector('.jp-mod-dirty')")
    assert (lab.folder / name).stat().st_size < 100_000


def very_many() -> bytes:
    allocs = (
        forge.record(
            4,
            {
                "ID": f"{i:08x}-1111-2222-3333-444444444444",
                "Namespace": "default",
                "JobID": f"job-{i % 100}",
                "TaskGroup": LAST_GROUP if i == MANY - 1 else "group",
                "NodeID": f"{i % 500:08x}-5555-6666-7777-888888888888",
                "NodeName": f"client{i % 500}",
                "ClientStatus": "running",
                "DesiredStatus": "run",
                "ModifyTime": 1_795_471_701_000_000_000 + i * 1_000_000_000,
            },
        )
        for i in range(MANY)
    )
    return forge.archive(forge.state(*allocs))


def test_a_typed_path_becomes_a_column(lab: Lab, browser) -> None:
    cell = "import snapkit\nsnapkit.browse('data/larger/larger.snap', at='nodes')"
    with lab.page(browser, lab.write("paths", cell)) as page:
        run_all(page)
        rows = page.locator(f"{PANEL} .snapkit-rows")
        field = rows.get_by_label("Filter")
        field.press_sequentially("Meta.rack=west-3")
        expect(rows.get_by_role("gridcell").filter(has_text="masked:")).to_have_count(2)
        expect(field).to_have_value("Meta.rack=west-3")
        picture(page, "typed-path")


def test_a_column_of_lists_is_sorted_and_copied(lab: Lab, browser) -> None:
    memory = "TaskGroups.Tasks.Resources.MemoryMB"
    code = f"""
import snapkit

view = snapkit.browse(snapkit.open("data/larger/larger.snap"), at="jobs")
view.filter("{memory}>0")
view
"""
    with lab.page(browser, lab.write("lists", code)) as page:
        run_all(page)
        grid = page.locator(f"{PANEL} .snapkit-rows")
        heading = grid.get_by_role("columnheader", name=memory)
        for order in ("ascending", "descending"):
            heading.click()
            expect(heading).to_have_attribute("aria-sort", order)
        expect(grid.locator("[aria-rowindex='2']")).to_contain_text("[65536]")
        expect(grid.locator("[aria-rowindex='3']")).to_contain_text("[16384]")
        picture(page, "sorted-lists")

        # The timer that ends the notice runs only when the test says so.
        page.evaluate(HOLD_NOTICES)
        status = grid.locator(".snapkit-status")
        count = status.text_content()
        for copies in (1, 2):
            grid.locator(".snapkit-take-tsv").click()
            page.wait_for_function(f"window.held.length === {copies}")
        expect(status).to_have_text("Copied")
        page.evaluate("window.held.splice(0).forEach(end => end())")
        expect(status).to_have_text(count)
        grid.locator(".snapkit-take-tsv").click()
        expect(status).to_have_text("Copied")
        grid.get_by_role("searchbox").fill(f"{memory}>60000")
        expect(status).to_contain_text("1 of")
        page.evaluate("window.held.forEach(end => end()); window.setTimeout = window.realTimeout; undefined")
        assert status.text_content().startswith("1 of")
