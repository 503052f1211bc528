"""A table loads a nested field when an expression names it, but only for rows that are provably its own."""

import gc
import pickle
import weakref

import pandas as pd
import pytest

import snapkit
from snapkit.snapshot.field_loader import _loadable_fields
from snapkit.snapshot.flat_tables import FLAT_TABLES
from tests._internal.display.masked_samples import contents, lines
from tests.conftest import DATA
from tests.support import samples

KEYS = [("prod", "web"), ("prod", "db"), ("test", "web"), ("test", "Meta")]


def cluster(release, keys=KEYS, **options):
    """Open a snapshot whose nested fields name their job and its release. No other column tells releases apart."""
    jobs = []
    for number, (namespace, name) in enumerate(keys):
        mark = {"of": f"{namespace}/{name}", "release": release}
        group = {"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec", "Env": mark}]}
        job = {"Namespace": namespace, "ID": name, "Name": f"job{number}", "Priority": number, "Meta": mark}
        jobs.append(job | {"ModifyIndex": 5, "Datacenters": ["east", name], "TaskGroups": [group]})
    return snapkit.open(samples.archive({"jobs": jobs}), **options)


@pytest.fixture
def snap():
    with cluster("old") as snapshot:
        yield snapshot


def owners(column):
    return [cell["of"] for cell in column]


def refusal(call):
    with pytest.raises((AttributeError, KeyError)) as caught:
        call()
    return " ".join([str(caught.value), *getattr(caught.value, "__notes__", ())])


#: Each expression gives the mark of some rows, and then their positions in `KEYS`.
LOADED = """
    j.Meta; 0123
    j['Meta']; 0123
    j[j.Priority > 1].Meta; 23
    j.sort_values('Priority', ascending=False).head(3).Meta; 321
    j.iloc[[1, 1, 0]].Meta; 110
    j.iloc[:0].Meta;
    j.reset_index().iloc[::-1].Meta; 3210
    j.reset_index().set_index('ID').Meta; 0123
    j.set_index('Name').iloc[::-1]['Meta']; 3210
    j.assign(Note=1).Meta; 0123
    j[['Name', 'Meta']].Meta; 0123
    j.loc[j.Priority == 1, 'Meta']; 1
    j.loc['test', ['Name', 'Meta']].Meta; 23
    j.loc['prod', 'Meta']; 01
    j.explode('Datacenters').query('Datacenters == "db"').Meta; 1
    j.query('Datacenters.str.len() == 2 and Priority < @limit').Meta; 01
    j.sort_values('Meta.of').Meta; 1032
    j.dropna(subset='Meta').Meta; 0123
    [cell for _, group in j.groupby('Namespace') for cell in group.Meta]; 0123
    j.groupby('Type', dropna=False)[list(j.columns.drop('Type'))].apply(lambda group: group.Meta.tolist()).sum(); 0123
    j.groupby('Namespace').apply(lambda group: group.Meta.tolist()).sum(); 0123
    j.drop(columns='Priority').Meta; 0123
    t.Env; 0123
    t.query('JobID == "web"').iloc[::-1]['Env']; 20
    t[['JobID', 'Env']].Env; 0123
"""


@pytest.mark.runs("always", cases=4)
@pytest.mark.parametrize("line", lines(LOADED))
def test_each_row_gets_its_own_field(snap, line):
    code, positions = line.split(";")
    jobs, tasks = snap.jobs, snap.tasks
    result = eval(code, {"j": jobs, "t": tasks, "limit": 2})
    assert owners(result) == ["/".join(KEYS[int(position)]) for position in positions.strip()]
    assert jobs.equals(snap.jobs)
    assert list(tasks) == snap.columns("tasks")


#: After each statement, `f` has rows whose field could be that of another row, or of another snapshot.
FOREIGN = """
    f.update(new)
    f.loc[:] = new
    f.iloc[0] = new.iloc[0]
    f = f.iloc[::-1].set_axis(f.index)
    f.iloc[:, :2] = new.iloc[:, :2].to_numpy()
    f.loc[f.index[:1], :] = new.iloc[:1]
    f[:] = new
    f[list(new)] = new
    f.isetitem(list(range(f.shape[1])), new)
    f = f.where(f.isna(), new)
    f.mask(f.notna(), new, inplace=True)
    f = f.fillna(new)
    f = f.combine_first(new)
    f = f.combine(new, lambda _, other: other)
    f = pd.concat([f.iloc[:1], new.iloc[1:]])
    f = f.iloc[:, :0].join(new)
    f.index = f.index[::-1]
    f = f.shift()
    f = f.iloc[::-1].reset_index(drop=True)
    f = f.replace({'prod': 'test'}).rename(index={'prod': 'test'})
    f = f.iloc[:, :1]
    f = pickle.loads(pickle.dumps(f))
"""


@pytest.mark.runs("always", cases=8)
@pytest.mark.parametrize(("table", "field"), [("jobs", "Meta"), ("tasks", "Env")])
@pytest.mark.parametrize("code", lines(FOREIGN))
def test_rows_that_may_be_others_get_no_field(snap, code, table, field):
    with cluster("new") as other:
        names = {"f": snap[table], "new": other[table], "pd": pd, "pickle": pickle}
        assert names["f"].equals(names["new"])
        assert len(names["f"][field]) == len(KEYS)
        exec(code, names)
        for frame in (names["f"], names["f"].head(3)):
            assert field in refusal(lambda: frame[field])  # noqa: B023 - it is called at once


