"""`snapkit.browse()` with changes, a timeline and a report, used with mouse and keyboard."""

from __future__ import annotations

from playwright.sync_api import expect

from tests.browser.contrast import faint
from tests.browser.driving import PANEL, THEMES, Lab, picture, restart_kernel, run_all, use_theme

SETUP = """
import snapkit

days = ["monday", "tuesday", "wednesday", "thursday", "friday"]
week = {day: snapkit.open(f"data/nightly/intrusion/{day}.snap", key="notebook") for day in days}
"""
CHANGES = "snapkit.browse(week['tuesday'], week['wednesday'], case='case.jsonl')"
TIMELINE = "snapkit.browse(list(week.values()), case='case.jsonl')"
CLUSTER = """
import os

cluster = snapkit.serve("data/nightly/intrusion/friday.snap")
os.environ |= {"NOMAD_ADDR": cluster.address, "NOMAD_TOKEN": cluster.token}
snapkit.browse("data/nightly/intrusion/thursday.snap")
"""
REPORT = "snapkit.browse(snapkit.verify('data/nightly/intrusion/thursday.snap'), case='case.jsonl')"


def test_a_person_browses_changes_a_timeline_and_a_report(lab: Lab, browser) -> None:
    with lab.page(browser, lab.write("browse", SETUP, CHANGES, TIMELINE, REPORT, CLUSTER)) as page:
        use_theme(page, THEMES[0])
        run_all(page)
        cells = page.locator(f"{PANEL} .jp-CodeCell")
        look_through_changes(page, cells.nth(1))
        take_a_column_name(page, cells.nth(2))
        zoom_the_timeline(page, cells.nth(2))
        open_a_finding(page, cells.nth(3))
        show_it_all(page, cells)
        collect_a_case(lab, cells)
        show_the_case(lab, page)
        bring_a_job_back(page, cells.nth(4))
        for theme in THEMES:
            use_theme(page, theme)
            for place, name in enumerate(("changes", "timeline", "report"), 1):
                cells.nth(place).evaluate("cell => cell.scrollIntoView({block: 'start'})")
                expect(cells.nth(place).locator(".snapkit-static")).to_have_count(1)
                expect(cells.nth(place).locator(".snapkit-static")).to_be_hidden()
                page.wait_for_timeout(200)
                assert faint(cells.nth(place).locator(".snapkit-browser")) == []
                picture(page, f"browse-{name}" if theme.endswith("Light") else f"browse-{name}-dark")


def test_after_a_kernel_restart_the_layout_remains_with_a_message(lab: Lab, browser) -> None:
    open_wednesday = "import snapkit\nsnapkit.browse('data/v2.0.5/wednesday.snap')"
    with lab.page(browser, lab.write("restarted", open_wednesday)) as page:
        run_all(page)
        explorer = page.locator(".snapkit-explorer")
        expect(explorer.get_by_text("ANYONE can change the cluster")).to_be_visible()
        picture(page, "overview")
        explorer.get_by_role("button", name="batch/encode").click()  # This is in the overview.
        panes = explorer.locator(".snapkit-panes > :visible")
        expect(explorer.locator(".snapkit-title")).to_contain_text("encode")
        before = [pane.bounding_box() for pane in panes.all()]
        restart_kernel(page)
        after = [pane.bounding_box() for pane in panes.all()]
        assert [(box["x"], box["width"]) for box in after] == [(box["x"], box["width"]) for box in before]
        line = "element => getComputedStyle(element, '::before').content"
        expect(page.locator(f"{PANEL} .snapkit-notice").first).to_contain_text("Run this cell again")
        assert explorer.locator(".jupyter-widgets-disconnected").first.evaluate(line) == "none"
        explorer.get_by_role("row").filter(has_text="web").last.click()  # This must not log an error.


#: anywidget waits 2 s for a widget to start. Now it waits no time at all, so that each one is late.
IMPATIENT = """() => {
    window.patient = AbortSignal.timeout;
    AbortSignal.timeout = () => {
        const controller = new AbortController();
        queueMicrotask(() => controller.abort());
        return controller.signal;
    };
}"""


def test_a_widget_that_starts_late_shows_its_rows(lab: Lab, browser) -> None:
    with lab.page(browser, lab.write("late", "import snapkit\nsnapkit.browse('data/v2.0.5/friday.snap')")) as page:
        page.evaluate(IMPATIENT)
        run_all(page)
        tables = page.locator(".snapkit-tables")
        expect(tables.get_by_role("row").filter(has_text="jobs").first).to_be_visible()
        tables.get_by_role("row").filter(has_text="nodes").first.click()
        expect(page.locator(".snapkit-rows").get_by_role("status")).to_contain_text("rows")
        page.evaluate("AbortSignal.timeout = window.patient")


