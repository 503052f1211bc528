"""On a team's Jupyter server and in VS Code, the explorer works or says why not."""

import json
import shutil
import sys
import sysconfig
import venv
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from tests.browser.contrast import faint
from tests.browser.driving import HOST, PANEL, Lab, picture, run_all, running_lab, wait_until_idle
from tests.conftest import DATA

LAPTOP = {"width": 1366, "height": 768}
SNAPSHOT = DATA / "nightly/intrusion/thursday.snap"
OPEN = f"import snapkit\n\nsnap = snapkit.open({str(SNAPSHOT)!r})\n"
SAYS_WHY = """() => [...document.querySelectorAll(".snapkit-static")].some(
    copy => copy.checkVisibility() && getComputedStyle(copy, "::before").content.includes("anywidget"))"""


@pytest.fixture
def web_ui(tmp_path: Path) -> str:
    """Return a cell that shows an empty page in place of Nomad's web UI."""
    (tmp_path / "index.html").write_text('<head><meta name="nomad-ui/config/environment"></head><body></body>')
    return f"import snapkit\n\ncluster = snapkit.serve({str(SNAPSHOT)!r})\ncluster.ui({str(tmp_path)!r})"


def show_on_a_laptop(page: Page, shown: Locator, name: str) -> None:
    """Scroll to an element on a small screen, beside the file browser."""
    page.set_viewport_size(LAPTOP)
    page.evaluate("window.jupyterapp.shell.activateById('filebrowser')")
    expect(page.locator("#filebrowser")).to_be_visible()
    shown.scroll_into_view_if_needed()
    picture(page, name)


def require_cookie(route: Route) -> None:
    """Respond as a sign-in proxy does."""
    if "cookie" in route.request.all_headers():
        route.continue_()
    else:
        route.fulfill(status=401)


def test_a_host_name_without_https_behind_a_sign_in_proxy(lab: Lab, browser, web_ui: str) -> None:
    hub = Lab(lab.address.replace("127.0.0.1", HOST), lab.folder)
    with hub.page(browser, "data/nightly/intrusion") as page:
        assert not page.evaluate("isSecureContext")
        page.locator(".jp-DirListing-item").filter(has_text="thursday.snap").dblclick()
        viewer = page.locator(".snapkit-Viewer:visible")
        viewer.get_by_role("button", name="payments/payments").first.click()
        viewer.get_by_role("button", name="allocs (").click()
        search = viewer.get_by_role("searchbox")
        expect(search).to_have_value("Namespace=payments JobID=payments")
        show_on_a_laptop(page, viewer, "plain-http")
        page.evaluate("addEventListener('copy', () => (window.hasCopied = true), true)")
        viewer.locator(".snapkit-rows .snapkit-take-code").click()
        page.wait_for_function("window.hasCopied")
        search.press("Control+v")
        assert "snapkit.open(" in search.input_value()

    with hub.page(browser, hub.write("proxied", web_ui)) as page:
        page.route("**/snapkit/served/**", require_cookie)
        run_all(page)
        frame = page.locator(f"{PANEL} iframe")
        expect(frame.content_frame.get_by_role("alert")).to_contain_text("below /snapkit/served/ without")
        show_on_a_laptop(page, frame.content_frame.get_by_role("alert").locator("b"), "sign-in-proxy")

        page.unroute("**/snapkit/served/**")
        frame.evaluate("frame => (frame.src = frame.src)")
        expect(frame.content_frame.get_by_role("note")).to_contain_text("This is a backup")
        expect(frame.content_frame.get_by_role("alert")).to_have_count(0)
        hub.errors[:] = [error for error in hub.errors if "/snapkit/served/" not in error]
    hub.context.close()


def server_environment(folder: Path) -> Path:
    """Create an environment with JupyterLab and ipywidgets, whose kernel runs in ours. Return its Python."""
    venv.create(folder, symlinks=True)
    [packages] = folder.glob("lib/*/site-packages")
    for package in Path(sysconfig.get_path("purelib")).iterdir():
        if "snapkit" not in package.name and "anywidget" not in package.name:
            (packages / package.name).symlink_to(package)
    share = folder / "share/jupyter"
    (share / "kernels/python3").mkdir(parents=True)
    (share / "lab").symlink_to(Path(sys.prefix, "share/jupyter/lab"))
    widgets = "labextensions/@jupyter-widgets"
    shutil.copytree(Path(sys.prefix, "share/jupyter", widgets), share / widgets)
    command = [sys.executable, "-m", "ipykernel_launcher", "-f", "{connection_file}"]
    kernel = {"argv": command, "display_name": "snapkit (ipykernel)", "language": "python"}
    (share / "kernels/python3/kernel.json").write_text(json.dumps(kernel))
    return folder / "bin/python"


