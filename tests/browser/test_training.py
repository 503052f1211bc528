"""An exercise of the course in a real JupyterLab: run it, ask for a hint, give a wrong and a right answer."""

from __future__ import annotations

import re
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

from snapkit.training import prepare_training
from snapkit.training.learner import CourseFolder
from tests.browser.contrast import faint
from tests.browser.driving import (
    PANEL,
    PICTURES,
    THEMES,
    Lab,
    picture,
    restart_kernel,
    run_all,
    running_lab,
    use_theme,
    wait_until_idle,
    wait_until_rendered,
)


@pytest.fixture(scope="module")
def course(lab: Lab) -> str:
    """Create a private copy of the course in JupyterLab's folder."""
    return prepare_training(lab.folder / "course").parent.name


def write(page: Any, cell: Any, code: str) -> Any:
    """Replace the content of a cell and run it. Return its output."""
    cell.locator(".cm-content").click()
    page.keyboard.press("Control+A")
    page.keyboard.insert_text(code)
    page.keyboard.press("Control+Enter")
    wait_until_idle(page)
    return cell.locator(".jp-OutputArea")  # A slow cell has a second output, for the progress indicator.


def test_a_learner_solves_an_exercise(lab: Lab, browser: Any, course: str) -> None:
    with lab.page(browser, f"{course}/02-why-is-it-down.ipynb") as page:
        run_all(page)
        panel = page.locator(PANEL)
        outputs = panel.locator(".jp-OutputArea-output")
        expect(outputs.get_by_text("Not yet.")).to_have_count(6)
        expect(outputs.get_by_text("Find out from five backups")).to_be_visible()
        first = panel.locator(".jp-CodeCell").filter(has_text='exercise.check("a", ...)')
        number = first.evaluate("cell => [...document.querySelectorAll('.jp-CodeCell')].indexOf(cell)")
        cell = page.locator(".jp-CodeCell").nth(number)
        expect(write(page, cell, 'exercise.hint("a")')).to_contain_text("Hint 1 of 2:")
        expect(write(page, cell, 'exercise.hint("a")')).to_contain_text("Hint 2 of 2:")
        wrong = write(page, cell, 'exercise.check("a", ["checkout", "blog"])')
        expect(wrong).to_contain_text("✗ Not yet. 1 of your answers is correct")
        right = write(page, cell, 'exercise.check("a", snapkit.health(friday).query("Down"))')
        expect(right).to_contain_text("✔ Correct. Nomad's own Status")
        for theme in THEMES:
            use_theme(page, theme)
            assert faint(outputs) == []
            right.scroll_into_view_if_needed()
            picture(page, "training" if theme.endswith("Light") else "training-dark")


def test_the_start_page_shows_progress_and_links_to_exercises(lab: Lab, browser: Any, course: str) -> None:
    with lab.page(browser, f"{course}/00-start-here.ipynb") as page:
        run_all(page)
        table = page.locator(f"{PANEL} .jp-OutputArea-output table")
        expect(table.locator("tbody tr, tr").filter(has_text="The restore drill")).to_contain_text("0 of 3")
        for theme in THEMES if PICTURES else ():
            use_theme(page, theme)
            table.scroll_into_view_if_needed()
            picture(page, "training-start" if theme.endswith("Light") else "training-start-dark")
        page.locator(PANEL).get_by_role("link", name="What a snapshot is").first.click()
        expect(page.get_by_role("heading", name="1. What a snapshot is")).to_be_visible()


RESTORE = """backup = drill.folder / "thursday.snap"
try:
    client.snapshot()
except snapkit.SnapshotError:
    print("The first download was truncated.")
plan = snapkit.plan_restore(client, backup, token_after=envelope)
snapkit.apply_restore(client, plan, backup, journal=journal, confirm=plan.confirmation, token_after=envelope)
snapkit.resume_restore(client, journal, restart_lost=True, token_after=envelope)
drill.check("b")"""
SOLUTION = {
    'drill.check("a", ...)': 'drill.check("a", "thursday.snap")',
    'drill.check("b")': RESTORE,
    'drill.check("c", ...)': """drill.check("c", 'token "drill", token "contractor"')""",
}


def stored_clock(folder: Path) -> Any:
    return CourseFolder(folder).progress()["the-drill"].get("clock")


def test_the_drill_is_done_twice_with_a_restart_of_jupyterlab_in_between(browser: Any, tmp_path: Path) -> None:
    folder = prepare_training(tmp_path / "course").parent
    with running_lab(tmp_path, folder) as lab, lab.page(browser, "course/06-the-drill.ipynb") as page:
        run_all(page)
        panel, clock = page.locator(PANEL), page.locator(f"{PANEL} .snapkit-clock-pinned")
        expect(clock).to_have_text(re.compile(r"^\d+:\d\d of 30:00$"))
        expect(clock).not_to_have_text(clock.inner_text())
        picture(page, "clock")
        restart_kernel(page)
        expect(panel.get_by_role("timer").last).to_contain_text("The attempt has ended")
        expect(clock).to_have_count(0)
        picture(page, "drill-interrupted")
        assert stored_clock(folder) is None

        page.evaluate("() => window.jupyterapp.commands.execute('notebook:clear-all-cell-outputs')")
        run_all(page)
        cells = panel.locator(".jp-CodeCell")
        for question, answer in SOLUTION.items():
            number = next(number for number, text in enumerate(cells.all_inner_texts()) if question in text)
            shown = write(page, cells.nth(number), answer)
            expect(shown).to_contain_text("✔ Correct.")
        first = stored_clock(folder)
        seconds = (datetime.fromisoformat(first["ended"]) - datetime.fromisoformat(first["begun"])).seconds
        expect(clock).to_have_text(f"{seconds // 60}:{seconds % 60:02} of 30:00")
        picture(page, "drill-first")
        expect(shown.get_by_role("link", name=re.compile("Next: 2. Why is it down"))).to_be_visible()
        page.evaluate("() => window.jupyterapp.shell.currentWidget.context.save()")
        shown.get_by_role("link", name="Open your course summary").click()
        expect(page.frame_locator("iframe").get_by_role("heading", name="6. The restore drill")).to_be_visible()
        picture(page, "my-course")
        page.context.close()

    with running_lab(tmp_path, folder) as lab, lab.page(browser, "course/06-the-drill.ipynb") as page:
        panel = page.locator(PANEL)
        wait_until_rendered(page)
        expect(panel.get_by_text("The clock stopped at")).to_have_count(2)
        page.evaluate("() => window.jupyterapp.commands.execute('notebook:clear-all-cell-outputs')")
        run_all(page)
        expect(panel.get_by_text("✔ Correct.")).to_have_count(3)
        expect(panel.get_by_text("That was the last question")).to_have_count(1)
        picture(page, "drill-second")
        panel.locator(".jp-OutputArea").get_by_text("This is a new attempt").scroll_into_view_if_needed()
        picture(page, "drill-second-start")
        page.context.close()
        lab.errors[:] = [error for error in lab.errors if "widget model not found" not in error]  # the saved clocks
    assert stored_clock(folder)["begun"] >= first["ended"]
    assert len(list(folder.glob("old/*/files/the-drill/restore.jsonl"))) == 1
