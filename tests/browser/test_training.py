"""An exercise of the course in a real JupyterLab: run it, ask for a hint, give a wrong and a right answer."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

from snapkit.training import prepare_training
from tests.browser.contrast import faint
from tests.browser.driving import PANEL, PICTURES, THEMES, Lab, picture, run_all, use_theme, wait_until_idle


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


def test_the_clock_ticks_and_the_end_leads_on(lab: Lab, browser: Any, course: str) -> None:
    with lab.page(browser, f"{course}/06-the-drill.ipynb") as page:
        expect(page.locator(".jp-mod-dirty")).to_have_count(0)
        run_all(page)
        clock = page.locator(f"{PANEL} .snapkit-clock-pinned")
        expect(clock).to_have_text(re.compile(r"^0:\d\d of 30:00$"))
        before = clock.inner_text()
        expect(clock).not_to_have_text(before)
        picture(page, "clock")
        # The solution has a test of its own. Here, the three answers count as given.
        answers = "for letter in 'abc': drill._count_try(letter, 'found')\ntraining.course()"
        shown = write(page, page.locator(".jp-CodeCell").last, answers)
        expect(shown.get_by_role("link", name=re.compile("Next: 2. Why is it down"))).to_be_visible()
        shown.get_by_role("link", name="Open your course summary").click()
        home = page.frame_locator("iframe")
        expect(home.get_by_role("heading", name="6. The restore drill")).to_be_visible()
        picture(page, "my-course")
        page.get_by_role("tab", name="06-the-drill.ipynb").click()
        stopped = clock.inner_text()
        page.wait_for_timeout(1500)  # longer than a tick
        expect(clock).to_have_text(stopped)