def test_a_kernel_in_its_own_environment(browser, tmp_path: Path, web_ui: str) -> None:
    python = server_environment(tmp_path / "server")
    extensions = tmp_path / "server/share/jupyter/labextensions"
    with running_lab(tmp_path, tmp_path / "notebooks", python) as hub:
        name = hub.write("separate", f"{OPEN}snapkit.capacity_chart(snap)", web_ui, "snapkit.browse(snap)")
        with hub.page(browser, name) as page:
            run_all(page)
            static = page.locator(".snapkit-static")
            page.wait_for_function(SAYS_WHY)
            expect(page.get_by_text("Run this cell")).to_be_hidden()
            expect(page.get_by_text("Open this link on the machine that runs the kernel")).to_be_visible()
            expect(page.locator(f"{PANEL} iframe")).to_have_count(0)
            show_on_a_laptop(page, static.locator("b").first, "separate-kernel")

            chart = page.locator(f"{PANEL} .jp-OutputArea-output > img")
            assert chart.evaluate("chart => chart.naturalWidth > chart.parentElement.clientWidth")
            assert chart.evaluate("chart => chart.width <= chart.parentElement.clientWidth")
            page.evaluate("window.jupyterapp.commands.execute('docmanager:save').then(() => {})")

            shutil.rmtree(extensions)  # The server lacks ipywidgets too.
            page.goto(f"{hub.address}/lab/tree/{name}")
            page.wait_for_function(SAYS_WHY)

            for extension in ("@jupyter-widgets", "anywidget"):
                shutil.copytree(Path(sys.prefix, "share/jupyter/labextensions", extension), extensions / extension)
            page.reload()
            wait_until_idle(page)
            run_all(page)
            expect(page.get_by_role("button", name="payments/payments").first).to_be_visible()
            expect(static).to_be_hidden()
            hub.errors.clear()  # JupyterLab logs each widget that it can't load.
        hub.context.close()


#: Moves the outputs into the elements and colours of a dark VS Code. The class names are from its webviewPreloads.ts,
#: and from the widget renderer of its Jupyter extension.
LIKE_VS_CODE = """outputs => {
    document.body.classList.add("vscode-dark");
    document.body.insertAdjacentHTML("beforeend", `<div class="cell_container"><style>
        .cell_container { position: fixed; inset: 0; z-index: 100; padding: 16px; overflow: auto; }
        .cell_container { background: #1f1f1f; color: #ccc; color-scheme: dark; }
        .cell-output-ipywidget-background { background: white !important; }
        code { color: #d7ba7d; }
        a { color: #4daafc; }
    </style></div>`);
    for (const output of outputs) {
        const container = document.querySelector(".cell_container").appendChild(document.createElement("div"));
        container.className = "output_container";
        const inner = container.appendChild(document.createElement("div"));
        if (output.querySelector(".jupyter-widgets")) inner.className = "cell-output-ipywidget-background";
        inner.append(...output.children);
    }
}"""


def test_a_page_like_that_of_vs_code_shows_a_widget_once_and_readably(lab: Lab, browser) -> None:
    name = lab.write("like-vs-code", f"{OPEN}display(snapkit.browse(snap), snap)")
    with lab.page(browser, name) as page:
        run_all(page)
        expect(page.locator(f"{PANEL} .snapkit-live").first).to_be_attached()
        page.locator(f"{PANEL} .jp-OutputArea-output").evaluate_all(LIKE_VS_CODE)
        cell = page.locator(".cell_container")
        expect(cell.get_by_role("button", name="payments/payments").first).to_be_visible()
        expect(cell.locator(".snapkit-static")).to_have_count(1)
        expect(cell.locator(".snapkit-static")).to_be_hidden()
        picture(page, "like-vs-code")
        assert faint(cell) == []
    lab.shown = None  # The next test needs a new page.
