"""Everyday pandas on masks, lists and integers gives the answer of `reveal=True`, or an error that names a way on."""

import copy
import io
import json
import re
import sqlite3
from contextlib import closing
from functools import cache

import duckdb
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

import snapkit
from tests._internal.display.masked_samples import contents, lines, snapshot
from tests.conftest import DATA
from tests.support import samples


def across_snapshots(reveal):
    """A column that is masked in one snapshot, empty in another, and plain in a third."""
    snapshots = [snapshot((None,)), snapshot(), snapshot(()), snapshot(("", "10.0.0.2"))]
    return pd.concat([each.table("services", ["Address"], reveal=reveal) for each in snapshots]).Address


#: Each function takes `reveal`.
COLUMNS = {
    "a path": lambda reveal: snapshot().table("jobs", ["Meta.rack"], reveal=reveal)["Meta.rack"],
    "a driver setting": lambda reveal: snapshot().table("tasks", ["Config.network_mode"], reveal=reveal).iloc[:, 0],
    "a masked part": lambda reveal: snapshot().table("tasks", reveal=reveal).Command,
    "a secret field": lambda reveal: snapshot().table("acl_tokens", reveal=reveal).SecretID,
    "a key of a dict": lambda reveal: snapshot().table("tasks", ["Env"], reveal=reveal).Env.str.get("RACK"),
    "an exploded list": lambda reveal: snapshot().table("services", ["Tags"], reveal=reveal).Tags.explode(),
    "a list of blocks": lambda reveal: (
        snapshot().table("tasks", ["Config.mount"], reveal=reveal).iloc[:, 0].explode().str.get("source")
    ),
    "several snapshots": across_snapshots,
}
#: `f` has the column `c`, also as `s`. `x` and `y` are real values. `own` and `text` have them as ordinary text.
ANSWERED = """
    s == x
    x == s
    s != x
    s.eq(x) | s.ne(y)
    s.dropna() >= x
    s.dropna().between(y, x)
    s == s.iloc[-1]
    s == s.shift()
    s == text
    text == s
    text != s
    own.c.reindex(s.index) == s
    s.isin([x, y])
    s.isin({x})
    s.isin(own.c)
    s.isin(s.tail(2))
    text.isin(s.dropna())
    text.isin(s.dropna().unique())
    text.map(s.value_counts())
    s.map(text.value_counts())
    s.map({x: 1})
    s.map({x: 'found'}).fillna('other')
    s.map(lambda v: v == x)
    s.dropna().apply(lambda v: 'west' in v)
    s.dropna().map(lambda v: v.lower().startswith(('north', '/bin')))
    s.replace(x, 'gone')
    s.fillna('').replace({x: 'gone', y: 'too'})
    s.fillna('').replace([x, y], 'gone')
    s.isna()
    s.fillna('none') == 'none'
    s.fillna(text)
    s.ffill()
    s.where(s == x, 'other')
    s.mask(s == x)
    s.head(5).combine_first(text) == x
    np.where(s == x, 1, 0)
    s.nunique()
    s.dropna().unique()
    s.duplicated()
    s.drop_duplicates()
    s.value_counts().sort_index()
    s.value_counts(dropna=False).sum()
    s.value_counts()[x]
    s.value_counts().idxmax()
    s.value_counts().index == x
    s.value_counts().to_dict()[x]
    s.value_counts().reset_index().query('c == @x')
    s.mode()
    s.describe()
    s.dropna().min()
    s.dropna().max()
    s.dropna().rank()
    s.sort_values(kind='stable')
    sorted(s.dropna())
    x in set(s)
    x in s.values
    s.tolist().count(x)
    s.to_numpy() == x
    s.equals(s.copy())
    copy.deepcopy(f).c == x
    s.dropna().astype(str) == x
    s.dropna().astype(str).str.contains('west')
    s.astype('string').isin([x])
    f.dropna().astype({'c': str}).groupby('c').size()
    f.dropna().astype({'c': str}).merge(own, on='c')
    s.astype(object) == x
    f.convert_dtypes().c.isin([x])
    f.infer_objects().c == x
    s.dropna() + '!' == x + '!'
    (f.g + '/' + s).isin(['a/' + x])
    s.str.contains('west', na=False)
    s.str.contains('WEST|north', case=False, na=False)
    s.str.contains('-3', regex=False, na=False)
    s.dropna().str.startswith(x[:4])
    s.dropna().str.endswith(('3', '1'))
    s.dropna().str.match('.*t-[0-9]$')
    s.dropna().str.fullmatch(x)
    s.dropna().str.isdigit()
    s.str.lower().str.contains('north', na=False)
    s.str.replace('west', 'east').str.endswith('east-3', na=False)
    s.str.strip().str.upper() == x.upper()
    f[f.c == x]
    f.query('c == @x')
    f.query('c != @x and n > 1')
    f.query('c in [@x, @y]')
    f.query('c.str.contains("west", na=False)', engine='python')
    f == x
    f.isin([x])
    f.eq(x).any(axis=1)
    f.replace(x, 'gone')
    f.sort_values(['c', 'n'], ascending=[False, True])
    f.drop_duplicates(['g', 'c'])
    f.dropna(subset='c')
    f.nunique()
    f.value_counts(['g', 'c']).sort_index()
    f.apply(lambda row: row.c == x, axis=1)
    [row.c == x for row in f.itertuples()]
    [row['c'] == x for row in f.to_dict('records')]
    f.T.loc['c'] == x
    f.melt('n').value.str.contains('west', na=False)
    f.set_index('n')[['c']].stack().dropna() == x
    f.assign(c=s.where(f.n > 0, y)).c == y
    f.groupby('c').n.sum()
    f.groupby('c', dropna=False).size()
    f.groupby(['g', 'c']).size().unstack(fill_value=0)[x]
    f.groupby(['g', 'c']).size().xs(x, level='c')
    f.groupby('c').get_group(x)
    f.groupby('c').n.transform('sum')
    f.groupby('c').filter(lambda rows: len(rows) > 1)
    f.groupby('c').cumcount()
    f.groupby('g').c.nunique()
    f.groupby('g').c.first()
    f.groupby('g').c.last() == x
    f.dropna().groupby('g').c.max()
    f.groupby('g').c.count()
    f.groupby('g').c.value_counts().sort_index()
    f.dropna().groupby('g').c.agg(list)
    f.groupby('g').c.agg(lambda values: (values == x).sum())
    f.groupby('g').c.apply(lambda values: x in set(values))
    f.groupby('g').c.shift() == s
    f.pivot_table('n', 'c', 'g', 'sum')
    f.pivot(index='n', columns='g', values='c') == x
    pd.crosstab(f.g, s)[x]
    pd.get_dummies(s)[x]
    f.merge(own, on='c')
    own.merge(f, on='c')
    f.merge(own, on='c', how='left')
    own.merge(f, on='c', how='right').c == x
    f.dropna().merge(own, on='c', how='outer', indicator=True)._merge.value_counts().sort_index()
    f.merge(own, on='c').c.str.contains('west', na=False)
    f.merge(own.rename(columns={'c': 'd'}), left_on='c', right_on='d')
    f.merge(f, on=['c', 'g'])
    f.merge(f.assign(c=text), on=['n', 'c'])
    f.join(own.set_index('c'), on='c')
    own.join(f.groupby('c').n.sum(), on='c')
    f.dropna().set_index('c').join(own.set_index('c'), how='inner').sort_values('n')
    own.set_index('c').join(f.groupby('c').n.sum())
    f.set_index('c').loc[[x]]
    f.set_index('c').loc[x]
    f.set_index('c').drop(x)
    f.set_index('c').index.isin([x])
    f.set_index('c').index.str.contains('west', na=False)
    f.set_index(['c', 'n']).sort_index().loc[x]
    f.set_index(['g', 'c']).query('c == @x')
    x in f.set_index('c').index
    f.groupby('c').size().reindex([x, 'nowhere'], fill_value=0)
    f.groupby('c').size().rename({x: 'renamed'})
    f.groupby('c').size().sub(text.value_counts()).sort_index()
    f.groupby('c').size().index.difference([x])
    f.groupby('c').size().index.intersection(own.c).sort_values()
    pd.concat([s, text]) == x
    pd.concat([text, s, f.n]).isin([x])
    pd.concat([f, own]).groupby('c').size()
    pd.concat([f, f.drop(columns='c')]).c.isin([x])
    pd.concat([s, s.map(lambda _: True)]).isin([x])
    pd.DataFrame({'c': s}).c == x
    s.compare(text)
"""
REFUSED = """
    s.str.len()
    s.str[-4:]
    s.str.split('-')
    s.str.extract('(west)')
    s.str.replace('west', lambda match: 'east', regex=True)
    s.str.count('w')
    s.str.find('w')
    s.str.get_dummies()
    s.dropna().astype(int)
    s.astype(float)
    s.astype('Int64')
    s.astype('category').str.contains('west')
    s.astype('datetime64[ns]')
    s.mean()
    f.melt('n').value.str.split('-')
"""


