"""The banner of Nomad's web UI says if the served state is a copy.

An empty page stands in for the UI, which conda-forge's Nomad lacks. The banner does not depend on the UI's own code.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

import snapkit
from snapkit import archive
from snapkit.archive.copy_marks import MARK
from snapkit.snapshot.salvage import write_salvaged
from tests.browser.driving import Lab, picture, run_all
from tests.conftest import ROOT, path_of

MONDAY = path_of("v2.0.5/monday")
SALVAGED = "salvaged copy, which may lack records. Jobs that were running can look failed"


@pytest.fixture(scope="module")
def ui(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("ui")
    (folder / "index.html").write_text('<head><meta name="nomad-ui/config/environment"></head><body></body>')
    return folder


@pytest.fixture(scope="module")
def copies(lab: Lab) -> Path:
    folder = lab.folder / "copies"
    folder.mkdir()
    content = path_of("larger/larger").read_bytes()
    with snapkit.open(content[: len(content) * 6 // 10], salvage=True) as snapshot:
        write_salvaged(snapshot, folder / "salvaged.snap")
    snapkit.redact_snapshot(MONDAY, folder / "redacted.snap")
    snapkit.redact_snapshot(folder / "salvaged.snap", folder / "both.snap")
    with snapkit.open(MONDAY) as snapshot:
        write_salvaged(snapshot, folder / "complete.snap")
        for kind in ("rebuilt", "unknown"):
            meta = {**snapshot.archive.meta, MARK: kind}
            archive.write(folder / f"{kind}.snap", meta, snapshot.chunks(), snapshot.meta.size)
    return folder


@pytest.fixture
def page(browser: Any) -> Iterator[Any]:
    with browser.new_context() as context:
        yield context.new_page()


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("salvaged.snap", SALVAGED),
        ("redacted.snap", "redacted copy. Its secrets are made up"),
        ("both.snap", "can be missing. This is a redacted copy"),
        ("complete.snap", "No record was lost"),
        ("rebuilt.snap", "rebuilt from a Raft log"),
        ("unknown.snap", "This is a copy"),
        (str(ROOT / "tests/checks/nomad-redacted.snap"), "Nomad has removed the root keys"),
    ],
    ids=lambda value: Path(value).stem[:20],
)
def test_each_kind_of_copy_has_its_warning(file: str, text: str, copies: Path, ui: Path, page: Any) -> None:
    with snapkit.serve(copies / file) as cluster:
        page.goto(cluster.ui(ui))
        expect(page.get_by_role("note").get_by_text(text)).to_be_visible()


def test_the_warning_follows_a_restore_and_outlasts_a_write(copies: Path, ui: Path, page: Any) -> None:
    with snapkit.serve(MONDAY) as cluster:
        page.goto(cluster.ui(ui))
        expect(page.get_by_role("note")).to_contain_text("This is a backup")
        expect(page.locator("#snapkit-copy")).to_be_hidden()
        put = {"headers": {"X-Nomad-Token": cluster.token}, "fail_on_status_code": True}
        page.request.put(f"{cluster.address}/v1/operator/snapshot", data=(copies / "salvaged.snap").read_bytes(), **put)
        page.request.put(f"{cluster.address}/v1/namespace/new", data={"Name": "new"}, **put)
        page.reload()
        expect(page.get_by_text(SALVAGED)).to_be_visible()


def test_the_warning_is_that_of_the_selected_day(copies: Path, ui: Path, page: Any) -> None:
    with snapkit.serve([MONDAY, copies / "salvaged.snap"]) as cluster:
        page.add_init_script(f"localStorage.nomadTokenSecret = '{cluster.token}'")
        page.add_init_script("addEventListener('load', () => fetch('/v1/regions'))")  # A request shows the bar.
        # As Nomad's UI, this one restarts without loading the page again.
        page.add_init_script("window.require = () => ({ default: { NAMESPACES: [{ reset() {} }] } })")
        page.goto(cluster.ui(ui))
        for day, is_copy in (("monday", False), ("salvaged salvaged copy", True), ("monday", False)):
            page.get_by_role("button", name=day).click()
            expect(page.locator("[aria-current]")).to_contain_text(day)
            expect(page.get_by_text(SALVAGED)).to_be_visible(visible=is_copy)
            picture(page, f"banner-{day.split()[0]}")
            page.reload()
            expect(page.locator("[aria-current]")).to_contain_text(day)
            expect(page.get_by_text(SALVAGED)).to_be_visible(visible=is_copy)


def test_the_viewer_s_button_shows_the_warning(copies: Path, ui: Path, lab: Lab, browser: Any) -> None:
    cell = f"import os, snapkit\nos.environ['SNAPKIT_WEB_UI'] = {str(ui)!r}\nsnapkit.browse('copies/salvaged.snap')"
    with lab.page(browser, lab.write("salvaged", cell)) as page:
        run_all(page)
        page.get_by_role("button", name="Nomad's web UI").click()
        expect(page.frame_locator('iframe[title="Nomad"]').get_by_text(SALVAGED)).to_be_visible()
