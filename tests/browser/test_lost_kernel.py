"""A view whose kernel is gone or out of reach says so, and loses no note."""

import shutil
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

import snapkit
from tests.browser.contrast import faint
from tests.browser.driving import (
    PANEL,
    THEMES,
    TOKEN,
    VIEWER,
    Lab,
    open_file,
    picture,
    row,
    run_all,
    running_lab,
    use_theme,
    wait_until_idle,
)
from tests.conftest import path_of
from tests.support.ports import free_port

FINDING = "Anonymous requests were granted write access"
GONE = "The kernel has stopped or was restarted"


def write_nights(root: Path, name: str) -> Path:
    """Write two backups to `name`/nights, and return the path of their case."""
    (root / name / "nights").mkdir(parents=True)
    for day in ("tuesday", "wednesday"):
        shutil.copyfile(path_of(f"nightly/intrusion/{day}"), root / name / "nights" / f"{day}.snap")
    return root / name / "case-nights-5bce230d.jsonl"


def notes(case: Path) -> list[str]:
    return [entry["note"] for entry in snapkit.Case(case).entries]


def add(view: Locator, note: str | None = None) -> None:
    if note is not None:
        view.get_by_label("Case", exact=True).fill(note)
    view.get_by_role("button", name="Add to case").click(force=True)  # as a person does, also if it is disabled


def begin_case(page: Page) -> Locator:
    """Open What happened for the folder `nights`, and add a first entry."""
    page.locator(".jp-DirListing-item").filter(has_text="nights").first.click(button="right")
    page.get_by_role("menuitem", name="What happened").click()
    viewer = page.locator(VIEWER)
    row(viewer, FINDING).click()
    add(viewer, "first")
    expect(viewer.get_by_text("Entry 1 of case-nights-5bce230d.jsonl")).to_be_visible()
    return viewer


def expect_notice(view: Locator, text: str) -> None:
    expect(view.locator(".snapkit-notice")).to_contain_text(text)
    expect(view.get_by_text("Entry 1 of")).to_be_hidden()
    expect(view.locator(":is(button, select):enabled:not(.snapkit-notice button)")).to_have_count(0)


def add_kept_note(view: Locator, case: Path) -> None:
    expect(view.get_by_text("This note is not in the case yet")).to_be_visible()
    expect(view.get_by_label("Case", exact=True)).to_have_value("second")
    row(view, FINDING).click()
    add(view)
    expect(view.get_by_text(f"Entry 2 of {case.name}: {FINDING}")).to_be_visible()
    expect(view.get_by_label("Case", exact=True)).to_have_value("")
    assert notes(case) == ["first", "second"]


def ask_server(page: Page, lab: Lab, method: str, path: str = "") -> None:
    """Send a request about the only kernel, of which the page knows nothing."""
    headers = {"Authorization": f"token {TOKEN}"}
    sessions = page.request.get(f"{lab.address}/api/sessions", headers=headers).json()
    kernel = max((each["kernel"] for each in sessions), key=lambda each: each["last_activity"])
    assert page.request.fetch(f"{lab.address}/api/kernels/{kernel['id']}{path}", method=method, headers=headers).ok


def test_a_note_outlives_the_shutdown_of_a_viewers_kernel(lab: Lab, browser) -> None:
    case = write_nights(lab.folder, "shutdown")
    with lab.page(browser, "shutdown") as page:
        viewer = begin_case(page)
        page.evaluate("() => window.jupyterapp.serviceManager.sessions.shutdownAll()")
        add(viewer, "second")
        expect_notice(viewer, GONE)
        for theme in THEMES:
            use_theme(page, theme)
            assert faint(viewer.locator(".snapkit-notice")) == []
            picture(page, f"viewer-gone-{theme.split()[1].lower()}")
        assert notes(case) == ["first"]
        viewer.get_by_role("button", name="Open again").click()
        add_kept_note(viewer, case)
        picture(page, "viewer-back")


def test_a_note_outlives_a_restart_from_elsewhere_and_a_reload(lab: Lab, browser) -> None:
    case = write_nights(lab.folder, "reload")
    with lab.page(browser, "reload") as page:
        viewer = begin_case(page)
        viewer.get_by_label("Case", exact=True).fill("second")
        ask_server(page, lab, "POST", "/restart")
        expect_notice(viewer, GONE)
        page.reload()
        add_kept_note(viewer, case)


def test_a_note_outlives_the_death_of_the_kernel(lab: Lab, browser) -> None:
    case = write_nights(lab.folder, "death")
    with lab.page(browser, "death") as page:
        viewer = begin_case(page)
        viewer.get_by_label("Case", exact=True).fill("second")
        kernel = "window.jupyterapp.shell.currentWidget.content._session.session.kernel"
        page.evaluate(f"() => void {kernel}.requestExecute({{code: 'import os; os._exit(1)'}}).done.catch(() => 0)")
        expect_notice(viewer, GONE)
        page.get_by_role("button", name="Read again").click()
        add_kept_note(viewer, case)


def test_a_note_outlives_a_restart_of_the_server(browser, tmp_path: Path) -> None:
    case, port = write_nights(tmp_path, "restart"), free_port()
    with running_lab(tmp_path, tmp_path / "restart", port=port) as lab, lab.page(browser, "restart") as page:
        viewer = begin_case(page)
    try:
        add(viewer, "second")
        expect_notice(viewer, "kernel")
        with running_lab(tmp_path, tmp_path / "restart", port=port, token="each-start-has-its-own"):
            page.add_locator_handler(page.locator(".jp-Dialog"), lambda dialog: dialog.locator("button").last.click())
            viewer.locator(".snapkit-notice button").evaluate("each => each.innerText == 'Reconnect' && each.click()")
            viewer.get_by_role("button", name="Open again").click()
            add_kept_note(viewer, case)
    finally:
        lab.context.close()


