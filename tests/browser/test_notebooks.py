"""The notebooks in a real JupyterLab and Chromium, used as a person would."""

import re
import shutil
from io import BytesIO

import nbformat
import pytest
from PIL import Image, ImageStat
from playwright.sync_api import expect

import snapkit
from tests.browser.contrast import faint
from tests.browser.driving import (
    PANEL,
    PICTURES,
    THEMES,
    Lab,
    picture,
    restart_kernel,
    run_all,
    start_run_all,
    use_theme,
    wait_until_idle,
)

from ..conftest import ROOT, path_of

EXPECTED = {
    "01-open-and-verify": ["meta.json", "No error was found", "masked:", "payments"],
    "02-explore-state": ["recommender", "137", "node-exporter", "Bootstrap Token"],
    "03-compare-snapshots": ["analytics", "checkout-db", "AddedMB"],
    "04-restore": ["Restore plan", "rolled back", "analytics"],
    "05-forensics": ["svc-backup", "Anonymous requests were granted write access", "break glass", "DB_PASSWORD"],
    "06-fleet": ["2026-11-28.snap", "No recent good backup", "shop"],
    "07-who-did-it": ["carol (contractor)", "svc-metrics"],
    "08-why-is-it-down": ["default/checkout", "Trigger"],
}
#: The heading at which each screenshot for the README begins.
SHOWN = {
    "01-open-and-verify": "1. Fetch",
    "02-explore-state": "Is there room elsewhere?",
    "03-compare-snapshots": "What is different?",
    "04-restore": "1. Plan",
    "05-forensics": "What looks suspicious?",
    "06-fleet": "Which nights",
    "07-who-did-it": "Who did what?",
    "08-why-is-it-down": "What broke it?",
}


EXECUTION_COUNTS = "[...jupyterapp.shell.currentWidget.content.model.cells].map(cell => cell.executionCount)"

#: Opens the restore wizard.
WIZARD = """
import tempfile
from pathlib import Path

import snapkit
from snapkit.jupyter.wizard import RestoreWizard

cluster = snapkit.serve("data/nightly/intrusion/friday.snap")
client = snapkit.Client(cluster.address, token=cluster.token)
folder = tempfile.TemporaryDirectory(prefix="restore-")
journal = Path(folder.name) / "restore.journal"
RestoreWizard(client, "data/nightly/intrusion/thursday.snap", journal, timeout=5)
"""


#: nbval sees only the static version of a widget. These notebooks have each kind. Screenshots need all notebooks.
NOTEBOOKS = [name for name in sorted(EXPECTED) if PICTURES or not name.startswith(("02", "07", "08"))]


@pytest.mark.parametrize("notebook", NOTEBOOKS)
def test_a_notebook_runs_and_shows_the_expected_outputs(lab: Lab, browser, notebook: str) -> None:
    with lab.page(browser, f"notebooks/{notebook}.ipynb") as page:
        run_all(page)
        panel = page.locator(PANEL)
        # A widget appears later than its static version, and all() does not wait for it.
        for cell in panel.locator(".jp-CodeCell:has(.snapkit-static)").all():
            cell.scroll_into_view_if_needed()
            expect(cell.locator(".snapkit-static:visible")).to_have_count(0)
        for widget in panel.locator(".snapkit-browser:has(.snapkit-grid)").all():
            widget.scroll_into_view_if_needed()
            expect(widget.locator(".snapkit-live").first).to_be_attached()
            expect(widget.get_by_role("gridcell").first).to_be_visible()
        expect(panel.locator(".snapkit-static:visible")).to_have_count(0)
        for theme in THEMES:
            use_theme(page, theme)
            for text in EXPECTED[notebook]:
                assert panel.locator(".jp-OutputArea-output").filter(has_text=text).count() > 0, text
            if notebook != "04-restore":
                assert panel.locator(".jp-RenderedHTML > img, .snapkit-picture svg").count() > 0
            if notebook == "02-explore-state":
                assert is_dark(panel.locator(".jp-RenderedHTML > img").first) == theme.endswith("Dark")
            assert panel.locator('[data-mime-type="application/vnd.jupyter.error"]').count() == 0
            assert page.get_by_text("Jupyter news").count() == 0
            assert faint(panel.locator(".jp-OutputArea-output")) == []
            if PICTURES:
                scroll_to_heading(page, panel, SHOWN[notebook])
                picture(page, notebook if theme.endswith("Light") else f"{notebook}-dark")
            if PICTURES and notebook == "03-compare-snapshots":
                scroll_to_heading(page, panel, "Another sample")
                picture(page, "compare-edits" if theme.endswith("Light") else "compare-edits-dark")
        if notebook == "06-fleet":
            compare_two_nights(page, panel)
        if notebook == "08-why-is-it-down":
            picture(panel.locator(".jp-RenderedHTML > img").first, "why-chart")