@cache
def names(column, reveal):
    real = COLUMNS[column](True).reset_index(drop=True)
    s = COLUMNS[column](reveal).reset_index(drop=True).rename("c")
    assert (s.dtype.name == "masked") != reveal
    x, y = (next(value for value in real.dropna() if value.endswith(end)) for end in ("west-3", "east-1"))
    f = s.to_frame().assign(n=range(len(s)), g=[("a", "b")[number % 2] for number in range(len(s))])
    own = pd.DataFrame({"c": [x, y, "nowhere"], "owner": ["ann", "bob", "eve"]})
    text = snapkit.plain(real.rename("c").where(real.index != 1, "other")).c
    return {"f": f, "s": f.c, "x": x, "y": y, "own": own, "text": text, "pd": pd, "np": np, "re": re, "copy": copy}


def outcome(code, column, reveal):
    try:
        return contents(eval(code, dict(names(column, reveal))))
    except Exception as error:
        return f"{type(error).__name__}: {error}"


@pytest.mark.parametrize("column", [pytest.param("a path", marks=pytest.mark.runs("always")), *list(COLUMNS)[1:]])
def test_a_masked_column_gives_the_answers_of_its_real_values(column):
    truths = {code: contents(eval(code, dict(names(column, True)))) for code in lines(ANSWERED)}
    answers = {code: outcome(code, column, False) for code in truths}
    assert {code: (answer, truths[code]) for code, answer in answers.items() if answer != truths[code]} == {}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("column", ["a path", "a masked part"])
