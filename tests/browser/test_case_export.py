"""The link to an exported case opens the current page, although the previous export is still open."""

import shutil

import pytest
from playwright.sync_api import expect

from tests.browser.driving import PANEL, VIEWER, Lab, open_file, picture, run_all
from tests.conftest import path_of


@pytest.mark.parametrize("way", ["notebook", "double-click"])
def test_the_second_export_replaces_the_open_page(lab: Lab, browser, way: str) -> None:
    (lab.folder / way / "nights").mkdir(parents=True)
    for day in ("tuesday", "wednesday"):
        shutil.copyfile(path_of(f"nightly/intrusion/{day}"), lab.folder / way / "nights" / f"{day}.snap")
    path = f"{way}/nights"
    if way == "notebook":
        path = lab.write(f"{way}/export", "import snapkit\nsnapkit.browse('nights/tuesday.snap', case='my case.jsonl')")
    with lab.page(browser, path) as page:
        if way == "notebook":
            run_all(page)
            viewer, tab = page.locator(PANEL), "export.ipynb"
        else:
            open_file(page, "wednesday.snap")
            viewer, tab = page.locator(VIEWER), "wednesday.snap"
            viewer.get_by_role("button", name="What happened").click()
        exported = page.frame_locator(".jp-HTMLViewer iframe").locator("body")
        note = viewer.get_by_label("Case", exact=True).locator("visible=true")
        export = viewer.get_by_role("button", name="Export case")
        for number, text in enumerate(["The first note", "The second note"], 1):
            page.get_by_role("tab", name=tab).click()
            note.fill(text)
            if number == 2:
                export.click()
                expect(viewer.get_by_text("without the note")).to_be_visible()
                picture(page, f"export-hint-{way}")
            viewer.get_by_role("button", name="Add to case").click()
            expect(viewer.get_by_text(f"Entry {number} of")).to_be_visible()
            export.click()
            expect(viewer.get_by_role("status").filter(has_text="Wrote")).not_to_contain_text("without the note")
            viewer.locator(".snapkit-case-result a[href*='/files/']").click()  # once JupyterLab has resolved it
            expect(exported).to_contain_text(text)
        expect(page.locator(".jp-HTMLViewer")).to_have_count(1)
        picture(page, f"export-second-{way}")