class Network(socketserver.ThreadingTCPServer):
    """Passes connections on to JupyterLab. It can drop the kernel's messages in either direction, or cut them off."""

    daemon_threads = True
    drops = ""  # "requests" or "answers"
    is_down = False

    def __init__(self, lab: Lab) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.target = "127.0.0.1", int(lab.address.rpartition(":")[2])
        self.channels: list[socket.socket] = []

    def finish_request(self, request, client_address) -> None:
        is_kernel = b"/channels?" in request.recv(200, socket.MSG_PEEK)
        if is_kernel and self.is_down:
            return
        if is_kernel:
            self.channels.append(request)
        with socket.create_connection(self.target) as server:
            answers = threading.Thread(target=self._copy, args=[server, request, is_kernel and "answers"], daemon=True)
            answers.start()
            self._copy(request, server, is_kernel and "requests")
            answers.join()

    def _copy(self, source: socket.socket, target: socket.socket, direction: str | bool) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if direction != self.drops:
                    target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def cut(self) -> None:
        self.is_down, self.drops = True, ""
        while self.channels:
            with suppress(OSError):
                self.channels.pop().shutdown(socket.SHUT_RDWR)


@contextmanager
def page_behind(lab: Lab, browser, path: str) -> Iterator[tuple[Page, Network]]:
    with Network(lab) as network:
        threading.Thread(target=network.serve_forever, daemon=True).start()
        remote = Lab(f"http://127.0.0.1:{network.server_address[1]}", lab.folder)
        try:
            with remote.page(browser, path) as page:
                yield page, network
                remote.errors[:] = [error for error in remote.errors if "WebSocket connection" not in error]
        finally:
            remote.context.close()
            network.shutdown()


@pytest.mark.parametrize("drops", ["requests", "answers"])
def test_a_click_on_a_failing_connection_is_written_once(lab: Lab, browser, drops: str) -> None:
    case = write_nights(lab.folder, drops)
    with page_behind(lab, browser, drops) as (page, network):
        viewer = begin_case(page)
        network.drops = drops
        add(viewer, "second")
        expect(viewer.get_by_text("Entry 1 of")).to_be_hidden()
        expect(viewer.locator(".snapkit-notice")).to_contain_text("has not answered your last click")
        network.cut()
        expect_notice(viewer, "The connection to the kernel is lost")
        picture(page, "viewer-lost")
        network.is_down = False  # JupyterLab reconnects by itself.
        expect(viewer.get_by_role("button", name="Add to case")).to_be_enabled()
        expect(viewer.get_by_text("Entry 1 of")).to_be_hidden()
        add(viewer)
        expect(viewer.get_by_text(f"Entry 2 of {case.name}")).to_be_visible()
        expect(viewer.get_by_label("Case", exact=True)).to_have_value("")
        expect(viewer.locator(".snapkit-notice")).to_have_count(0)
    assert notes(case) == ["first", "second"]


def test_the_views_of_a_notebook_say_that_its_kernel_is_gone(lab: Lab, browser) -> None:
    case = write_nights(lab.folder, "cells")
    cells = [
        "import snapkit\nsnapkit.browse('nights/tuesday.snap', at='jobs')",
        "from snapkit import training\n"
        "snapkit.RestoreWizard(training.demo_client('nights/wednesday.snap'), 'nights/tuesday.snap')",
    ]
    snapkit.Case(case).note("first")
    with lab.page(browser, lab.write("cells/views", *cells)) as page:
        run_all(page)
        views = page.locator(f"{PANEL} .snapkit-view")
        expect(views.last.get_by_role("button", name="Check")).to_be_enabled()
        views.first.get_by_label("Case", exact=True).fill("second")
        page.evaluate("() => window.jupyterapp.shell.currentWidget.sessionContext.shutdown()")
        for view in (views.first, views.last):
            expect_notice(view, "Run this cell again")
        picture(page, "notebook-gone")
        page.evaluate("() => window.jupyterapp.shell.currentWidget.sessionContext.changeKernel({name: 'python3'}) && 0")
        wait_until_idle(page)
        run_all(page)
        expect(views.first.get_by_text("This note is not in the case yet")).to_be_visible()
        views.first.get_by_label("Case", exact=True).press("Enter")
        expect(views.first.get_by_text(f"Entry 2 of {case.name}")).to_be_visible()
    assert notes(case) == ["first", "second"]


def test_a_tab_follows_its_renamed_file(lab: Lab, browser) -> None:
    write_nights(lab.folder, "renamed")
    with lab.page(browser, "renamed/nights") as page:
        open_file(page, "tuesday.snap")
        viewer = page.locator(VIEWER)
        expect(viewer.get_by_text("nights/tuesday.snap").first).to_be_visible()
        rename = "paths => window.jupyterapp.serviceManager.contents.rename(...paths)"
        page.evaluate(rename, ["renamed/nights/tuesday.snap", "renamed/nights/before.snap"])
        expect(viewer.get_by_text("nights/before.snap").first).to_be_visible()
        viewer.get_by_role("button", name="Verify").click()
        expect(viewer.get_by_text("No error was found.")).to_be_visible()