def test_what_would_show_a_real_value_is_refused(column):
    answers = {code: outcome(code, column, False) for code in lines(REFUSED)}
    assert {code: answer for code, answer in answers.items() if "reveal=True" not in str(answer)} == {}


@pytest.mark.runs("always")
def test_a_whole_mask_is_not_read_as_text():
    racks = COLUMNS["a path"](False).dropna()
    assert (pd.Series(list(racks)) == "west-3").sum() == 3
    assert json.dumps(racks.astype(str).tolist()) == json.dumps(list(map(str, racks)))
    for read in (len, int, lambda cell: cell.split("-")):
        with pytest.raises(snapkit.SnapshotError, match="reveal=True"):
            racks.map(read)
    with pytest.raises(snapkit.SnapshotError, match="reveal=True"):
        pd.to_numeric(racks, errors="coerce")


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "code",
    [
        "s.dropna().map(lambda v: v[:4])",
        "s.dropna().map(lambda v: bool(re.match('west', v)))",
        "f.dropna().groupby('g').c.agg(','.join)",
        "own.c.astype('string[pyarrow]').isin(s.dropna())",
    ],
)
def test_an_error_of_python_or_arrow_names_the_way_on(code):
    assert "reveal=True" in outcome(code, "a path", False)
    assert isinstance(outcome(code, "a path", True), list)


@pytest.mark.runs("always")
def test_a_pattern_that_pandas_would_apply_to_the_masks_is_refused():
    jobs = snapshot().table("jobs", ["Version", "Meta.rack"]).reset_index()
    for ask in (
        lambda: jobs["Meta.rack"].replace("west", "w", regex=True),
        lambda: jobs.replace(regex={"^west": "w"}),
        lambda: jobs.set_index("Meta.rack").filter(like="west", axis=0),
        lambda: jobs.groupby("Meta.rack").Version.sum().filter(regex="^west"),
    ):
        with pytest.raises(snapkit.SnapshotError, match="reveal=True"):
            ask()
    assert jobs.replace({"ID": "^job"}, "", regex=True).ID.tolist() == list("01234567")
    assert list(jobs.set_index("Meta.rack").filter(like="Vers")) == ["Version"]


@pytest.mark.parametrize(
    "code",
    ["s.str[:4]", "s.str.split(n=1).str[0]", "s.str.split(n=1).str[-1]", "s.str.extract('/(r..)')", "s.str.find('r')"],
)
def test_the_rest_of_a_text_with_a_masked_part_can_be_read(code):
    assert outcome(code, "a masked part", False) == contents(eval(code, dict(names("a masked part", True))))


def test_a_text_with_a_masked_part_is_a_str():
    commands = COLUMNS["a masked part"](False).dropna()
    assert "\n".join(commands) == "\n".join(json.loads(json.dumps(commands.tolist())))
    assert "\n".join(commands).startswith("/bin/run masked:")


def test_a_mask_can_be_typed_too():
    racks = COLUMNS["a path"](False).dropna()
    mask = str(racks.iloc[0])
    assert (racks == mask).sum() == racks.isin([mask]).sum() == racks.str.contains(mask).sum() == 3
    assert racks.str.startswith("masked:").all()
    assert all(cell.startswith("masked:") and "masked:" in cell for cell in racks)


