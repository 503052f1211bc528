"""What somebody who chooses Run All in a runbook has on the screen."""

import json

import nbformat
import pytest
from playwright.sync_api import Page, expect

import snapkit
from tests.browser.driving import PANEL, Lab, picture, start_run_all, wait_until_idle, wait_until_rendered
from tests.restore.restoring import FRIDAY, THURSDAY
from tests.runbooks.running import RUNBOOKS

ON_CALL_SCREEN = {"width": 1440, "height": 900}


def copy_of(lab: Lab, runbook: str, name: str, parameters: str, *, with_extension: bool) -> str:
    """Write a runbook with more lines of parameters. Without its metadata, the extension ignores it."""
    notebook = nbformat.read(RUNBOOKS / f"{runbook}.ipynb", 4)
    notebook.cells[1].source += f"\n{parameters}"
    if not with_extension:
        del notebook.metadata["snapkit"]
    nbformat.write(notebook, lab.folder / f"{name}.ipynb")
    return f"{name}.ipynb"


def run_all_when_rendered(page: Page) -> None:
    """Choose Run All after every cell is rendered. Otherwise, a late scroll to the last cell can hide a step."""
    wait_until_rendered(page)
    start_run_all(page)


def add_parameters(page: Page, line: str) -> None:
    page.evaluate(
        """added => {
            const cell = window.jupyterapp.shell.currentWidget.content.widgets[1].model.sharedModel
            cell.setSource(cell.getSource() + added)
        }""",
        f"\n{line}",
    )


def saved(page: Page) -> str:
    return json.dumps(page.evaluate("() => window.jupyterapp.shell.currentWidget.context.model.toJSON()"))


def test_each_runbook_begins_with_its_parameters(lab: Lab, browser: object) -> None:
    for path in sorted(RUNBOOKS.glob("*.ipynb")):
        with lab.page(browser, f"notebooks/runbooks/{path.name}") as page:
            size = page.viewport_size
            page.set_viewport_size(ON_CALL_SCREEN)
            page.evaluate("() => window.jupyterapp.shell.expandLeft()")
            expect(page.locator(PANEL).get_by_text("# Rarely needed:")).to_be_in_viewport()
            picture(page, f"first-screen-{path.stem}")
            window = page.locator(f"{PANEL} .jp-WindowedPanel-outer").bounding_box()
            first_call = page.locator(f"{PANEL} .jp-CodeCell").nth(2).bounding_box()
            assert first_call["y"] + first_call["height"] < window["y"] + 2 * window["height"], path.stem
            page.set_viewport_size(size)


def test_the_extension_shows_an_error_in_the_parameters(lab: Lab, browser: object) -> None:
    path = copy_of(lab, "recover-objects", "typo", "address = https://nomad", with_extension=True)
    with lab.page(browser, path) as page:
        run_all_when_rendered(page)
        error = page.locator(PANEL).get_by_text("SyntaxError")
        expect(error).to_be_attached()
        expect(error).to_be_in_viewport()
        expect(page.locator(f"{PANEL} .cm-focused")).to_have_count(0)


@pytest.mark.parametrize("with_extension", [True, False])
def test_a_failed_step_is_on_the_screen(lab: Lab, browser: object, with_extension: bool) -> None:
    parameters = "backup = 'missing.snap'"
    path = copy_of(lab, "recover-objects", f"failing-{with_extension}", parameters, with_extension=with_extension)
    with lab.page(browser, path) as page:
        run_all_when_rendered(page)
        expect(page.locator(PANEL).get_by_text("The run has stopped here.")).to_be_in_viewport()
        wait_until_idle(page)
        assert "scrollIntoView" not in saved(page)
        expect(page.locator(PANEL).get_by_text("FAILED (practice)").first).to_be_in_viewport()
        assert '"output_type": "error"' not in saved(page)
        picture(page, "failed-step")


def test_a_successful_run_ends_at_its_summary(lab: Lab, browser: object) -> None:
    with lab.page(browser, copy_of(lab, "recover-objects", "passing", "", with_extension=True)) as page:
        run_all_when_rendered(page)
        expect(page.locator(PANEL).get_by_text("The practice run is complete.", exact=True)).to_be_in_viewport()
        wait_until_idle(page)
        picture(page, "summary")


def test_a_token_at_the_confirmation_is_not_saved(lab: Lab, browser: object) -> None:
    with snapkit.serve(FRIDAY) as cluster:
        parameters = f"address, backup, work = '{cluster.address}', '{THURSDAY}', 'work'\nobjects = 'jobs/payments/*'"
        with lab.page(browser, copy_of(lab, "recover-objects", "prompts", parameters, with_extension=False)) as page:
            run_all_when_rendered(page)
            for question in ("Secret ID", "To confirm"):
                prompt = page.locator(".jp-Stdin").filter(has_text=question).locator("input")
                prompt.fill(cluster.token)
                prompt.press("Enter")
            expect(page.locator(PANEL).get_by_text("The run has stopped here.")).to_be_in_viewport()
            wait_until_idle(page)
            assert cluster.token not in saved(page)