def show_it_all(page, cells) -> None:
    """Prepare the page for screenshots."""
    changes, timeline, report = (cells.nth(place) for place in (1, 2, 3))
    for cell, name in ((changes, "Show"), (timeline, "Kind")):
        cell.get_by_role("searchbox").fill("")
        cell.get_by_role("combobox", name=name).select_option(index=0)
    expect(changes.get_by_role("status").first).to_have_text("3 rows")  # Otherwise the click could hit an earlier row.
    changes.get_by_role("row").filter(has_text="anonymous").click()
    expect(changes.get_by_text('+namespace "*" { policy = "write" }').last).to_be_visible()
    expect(timeline.locator(".snapkit-events [role=status]")).to_contain_text("220 of 415")
    report.get_by_role("searchbox").fill("")


def look_through_changes(page, cell) -> None:
    cell.scroll_into_view_if_needed()
    expect(cell.get_by_role("row").nth(1)).to_contain_text('Token "svc-backup" was created.')
    cell.get_by_role("row").filter(has_text="metrics-agent").click()
    cell.get_by_text("6 objects changed as a result").last.click()
    expect(cell.get_by_role("combobox", name="Table")).to_be_hidden()
    cell.get_by_role("button", name="Who could have changed it").click()
    expect(cell.get_by_role("row").filter(has_text="shop deployer")).to_be_visible()
    cell.get_by_role("button", name="Back to the list").click()
    cell.get_by_role("button", name="Show in the timeline").click()
    expect(cell.locator(".snapkit-detail")).to_contain_text("Job metrics-agent in namespace default was submitted")
    cell.get_by_role("button", name="Back to the list").click()
    cell.get_by_role("combobox", name="Show").select_option(label="all changed objects (17)")
    expect(cell.get_by_role("status").first).to_have_text("17 rows")
    rows = cell.get_by_role("grid")
    rows.evaluate("grid => grid.scrollTop = 60")  # Now the rows are behind the column titles.
    above = """grid => {
        const { x, y } = grid.getBoundingClientRect();
        return document.elementFromPoint(x + 20, y + 12).closest('[role=columnheader]') !== null;
    }"""
    expect(cell.get_by_role("row").filter(has_text="svc-backup")).to_be_visible()
    assert rows.evaluate(above)
    cell.get_by_role("combobox", name="Table").select_option(label="acl_policies (1)")
    expect(cell.get_by_role("row").filter(has_text="metrics-agent")).to_have_count(0)
    cell.get_by_role("row").filter(has_text="anonymous").click()
    expect(cell.get_by_text('+namespace "*" { policy = "write" }').last).to_be_visible()
    expect(cell.get_by_text('-namespace "default" { policy = "read" }').last).to_be_visible()
    cell.get_by_role("combobox", name="Table").select_option(index=0)
    cell.get_by_role("combobox", name="Change").select_option(label="+ added (14)")
    cell.get_by_role("checkbox").check()
    expect(cell.get_by_role("combobox", name="Table")).to_contain_text("indexes")
    cell.get_by_role("searchbox").fill("svc-backup")
    expect(cell.get_by_role("row").filter(has_text="+ added")).to_have_count(1)
    cell.get_by_role("grid").focus()
    page.keyboard.press("Enter")
    expect(cell.locator("pre").filter(has_text="AccessorID").last).to_contain_text("masked:")


def zoom_the_timeline(page, cell) -> None:
    cell.scroll_into_view_if_needed()
    status = cell.locator(".snapkit-events [role=status]")
    rows = cell.locator(".snapkit-grid [role=status]")
    expect(status).to_contain_text("220 of 415 events in view: 4.16 days")
    expect(rows).to_have_text("220 rows")
    for day in ("monday", "tuesday", "wednesday", "thursday", "friday"):
        expect(cell.locator("svg").get_by_text(day, exact=True)).to_be_visible()
    picture_ = cell.get_by_role("application")
    picture_.focus()
    page.keyboard.press("ArrowUp")
    page.keyboard.press("ArrowUp")
    page.keyboard.press("ArrowLeft")
    expect(status).not_to_contain_text("220 of 415")
    page.keyboard.press("Home")
    expect(status).to_contain_text("220 of 415")
    cell.get_by_role("button", name="All", exact=True).click()
    expect(status).to_contain_text("414 of 415")  # The last event is a future expiration.
    expect(rows).to_have_text("414 rows")
    box = picture_.bounding_box()
    page.mouse.move(box["x"] + 160, box["y"] + 40)
    page.mouse.down()
    page.mouse.move(box["x"] + 260, box["y"] + 60, steps=4)
    page.mouse.up()
    expect(rows).not_to_have_text("414 rows")
    cell.get_by_role("searchbox").fill("anonymous Kind=acl_policy.changed")
    expect(status).to_contain_text("2 of 2 events")
    row = cell.get_by_role("row").filter(has_text="acl_policy.changed").first
    row.click()
    detail = cell.locator(".snapkit-detail")
    expect(detail).to_contain_text("sometime between 2026-11-11 17:47")
    detail.locator("time").first.hover()
    assert "local time" in detail.locator("time").first.get_attribute("title")
    expect(cell.locator(".snapkit-chosen")).not_to_have_count(0)
    cell.get_by_role("searchbox").fill("")
    cell.get_by_role("combobox", name="Kind").select_option(label="acl_policy (6)")
    expect(status).to_contain_text("3 of 6 events")
    cell.locator(".snapkit-mark").last.click()
    expect(detail.get_by_role("row", name="Table acl_policies")).to_be_visible()