@pytest.mark.runs("always")
def test_masks_that_are_text_are_found_but_not_joined():
    racks = COLUMNS["a path"](False).dropna().reset_index(drop=True).to_frame("c")
    exported = snapkit.plain(racks)
    assert exported.c.isin(racks.c).all()
    assert racks.c.isin(exported.c).all()
    for left, right in ((racks, exported), (exported, racks)):
        with pytest.raises(snapkit.SnapshotError, match="join by an ID"):
            left.merge(right, on="c")


# -- lists

#: A table, a column, and one of its items.
LISTS = [
    ("acl_tokens", "Policies", "west-3"),
    ("services", "Tags", "west-3"),
    ("tasks", "Config.args", "west-3"),
    ("tasks", "Config.ports", "port1"),
    ("jobs", "TaskGroups.Count", 2),
]
ABOUT_ITEMS = """
    s == x
    s != x
    s.isin([x])
    x in s.values
    f.query('c == @x')
    f.query('c in [@x, @x]')
    f.isin([x])
    s.map({x: 1})
    s.str.contains(str(x), na=False)
    s.str.startswith(str(x))
    s.str.lower()
    f.groupby('c').size()
    f.g.isin(s)
    f.merge(pd.DataFrame({'c': [x]}))
    pd.concat([f, f.drop(columns='c'), f.head(0)]).c == x
    f.merge(f[['g']].drop_duplicates()).c == x
"""


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("table", "column", "item"), LISTS)
def test_a_question_about_items_needs_explode(table, column, item):
    f = snapshot().table(table, [column]).reset_index(drop=True).rename(columns={column: "c"})
    f["g"] = snapkit.plain(pd.Series(["a"] * len(f))).iloc[:, 0]
    for code in lines(ABOUT_ITEMS):
        with pytest.raises(snapkit.SnapshotError, match=r"explode\(\)"):
            pytest.fail(f"{code}: {eval(code, {'f': f, 's': f.c, 'x': item, 'pd': pd})}")
    cells = [cell or [] for cell in snapshot().table(table, [column], reveal=True)[column]]
    count = sum(item in cell for cell in cells)
    assert count > 0
    assert (f.explode("c").c == item).sum() == count
    assert f.explode("c").groupby("c").size()[item] == count
    assert f.c.map(lambda cell: item in (cell or [])).sum() == count
    assert f.c.str.len().sum() == sum(map(len, cells))
    assert (f.c.str[-1] == item).sum() == sum(cell[-1:] == [item] for cell in cells)
    assert (f.c == "in no list").sum() == 0
    assert f.replace("", None).c.equals(f.c)


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "ask", [lambda key: key == "job1", lambda key: key.isin(["job1"]), lambda key: key.str.contains("job1", na=False)]
)
def test_a_key_is_no_text(ask):
    keys = snapkit.sizes(snapshot(), "object").Key
    with pytest.raises(snapkit.SnapshotError, match="KeyText"):
        ask(keys)
    assert keys.isin([("n", "job1")]).sum() == (keys.str[-1] == "job1").sum() == 1


def test_the_lists_of_results_need_explode():
    week = DATA / "v2.0.5"
    holders = snapkit.who_could(week / "wednesday.snap", "submit-job").Where
    checks = snapkit.triage(week / "tuesday.snap", week / "wednesday.snap").to_frame().Checks
    for column in (holders, checks):
        item = column.explode().dropna().iloc[0]
        with pytest.raises(snapkit.SnapshotError, match=r"explode\(\)"):
            column.isin([item])


def test_dicts_keep_their_real_values():
    meta = snapshot().table("jobs", ["Meta"]).Meta.dropna()
    config = snapshot().table("tasks", ["Config"]).Config
    for racks in (meta.str["rack"], meta.apply(pd.Series).rack, pd.json_normalize(list(meta)).rack):
        assert (racks == "west-3").sum() == 3
    assert meta.astype(str).str.contains("'west-3'").sum() == 3
    assert (config.str.get("args").explode() == "west-3").sum() == 3
    with pytest.raises(snapkit.SnapshotError, match="select a path"):
        meta.isin(["west-3"])


def test_a_whole_object_stays_json():
    groups = snapshot().table("jobs", ["TaskGroups"]).TaskGroups
    assert json.loads(json.dumps(groups.iloc[0])) == snapshot().get("jobs", "n", "job0")["TaskGroups"]


# -- integers


