"""A whole table is displayed with its main columns first. The data, and the user's own selections, stay as they are."""

import re
from html import unescape

import pandas as pd
import pytest

import snapkit
from snapkit.snapshot.flat_tables import FLAT_TABLES
from snapkit.snapshot.table_layouts import COLUMNS
from tests.conftest import DATA
from tests.support import samples


@pytest.fixture(scope="module")
def snap():
    with snapkit.open(DATA / "larger/larger.snap") as snapshot:
        yield snapshot


@pytest.fixture(autouse=True)
def terminal(monkeypatch):
    monkeypatch.setenv("COLUMNS", "100")
    with pd.option_context("display.max_columns", 0):
        yield


def html_columns(frame):
    return re.findall(r"<th>([^<]+)</th>", frame._repr_html_().partition("</tr>")[0])


def printed_columns(frame):
    return [name for name in str(frame).splitlines()[0].split() if name in frame.columns]


@pytest.mark.parametrize(
    ("expression", "first"),
    [
        ("snap.jobs", "Type Status"),
        ("snap.table('jobs', reveal=True).head()", "Type Status"),
        ("snap.jobs.query('Priority > 0').sort_values('Version')", "Type Status"),
        ("snap.jobs[snap.jobs.Priority > 0]", "Type Status"),
        ("snap.jobs.reset_index()", "Namespace ID Type Status"),
        ("snap.jobs.assign(Mine=1)", "Type Status Mine"),
        ("pd.concat([snap.jobs, snap.jobs])", "Type Status"),
        ("snap.nodes.set_index('Name')", "Status SchedulingEligibility"),
        ("snap.allocs.join(snap.nodes.Datacenter, on='NodeID')", "JobID ClientStatus NodeName Datacenter"),
        ("snap.allocs.merge(snap.nodes, left_on='NodeID', right_index=True)", "JobID ClientStatus NodeName Status"),
        ("snap.jobs.merge(snap.jobs, on=['Namespace', 'ID'])", "Type_x Type_y Status_x Status_y"),
        ("snapkit.health(snap)", "Label Why"),
        ("snap.search('redis')", "Table KeyText Path Context"),
        ("snapkit.timeline(snap)", "Time Message"),
    ],
)
def test_the_main_columns_come_first_and_a_notebook_has_all(snap, expression, first):
    frame = eval(expression)
    names = first.split()
    assert html_columns(frame)[: len(names)] == names
    assert printed_columns(frame)[: len(names)] == names
    assert sorted(html_columns(frame)) == sorted(frame.columns)


def test_the_caption_has_only_the_size(snap):
    frame = snap.jobs.head(4)
    assert f">4 rows, {len(frame.columns)} columns.</small>" in frame._repr_html_()


@pytest.mark.parametrize(
    "expression",
    [
        "snap.jobs[['Version', 'Status']]",
        "snap.jobs[list(snap.jobs)]",
        "snap.jobs.iloc[:, ::-1]",
        "snap.jobs.drop(columns='Region')",
        "snap.table('jobs', ['Version', 'Status'])",
        "snap.jobs[['Version', 'Status']].join(snap.job_summaries.rename_axis(['Namespace', 'ID']))",
    ],
)
def test_a_selection_is_shown_as_it_was_made(snap, expression):
    frame = eval(expression).head(3)
    assert html_columns(frame) == list(frame.columns)
    assert repr(frame) == repr(pd.DataFrame(frame))


def test_the_layouts_name_only_columns_that_exist(snap):
    assert FLAT_TABLES.keys() <= COLUMNS.keys()
    for table, names in COLUMNS.items():
        assert set(" ".join(names).split()) <= set(snap[table].columns), table


def test_exports_keep_the_stored_order(snap):
    jobs = snap.jobs
    assert html_columns(jobs) != list(jobs.columns)
    assert jobs.attrs == {}
    for export in ("to_csv", "to_html", "to_string"):
        assert getattr(jobs, export)() == getattr(pd.DataFrame(jobs), export)()


@pytest.mark.parametrize("width", [60, 80, 200])
def test_a_terminal_gets_the_columns_that_fit_and_the_names_of_the_others(snap, monkeypatch, width):
    monkeypatch.setenv("COLUMNS", str(width))
    text = str(snap.allocs)
    assert max(map(len, text.splitlines())) <= width
    assert set(snap.allocs.columns) <= set(re.findall(r"\w+", text))
    assert "ClientStatus" in printed_columns(snap.allocs)


def test_a_long_table_shows_both_ends_with_whole_ids(snap):
    allocs = pd.concat([snap.allocs] * 3)
    without_styles = re.sub(r"<[^>]*>", "", allocs._repr_html_())
    for text in (without_styles, str(allocs)):
        assert "252 rows" in text
        assert re.findall(r"(?m)^[-0-9a-f]{36}", text) == [*allocs.index[:5], *allocs.index[-5:]]


def test_the_options_of_pandas_apply(snap):
    with pd.option_context("display.max_rows", None):
        assert all(id_ in str(snap.allocs) for id_ in snap.allocs.index)
    with pd.option_context("display.max_columns", None):
        assert snap.allocs.EvalID.iloc[0] in str(snap.allocs)
    with pd.option_context("display.max_colwidth", None):
        assert snap.allocs.index[0] in snap.allocs._repr_html_()
    with pd.option_context("display.precision", 2):
        assert str(snap.tables).splitlines()[1].endswith(" 0.62")
    with pd.option_context("display.notebook_repr_html", False):
        assert snap.jobs._repr_html_() is None


def test_an_empty_frame_says_so_and_the_summaries_point_to_the_counts(snap):
    for display in (repr, lambda frame: frame._repr_html_()):
        assert "No rows. Columns: Type, Status," in display(snap.jobs.head(0))
        assert "job_counts" in display(snap.job_summaries)


def test_markup_in_a_whole_table_stays_text():
    name = "</td></tr></tbody><script>\x1b[2J"
    with snapkit.open(samples.archive({"jobs": [{"Namespace": "shop", "ID": name}]})) as snapshot:
        jobs = snapshot.jobs.assign(**{name: name})
    for frame in (jobs, jobs.head(0)):
        assert "<script>" not in frame._repr_html_()
        assert "</td></tr></tbody><script>" in unescape(frame._repr_html_())
        assert "\x1b" not in frame._repr_html_() + str(frame)