def take_a_column_name(page, cell) -> None:
    """Type the beginning of a column's name in the filter. The Tab key completes it, and then its value."""
    field = cell.get_by_role("searchbox", name="Filter").last
    offers = cell.get_by_role("listbox").get_by_role("option")
    field.press_sequentially("web ki")
    expect(offers).to_have_text(["Kind="])
    page.keyboard.press("Tab")
    expect(field).to_have_value("web Kind=")
    field.press_sequentially("submit")
    expect(offers).to_have_text(["job.submitted"])
    page.keyboard.press("Tab")
    expect(field).to_have_value("web Kind=job.submitted")
    expect(offers).to_have_count(0)
    field.fill("")


def bring_a_job_back(page, cell) -> None:
    """Compare a backup with the running cluster, and bring a deleted job back."""
    cell.evaluate("cell => cell.scrollIntoView({block: 'start'})")
    cell.get_by_role("combobox", name="Compare with").select_option(label="the running cluster")
    cell.get_by_role("row").filter(has_text="Job payments/payments was purged.").click()
    cell.get_by_role("button", name="Recover…").click()
    expect(cell.get_by_text("Would create 1 job. Nothing was written.")).to_be_visible()
    picture(page, "bring-back")
    cell.locator("input[type=text]").fill("5bce230d")
    cell.get_by_role("button", name="Recover").click()
    expect(cell.get_by_text("1 written")).to_be_visible()


def open_a_finding(page, cell) -> None:
    cell.scroll_into_view_if_needed()
    expect(cell.get_by_text("No error was found", exact=False).last).to_be_visible()
    rows = cell.get_by_role("grid").get_by_role("row")  # The static version has rows, too.
    rows.filter(has_text="refs.eval-job").click()  # This row stands for two findings.
    expect(cell.get_by_role("status").first).to_have_text("2 of 5 rows")
    cell.get_by_role("grid").focus()
    page.keyboard.press("Enter")
    expect(cell.locator("details[open]").filter(has_text="refs.eval-job").last).to_be_visible()


#: The selected item of each browser, and the note about it.
NOTES = {
    "Policy anonymous was changed": "Since Wednesday, everybody can change the cluster.",
    "ACL policy": "Somebody reverted it the next morning.",
    "table evals, 172e55ba": "The job is gone. These traces are left.",
}


def collect_a_case(lab: Lab, cells) -> None:
    """Add the selected item of each browser with a note, and export the page."""
    for place, (title, note) in enumerate(NOTES.items(), 1):
        cell = cells.nth(place)
        cell.get_by_label("Case", exact=True).fill(note)
        cell.get_by_role("button", name="Add to case").click()
        expect(cell.get_by_text(f"Entry {place} of case.jsonl: {title}")).to_be_visible()
    cells.nth(3).get_by_role("button", name="Export case").press("Enter")
    expect(cells.nth(3).get_by_text("Wrote case.html")).to_be_visible()
    expect(cells.nth(3).get_by_role("link", name="Open case.html")).to_be_visible()
    page = (lab.folder / "case.html").read_text(encoding="ascii")
    assert all(text in page for text in (*NOTES.values(), "tuesday.snap", "thursday.snap", "unchanged"))


def show_the_case(lab: Lab, page) -> None:
    """Open the page in another tab, as somebody who received it by mail would do."""
    exported = page.context.new_page()
    exported.goto((lab.folder / "case.html").as_uri())
    expect(exported.get_by_role("heading", name="1. Policy anonymous was changed")).to_be_visible()
    assert faint(exported.locator("body")) == []
    picture(exported, "case")
    exported.close()


MATH = """
import snapkit
from IPython.display import HTML
from snapkit._internal.display import html

text = "${NOMAD_JOB_NAME}-${NOMAD_ALLOC_INDEX}"
display(snapkit.open("data/v2.0.5/monday.snap").tables.head(1).assign(Type=text), HTML(html.table([[text]])))
HTML("<p>$a_b$</p>")
"""


def test_text_with_dollar_signs_is_not_typeset(lab: Lab, browser) -> None:
    with lab.page(browser, lab.write("math", MATH)) as page:
        run_all(page)
        outputs = page.locator(f"{PANEL} .jp-OutputArea-output")
        expect(outputs.last.locator("mjx-container")).to_have_count(1, timeout=60_000)  # MathJax has run
        expect(outputs.get_by_text("${NOMAD_JOB_NAME}-${NOMAD_ALLOC_INDEX}")).to_have_count(2)
        expect(outputs.locator("mjx-container")).to_have_count(1)