def is_dark(chart) -> bool:
    with Image.open(BytesIO(chart.screenshot())) as image:
        return ImageStat.Stat(image.convert("L")).median[0] < 128


def scroll_to_heading(page, panel, text):
    heading = panel.get_by_role("heading").filter(has_text=text)
    for _ in range(3):  # Outputs are drawn when they become visible, which moves those below them.
        heading.evaluate("heading => heading.scrollIntoView({block: 'start'})")
        page.wait_for_timeout(300)


def compare_two_nights(page, panel) -> None:
    """Select one night with the mouse and another with the keyboard, in the calendar of backups."""
    calendar = panel.locator(".snapkit-browser").filter(has_text="2 missing, 2 damaged").first
    calendar.get_by_role("row").filter(has_text="2026-11-16").get_by_role("gridcell").nth(3).click()
    expect(calendar.get_by_text("sample-month, Tuesday 2026-11-17")).to_be_visible()
    expect(calendar.get_by_role("button", name="Compare 2026-11-16 with 2026-11-17")).to_be_enabled()
    calendar.evaluate("element => element.scrollIntoView({block: 'start'})")
    expect(calendar.get_by_role("columnheader", name="Sun")).to_be_in_viewport(ratio=1)
    picture(page, "calendar")
    calendar.get_by_role("grid", name="Backups by day").focus()
    for key in ("ArrowDown", "ArrowLeft", "Enter"):
        page.keyboard.press(key)
    calendar.get_by_role("button", name="Compare 2026-11-09 with 2026-11-17").click()
    changes = panel.get_by_role("grid", name="Changes")  # in place of the calendar
    expect(changes.get_by_role("row").filter(has_text="metrics-agent").first).to_be_visible()


def test_an_untrusted_notebook_shows_its_stored_outputs(lab: Lab, browser) -> None:
    """JupyterLab does not trust notebooks from elsewhere. It shows no widgets, and sanitizes their HTML."""
    shutil.copyfile(ROOT / "notebooks" / "01-open-and-verify.ipynb", lab.folder / "not-run.ipynb")
    with lab.page(browser, "not-run.ipynb") as page:
        outputs = page.locator(f"{PANEL} .jp-OutputArea-output")
        picture_ = outputs.locator("img")
        picture_.first.scroll_into_view_if_needed()
        expect(picture_.first).to_be_visible()
        assert picture_.first.evaluate("chart => chart.decode().then(() => chart.naturalWidth)") == 960
        expect(outputs.get_by_text("<Chart")).to_have_count(0)
        expect(outputs.get_by_text("could not load")).to_have_count(0)
        expect(outputs.locator(".snapkit-static").first).to_be_visible()
        expect(
            outputs.locator(".snapkit-static").get_by_text("exit code 137 (4 times); not rescheduled")
        ).to_be_visible()
        assert faint(outputs) == []


def test_a_person_restores_with_the_wizard(lab: Lab, browser) -> None:
    with lab.page(browser, lab.write("wizard", WIZARD)) as page:
        run_all(page)
        output = page.locator(f"{PANEL} .snapkit-browser")
        output.get_by_role("button", name="Check").focus()
        page.keyboard.press("Space")  # without a mouse
        confirm = output.get_by_label("To restore, type 5bce230d:")
        confirm.wait_for(timeout=60_000)
        restore = output.get_by_role("button", name="Restore", exact=True)
        for theme in THEMES:
            use_theme(page, theme)
            assert faint(output) == []
            picture(page, "wizard" if theme.endswith("Light") else "wizard-dark")
        confirm.fill("yes")
        wait_until_idle(page)
        expect(restore).to_be_disabled()
        confirm.fill("5bce230d")
        expect(restore).to_be_enabled()
        restore.click()
        status = output.get_by_role("status")
        # Some of these appear only briefly.
        words = re.compile("Checking|Saving|Uploading|Waiting|Comparing|The state is correct")
        expect(status).to_contain_text(words, timeout=30_000)
        confirm = output.get_by_label("To roll back, type 5bce230d:")
        confirm.wait_for(timeout=60_000)
        back = output.get_by_role("button", name="Roll back")
        expect(back).to_be_disabled()
        confirm.fill("5bce230d")
        back.click()
        expect(back).to_be_hidden(timeout=60_000)