@pytest.mark.runs("always")
def test_rows_that_nothing_tells_apart_get_no_field():
    with cluster("old", [KEYS[0], KEYS[0]]) as twins:
        for table, field in (("jobs", "Meta"), ("tasks", "Env")):
            assert f'snap.table("{table}"' in refusal(lambda: twins[table][field])  # noqa: B023


def test_new_columns_keep_the_fields(snap):
    jobs = snap.jobs
    jobs["Rank"] = range(4)
    jobs.loc[jobs.Rank > 1, "Rank"] = [7, 8]
    jobs.loc[jobs.Rank == 0, "Note"] = "first"
    assert owners(jobs.Meta) == list(map("/".join, KEYS))


def test_a_row_with_the_name_of_a_field_is_still_a_row(snap):
    assert snap.jobs.loc["test", "Meta"].Name == "job3"


@pytest.mark.runs("always")
def test_an_assignment_makes_a_column(snap):
    jobs = snap.jobs
    jobs.Meta = list("abcd")
    assert jobs["Meta"].tolist() == jobs.head(4).Meta.tolist() == list("abcd")
    jobs = snap.jobs
    jobs.loc[jobs.Priority == 0, "Meta.of"] = "nobody"
    assert jobs["Meta.of"].tolist() == ["nobody", *map("/".join, KEYS[1:])]


def test_a_field_is_decoded_once_for_a_frame_and_its_parts(snap, monkeypatch):
    jobs = snap.jobs
    first = jobs.Meta
    monkeypatch.delattr(snapkit.Snapshot, "_rows")
    assert jobs.Meta.equals(first)
    assert jobs.tail(1).Meta.equals(first.tail(1))
    assert not hasattr(jobs, "Owner")


def test_a_change_to_a_cell_reaches_no_other_result(snap):
    snap.jobs.Meta.iloc[0].clear()
    assert owners(snap.jobs.Meta)[0] == "prod/web"


def test_a_program_that_tests_for_a_column_sees_none(snap):
    tasks = snap.tasks
    assert "Env" not in tasks
    assert tasks.get("Env") is tasks.get(["JobID", "Env"]) is None
    joined = tasks.join(snap.table("tasks", ["Env"]))
    assert joined[["JobID", "Env"]].equals(tasks[["JobID", "Env"]])
    assert joined.drop(columns="Env").get("Env", 0) == 0


@pytest.mark.runs("always")
@pytest.mark.parametrize("table", ["allocs", "alloc_resources"])
def test_a_field_of_old_releases_is_not_loaded(table):
    with snapkit.open(DATA / "larger" / "larger.snap") as larger:
        assert "Resources" in refusal(lambda: larger[table].Resources)
        assert larger[table].AllocatedResources.notna().all()


def test_each_field_equals_that_of_table():
    with snapkit.open(DATA / "every-table" / "every-table.snap") as every:
        pairs = [(table, name) for table in (*every.tables.index, *FLAT_TABLES) for name in _loadable_fields(table)]
        assert len(pairs) > 100
        for table, name in pairs:
            assert contents(every[table][::-1][name]) == contents(every.table(table, [name])[name][::-1]), (table, name)


@pytest.mark.runs("always")
def test_a_field_is_masked_as_its_frame_is(snap):
    assert "prod" not in f"{snap.jobs.Meta.tolist()} {snap.table('tasks', metadata=True).Env.tolist()}"
    assert "prod" in str(snap.table("jobs", metadata=True).Meta.tolist())
    with cluster("old", reveal=True) as revealed:
        assert "prod" in str(revealed.tasks.Env.tolist())
        assert "prod" not in str(revealed.table("tasks", reveal=False).Env.tolist())


def test_a_frame_does_not_keep_its_snapshot():
    snapshot = cluster("old")
    jobs, alive = snapshot.jobs, weakref.ref(snapshot)
    assert len(jobs.Meta) == len(KEYS)
    del snapshot
    gc.collect()
    assert alive() is None
    assert "open snapshot" in refusal(lambda: jobs.Meta)


def test_the_frame_of_a_closed_snapshot_gets_the_hint(snap):
    jobs = snap.jobs
    snap.close()
    for call in (lambda: jobs.Meta, lambda: jobs[["Name", "Meta"]], lambda: jobs.explode("Meta")):
        assert 'snap.table("jobs", ["Meta"])' in refusal(call)


@pytest.mark.parametrize("newest", [1, 2])
def test_a_frame_of_backups_gets_the_hint(newest):
    with snapkit.Backups(DATA / "nightly" / "outage", newest) as backups:
        assert 'backups.table("jobs", ["Meta"])' in refusal(lambda: backups.table("jobs").Meta)
        assert 'backups.table("services", ["Tags"])' in refusal(lambda: backups.table("services").explode("Tags"))
        assert "Did you mean ID?" in refusal(lambda: backups.table("jobs")["JobID"])
        assert len(backups[-1].jobs.Meta) == len(backups[-1].jobs)


@pytest.mark.skipif(pd.__version__ < "3", reason="pandas 2 has another warning")
def test_pandas_still_warns_of_a_chained_assignment(snap):
    jobs = snap.jobs
    with pytest.warns(pd.errors.ChainedAssignmentError):
        jobs[jobs.Priority > 1]["Name"] = "lost"