def test_without_objects_run_all_stops_at_the_line_to_paste(lab: Lab, browser: object) -> None:
    with snapkit.serve(FRIDAY) as cluster:
        parameters = f"address, backup, work = '{cluster.address}', '{THURSDAY}', 'unknown-objects'"
        parameters += f"\nimport os; os.environ['NOMAD_TOKEN'] = '{cluster.token}'"
        with lab.page(browser, copy_of(lab, "recover-objects", "empty", parameters, with_extension=True)) as page:
            run_all_when_rendered(page)
            expect(page.locator(PANEL).get_by_text("ACTION NEEDED").first).to_be_in_viewport()
            expect(page.locator(f"{PANEL} .jp-OutputArea pre").filter(has_text="objects = [").first).to_be_in_viewport()
            wait_until_idle(page)
            assert '"output_type": "error"' not in saved(page)
            picture(page, "action-needed")


def test_a_skipped_cell_is_on_the_screen_before_a_write(lab: Lab, browser: object) -> None:
    def run_cell(page: Page, number: int) -> None:
        page.evaluate("number => { window.jupyterapp.shell.currentWidget.content.activeCellIndex = number }", number)
        page.evaluate("() => { window.jupyterapp.commands.execute('notebook:run-cell') }")

    with snapkit.serve(FRIDAY) as cluster:
        with snapkit.open(FRIDAY) as friday:
            parameters = f"confirm = '{friday.meta.cluster_id[:8]}'"
        parameters += f"\naddress, backup, work = '{cluster.address}', '{THURSDAY}', 'skipped-cell'"
        parameters += f"\nimport os; os.environ['NOMAD_TOKEN'] = '{cluster.token}'"
        with lab.page(browser, copy_of(lab, "recover-objects", "skipped", parameters, with_extension=True)) as page:
            run_all_when_rendered(page)
            expect(page.locator(PANEL).get_by_text("ACTION NEEDED").first).to_be_in_viewport()
            wait_until_idle(page)
            add_parameters(page, "address, objects = 'http://127.0.0.1:1', ['jobs/payments/*']")
            for number in (1, 4, 6, 8, 10, 12):  # Cell 2 would read the new address.
                run_cell(page, number)
            prompt = page.locator(".jp-Stdin")
            expect(prompt).to_contain_text("does NOT use your change of")
            expect(prompt).to_be_in_viewport()
            picture(page, "skipped-cell")
            client = snapkit.Client(cluster.address, token=cluster.token)
            with client.snapshot() as live:
                assert "payments" not in live.jobs.index.get_level_values("Namespace")
            prompt.locator("input").press("Enter")
            wait_until_idle(page)


def test_the_summary_after_other_objects_and_some_cells(lab: Lab, browser: object) -> None:
    def output(page: Page, number: int) -> str:
        cells = json.loads(saved(page))["cells"]
        return "".join("".join(each.get("data", {}).get("text/plain", "")) for each in cells[number]["outputs"])

    def rerun(page: Page, objects: list[str], *numbers: int) -> None:
        add_parameters(page, f"objects = {objects!r}")
        for number in (1, *numbers):
            page.evaluate("n => { window.jupyterapp.shell.currentWidget.content.activeCellIndex = n }", number)
            page.evaluate("() => window.jupyterapp.commands.execute('notebook:run-cell').then(() => null)")

    choose, missing, plan, recover, check, wait, summary = range(6, 19, 2)
    with lab.page(browser, copy_of(lab, "recover-objects", "rerun", "", with_extension=True)) as page:
        run_all_when_rendered(page)
        expect(page.locator(PANEL).get_by_text("The practice run is complete.", exact=True)).to_be_in_viewport()
        rerun(page, ["jobs/shop/web"], plan, summary)
        assert "3 steps must be repeated" in output(page, summary)
        rerun(page, ["jobs/shop/web"], recover, check, wait, summary)
        assert ("1 of 1" in output(page, summary), "still deleted" in output(page, summary)) == (True, False)
        rerun(page, ["jobs/payments/payments"], choose, missing, plan, recover, check, wait, summary)
        assert "1 object deleted and 0 changed" in output(page, missing)
        assert "1 object: 1 written" in output(page, recover)
        expect(page.locator(PANEL).get_by_text("The practice run is complete.", exact=True)).to_be_attached()
        picture(page, "summary-after-rerun")