def test_the_wizard_keeps_its_restore_through_a_save_and_a_restart_of_the_kernel(lab: Lab, browser) -> None:
    (lab.folder / "incident").mkdir()
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        cell = f"import snapkit\nclient = snapkit.Client({cluster.address!r}, token={cluster.token!r})\n"
        cell += f"snapkit.RestoreWizard(client, {str(path_of('v2.0.5/thursday'))!r}, timeout=5)"
        notebook = lab.write("incident/restore", cell)
        with lab.page(browser, notebook) as page:
            run_all(page)
            wizard = page.locator(f"{PANEL} .snapkit-browser")
            expect(wizard.get_by_role("button", name="Check", exact=True)).to_be_in_viewport()
            assert cluster.changes == 0
            wizard.get_by_role("button", name="Check").click()
            wizard.get_by_label("To restore").fill("f806eeae")
            wizard.get_by_role("button", name="Restore", exact=True).click()
            expect(wizard.get_by_role("button", name="Roll back")).to_be_visible()
            wait_until_idle(page)
            page.evaluate("() => window.jupyterapp.shell.currentWidget.context.save()")
        (journal,) = (lab.folder / "incident").glob("*.jsonl")
        assert cluster.token not in str(nbformat.read(lab.folder / notebook, 4).cells[0].outputs)

        with lab.page(browser, notebook) as page:  # with a new kernel
            saved = page.locator(f"{PANEL} .snapkit-static")
            expect(saved).to_contain_text("Restored and checked thursday.snap")
            expect(saved).to_contain_text(f"The journal is {journal}")
            picture(page, "wizard-saved")
            run_all(page)
            expect(wizard.get_by_role("button", name="Roll back")).to_be_visible()
            restart_kernel(page)
            run_all(page)
            wizard = page.locator(f"{PANEL} .snapkit-browser:not(.jupyter-widgets-disconnected)")
            expect(wizard).to_contain_text(f"The journal is {journal}")
            picture(page, "wizard-reopened")
            wizard.get_by_label("To roll back").fill("f806eeae")
            wizard.get_by_role("button", name="Roll back").click()
            expect(wizard.get_by_role("status")).to_contain_text("Rolled back")
            wizard.get_by_role("button", name="New restore").click()
            expect(wizard.get_by_role("button", name="Check", exact=True)).to_be_visible()
            picture(page, "wizard-new")
            # JupyterLab logs this for each saved widget whose kernel is gone.
            lab.errors[:] = [error for error in lab.errors if "widget model not found" not in error]


def test_the_start_page_has_working_links_and_stays_unchanged(lab: Lab, browser) -> None:
    with lab.page(browser, "notebooks/00-start-here.ipynb") as page:
        page.wait_for_timeout(1000)  # time for messages of the kernel
        expect(page.locator(".jp-mod-dirty")).to_have_count(0)
        picture(page, "start")
        page.get_by_role("link", name="3. Compare").click()
        expect(page.locator(PANEL).get_by_role("heading", name="3.")).to_be_visible(timeout=30_000)


def test_the_first_click_on_the_start_page_finds_a_cause(lab: Lab, browser) -> None:
    with lab.page(browser, "notebooks/00-start-here.ipynb") as page:
        run_all(page)
        explorer = page.locator(PANEL).locator(".snapkit-explorer")
        explorer.scroll_into_view_if_needed()
        explorer.get_by_role("button", name="default/checkout").first.click()
        explorer.get_by_role("button", name="Why?").click()
        expect(explorer.locator(".snapkit-explanation")).to_contain_text("shared/reporting/*")
        picture(page, "start-why")


def test_run_all_stops_at_an_error(lab: Lab, browser) -> None:
    """With the earlier `snap` in the kernel, the later cells would show the data of another file."""
    # Beside the other stages of CI, the browser can need several seconds to send the cells.
    opening = "import snapkit._internal.kernel\nsnapkit._internal.kernel.SENDING_TIME = 15\n"
    opening += "snap = snapkit.open(files.pop())"
    first = f"files = [{str(path_of('v2.0.5/monday'))!r}] if 'snap' not in dir() else ['missing.snap']"
    with lab.page(browser, lab.write("stops", first, opening, *["len(snap.jobs)"] * 30)) as page:
        run_all(page)
        panel = page.locator(PANEL)
        prompts = panel.locator(".jp-CodeCell .jp-InputPrompt")
        for attempt in range(3):
            start_run_all(page)
            expect(prompts.nth(1)).to_have_text(f"[{34 + 2 * attempt}]:")
            expect(prompts.filter(has_text="[*]")).to_have_count(0)
            wait_until_idle(page)
            assert page.evaluate(EXECUTION_COUNTS)[2:] == [None] * 30
        expect(panel).to_contain_text("missing.snap: ")
