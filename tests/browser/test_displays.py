"""The displays of `why()` and `triage()` in JupyterLab: in both themes, and in an untrusted notebook."""

import nbformat
from playwright.sync_api import expect

import snapkit
from tests.browser.contrast import faint
from tests.browser.driving import PANEL, THEMES, picture, run_all, use_theme
from tests.conftest import DATA

WHY = "import snapkit\n\nsnapkit.why('checkout', *snapkit.Backups('data/outage').snapshots)"
TRIAGE = "snapkit.Backups('data/v2.0.5').triage()"
ANSWERS = (
    "Job checkout is down because policy checkout-db no longer allows",
    "Job metrics-agent looks like a cryptominer",
)


def check_in_both_themes(page, name):
    outputs = page.locator(f"{PANEL} .jp-RenderedHTML .sk")
    for theme in THEMES:
        use_theme(page, theme)
        for position, answer in enumerate(ANSWERS):
            output = outputs.nth(position)
            output.scroll_into_view_if_needed()
            expect(output.locator(".sk-lead")).to_contain_text(answer)
            expect(output.locator("pre").first).to_be_visible()
            assert output.evaluate("node => node.scrollWidth <= node.clientWidth + 1")
            assert faint(output) == []
        picture(page, f"{name}-dark" if "Dark" in theme else name)
    return outputs


def test_the_displays_lead_with_their_answers(lab, browser):
    with lab.page(browser, lab.write("displays", WHY, TRIAGE)) as page:
        run_all(page)
        outputs = check_in_both_themes(page, "displays")
        expect(outputs.first.locator(".sk-down").first).to_have_css("background-color", "rgb(180, 35, 24)")


def test_an_untrusted_notebook_shows_them_without_their_style_sheet(lab, browser):
    results = [
        snapkit.why("checkout", *(DATA / "outage").glob("*.snap")),
        snapkit.triage(*(DATA / "v2.0.5").glob("*.snap")),
    ]
    notebook = nbformat.read(lab.folder / lab.write("untrusted", "why", "triage"), as_version=4)
    for cell, result in zip(notebook.cells, results, strict=True):
        cell.outputs = [nbformat.v4.new_output("display_data", {"text/html": result._repr_html_()})]
    nbformat.write(notebook, lab.folder / "untrusted.ipynb")
    with lab.page(browser, "untrusted.ipynb") as page:
        outputs = check_in_both_themes(page, "displays-untrusted")
        assert page.locator(f"{PANEL} .jp-RenderedHTML style").count() == 0
        expect(outputs.first.get_by_role("cell").last).to_have_text("down")


def test_a_table_has_low_rows_and_a_click_selects_a_whole_id(lab, browser):
    code = "import snapkit\n\nsnapkit.open('data/larger/larger.snap').allocs"
    with snapkit.open(DATA / "larger/larger.snap") as snapshot:
        first_id = snapshot.allocs.index[0]
    with lab.page(browser, lab.write("table", code)) as page:
        run_all(page)
        table = page.locator(f"{PANEL} table.dataframe")
        expect(table.get_by_text("ClientStatus")).to_be_in_viewport(ratio=1)
        cell = table.locator("tbody th").first
        assert cell.bounding_box()["height"] < 35
        assert cell.bounding_box()["width"] < 120
        cell.click()
        assert page.evaluate("getSelection().toString()") == first_id
