"""On a terminal, a table begins with what people came for, and its footer leads to the next step."""

import re

import pytest

import snapkit
from snapkit._internal.display.frame_layout import display_order, layout_of
from snapkit.cli import main
from snapkit.snapshot.table_layouts import COLUMNS
from tests.cli.piped import piped
from tests.conftest import path_of
from tests.support import samples

MONDAY, LARGER, EDITS = map(path_of, ("v2.0.5/monday", "larger/larger", "edits/after"))


@pytest.fixture
def screen(capsys, monkeypatch):
    """Return what a command prints on a terminal of some width."""

    def printed(width, *words):
        monkeypatch.setattr("sys.stdout.isatty", lambda: True, raising=False)
        monkeypatch.setattr("sys.argv", ["snapkit", *map(str, words)])
        monkeypatch.setenv("COLUMNS", str(width))
        with pytest.raises(SystemExit) as exited:
            main()
        assert not exited.value.code
        return capsys.readouterr().out

    return printed


def heading_of(text):
    return "".join(text.partition("─")[0].split())


@pytest.mark.parametrize("width", [80, 100])
@pytest.mark.parametrize(
    ("file", "table", "names"),
    [
        pytest.param(EDITS, "tasks", "JobID Image MB", marks=pytest.mark.runs("always")),
        (LARGER, "tasks", "JobID Image MB"),
        (LARGER, "jobs", "ID Health Why"),
        (LARGER, "allocs", "JobID Status Node"),
        (LARGER, "node_resources", "Name FreeCPU FreeMemoryMB"),
        (LARGER, "services", "ServiceName Address Port"),
        (LARGER, "deployments", "JobID Status ModifyTime"),
        (LARGER, "task_events", "Time JobID Message"),
        (LARGER, "acl_tokens", "Name Type Expiration"),
    ],
    ids=lambda value: getattr(value, "stem", value),
)
def test_the_first_screen_has_the_main_columns(screen, file, table, names, width):
    text = screen(width, "show", file, table)
    assert [name for name in names.split() if name not in heading_of(text)] == []
    assert max(map(len, text.splitlines())) <= width


@pytest.mark.parametrize("table", [table for table in COLUMNS if table != "scheduler_config"])
def test_the_shell_has_the_order_of_a_notebook(table, opened):
    frame = opened("every-table/every-table").table(table)
    names = piped("show", path_of("every-table/every-table"), table).out.splitlines()[0].split()
    assert [name for name in names if name in frame.columns] == display_order(frame, layout_of(frame))


@pytest.mark.parametrize("table", ["allocs", "tasks", "nodes"])
def test_a_terminal_names_each_column_that_it_hides(screen, table):
    text = screen(80, "show", LARGER, table)
    hidden = re.findall(r"\w+", text.partition("More columns")[2])
    shown = set(re.findall(r"[A-Z][a-z]+|[A-Z]+\b", text.partition("─")[0]))
    for name in snapkit.open(LARGER).table(table):
        assert name in hidden or set(re.findall(r"[A-Z][a-z]+|[A-Z]+\b", name)) <= shown


def test_a_flat_table_keeps_its_job_beside_the_named_columns(screen, tmp_path):
    def job(namespace, image):
        task = {"Name": "app", "Driver": "docker", "Config": {"image": image}}
        return {"Namespace": namespace, "ID": "web", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}

    file = tmp_path / "two.snap"
    file.write_bytes(samples.archive({"jobs": [job("prod", "web:1"), job("staging", "web:2")]}))
    words = ("show", file, "tasks", "--columns", "Image", "--where", "Image = 'web:2'")
    assert piped(*words).out == "Image\nweb:2\n"
    assert ["staging", "web", "web:2"] in [line.split() for line in screen(80, *words).splitlines()]


@pytest.mark.parametrize(
    ("words", "options"),
    [
        (("show", MONDAY, "jobs", "--columns", "Meta.owner"), ["--metadata", "--reveal"]),
        (("show", MONDAY, "jobs", "--columns", "Meta.owner", "--metadata"), []),
        (("show", EDITS, "tasks", "--columns", "Env"), ["--reveal"]),
        (("show", EDITS, "tasks", "--columns", "Env", "--reveal"), []),
        (("show", MONDAY, "jobs"), []),
        (("show", MONDAY, "variables"), ["--reveal"]),
        (("show", MONDAY, "variables", "shop/nomad/jobs/web"), ["--reveal"]),
        (("search", MONDAY, "storefront"), ["--metadata", "--reveal"]),
        (("fleet", "sql", MONDAY, "SELECT Meta->>'owner' AS owner FROM jobs"), ["--metadata", "--reveal"]),
        (("fleet", "sql", MONDAY, "SELECT SecretID FROM nodes"), ["--reveal"]),
    ],
    ids=str,
)
def test_a_mask_comes_with_the_option_that_shows_it(screen, words, options):
    assert re.findall("--(?:metadata|reveal)", screen(100, *words)) == options


def test_a_job_leads_to_its_job_file(screen, tmp_path):
    command = screen(100, "show", MONDAY, "jobs", "web").splitlines()[-1].partition("snapkit ")[2]
    assert command == f"recover {snapkit.open(MONDAY).meta.source} jobs/shop/web --to DIR"
    assert piped("recover", MONDAY, "jobs/shop/web", "--to", tmp_path / "out").status == 0
    assert any('job "web"' in file.read_text() for file in (tmp_path / "out").rglob("*.hcl"))


def test_a_star_in_sql_hides_no_column_that_the_query_names(screen):
    text = screen(80, "fleet", "sql", MONDAY, "SELECT *, Priority * 2 AS twice FROM jobs WHERE NodePool = 'default'")
    assert all(name in heading_of(text) for name in ("twice", "Priority", "Pool"))
    assert "More columns" in text