def test_integers_do_not_wrap_around(opened):
    snap = opened("every-table/every-table")
    for table in snap.tables.index:
        dtypes = snap.table(table).reset_index().dtypes
        assert {dtype.name.lower() for dtype in dtypes if dtype.kind in "iu"} <= {"int64"}, table
    assert (snapshot().jobs.Version - 1).tolist() == list(range(-1, 7))


def test_small_integers_of_sql_do_not_wrap_around(tmp_path):
    catalog = snapkit.Catalog(DATA / "v2.0.5" / "monday.snap", store=tmp_path, workers=1)
    row = catalog.sql("SELECT 2::UTINYINT a, 2::TINYINT b, 2::SMALLINT c, 2::INTEGER d, 2::UBIGINT e")
    assert ((row - 3) * 2**40).iloc[0].tolist() == [-(2**40)] * 5


def test_a_number_above_63_bits_keeps_its_value():
    with snapkit.open(samples.archive({"indexes": [{"Key": "a", "Value": 2**64 - 1}]})) as snap:
        assert snap.indexes.Value.tolist() == [2**64 - 1]


# -- other programs


@pytest.mark.parametrize("own", [False, True], ids=["snapkit's class", "pandas' class"])
def test_arrow_gets_the_masks_as_text(own):
    frame = snapshot().table("tasks", ["Command", "Env.RACK", "Config.args", "Config.ports"])
    expected = json.loads(frame.to_json(orient="records"))
    frame = pd.DataFrame(frame) if own else frame
    feather = io.BytesIO()
    frame.to_feather(feather)
    read = [pd.read_parquet(io.BytesIO(frame.to_parquet())), pd.read_feather(feather), pa.table(frame).to_pandas()]
    assert [json.loads(each.to_json(orient="records")) for each in read] == [expected] * 3
    assert expected[0]["Env.RACK"].startswith("masked:")


def test_every_default_table_can_be_exported(opened):
    snap = opened("every-table/every-table")
    for name in [*snap.tables.index, "tasks"]:
        frame = snap[name]
        frame.to_feather(io.BytesIO())
        with closing(sqlite3.connect(":memory:")) as database:
            frame.select_dtypes(exclude="timedelta").to_sql("t", database)  # pandas warns about durations
        assert len(pa.table(frame)) == len(duckdb.sql("SELECT * FROM frame").fetchnumpy()[frame.columns[0]]), name


def test_duckdb_groups_by_masks_and_refuses_to_compare_them_with_text():
    frame = snapshot().table("tasks", ["Command", "Env.RACK", "Config.ports"])
    with duckdb.connect() as database:
        database.register("t", frame)
        assert database.sql('SELECT count(*) FROM t GROUP BY "Env.RACK" ORDER BY 1 DESC').fetchall()[0] == (3,)
        assert database.sql("SELECT count(*) FROM t WHERE 'port1' IN \"Config.ports\"").fetchall() == [(4,)]
        assert database.sql("SELECT count(*) FROM t WHERE Command LIKE '/bin/run%'").fetchall() == [(7,)]
        for test in ("= 'west-3'", "LIKE 'west%'"):
            with pytest.raises(duckdb.Error, match="reveal=True"):
                database.sql(f'SELECT count(*) FROM t WHERE "Env.RACK" {test}').fetchall()


@pytest.mark.parametrize("text", ["=1+1", "#N/A", "#DIV/0!", "#NAME?"])
def test_no_sheet_has_a_formula_or_an_error_cell(text):
    openpyxl = pytest.importorskip("openpyxl")
    with snapkit.open(
        samples.archive({"jobs": [{"Namespace": "n", "ID": text, "Name": text, "Datacenters": [text]}]})
    ) as snap:
        jobs = snap.table("jobs", ["Name", "Datacenters"]).reset_index()
    names = jobs.Name
    results = [jobs, names, names.rename(text), names.rename_axis(text), names.astype("category"), names.mode()]
    results += [names.describe(), names.str.upper(), names.str.split("x", expand=True), names.str.get_dummies()]
    results += [jobs.Datacenters.explode(), jobs.iloc[0], jobs.T, jobs.melt(), jobs.groupby("ID").Name.value_counts()]
    results += [jobs.groupby("ID").Name.first(), jobs.pivot_table("Namespace", "ID", "Name", "count"), jobs.describe()]
    for number, result in enumerate(results):
        sheet = io.BytesIO()
        result.to_excel(sheet, engine="openpyxl")
        types = {cell.data_type for row in openpyxl.load_workbook(sheet).active for cell in row}
        assert not types & {"f", "e"}, number
