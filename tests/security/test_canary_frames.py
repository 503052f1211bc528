"""A DataFrame has the real values of its masks in memory. No display, export, copy, error or inspector shows one."""

import copy
import inspect
import io
import json  # noqa: F401
import pickle
import pprint
import re
import sqlite3
import sys
import traceback
import warnings
import zipfile
from contextlib import closing, suppress
from functools import cache
from unittest import mock

import duckdb  # noqa: F401
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
import rich.pretty
from IPython.core.formatters import DisplayFormatter
from IPython.core.ultratb import VerboseTB

import snapkit
from tests.support import samples

#: In each real value. A regular expression, so that no line of this file in a traceback matches.
CANARY = re.compile("zq[x]v", re.IGNORECASE)


@cache
def snapshot():
    """Return a snapshot with secrets as whole values, as parts of a text, in lists and in dicts."""
    jobs = []
    for number in range(3):
        secret = f"{'vxqz'[::-1]}-{number % 2}"
        config = {"command": f"/bin/run --password {secret}", "args": [secret], "mount": [{"source": secret}]}
        task = {"Name": "t", "Env": {"PW": secret} if number < 2 else None, "Config": config}
        jobs.append({"Namespace": "n", "ID": f"j{number}", "TaskGroups": [{"Name": "g", "Tasks": [task]}]})
    return snapkit.open(samples.archive({"jobs": jobs}))


def table(reveal=False):
    columns = ["JobID", "Env.PW", "Command", "Config.args", "Config.mount", "Env"]
    return snapshot().table("tasks", columns, reveal=reveal).rename(columns={"Env.PW": "c"}).assign(n=1)


#: The places in which masks end up. `t` is the table.
SHAPES = {
    "a table": "t",
    "a masked part": "t.assign(c=t.Command)",
    "pandas' own frame": "pd.DataFrame(t)",
    "objects": "pd.DataFrame(t[['c', 'Command', 'n']].astype({'c': object, 'Command': object}))",
    "categories": "t[['c', 'n']].assign(c=pd.Categorical(t.c))",
    "an index": "t.dropna(subset='c').set_index('c', drop=False).rename_axis('key')[['c', 'n']]",
    "levels and labels": "t.groupby(['JobID', 'Command', 'c']).n.sum().unstack().assign(c=t.c.iloc[0], n=1)",
    "collections": "t.groupby('n').c.agg(c='unique', s=set, t=tuple).reset_index()",
}
#: `f` is a frame, `s` its column `c`, and `cell` the first value of that. `out` is a file.
OUTPUTS = """
    f
    f.T
    f.to_string()
    f.to_html()
    f.to_markdown()
    f.to_latex()
    f.style.to_html()
    f.style.format('{}').to_latex()
    f.style.to_string()
    f.info(buf=text, memory_usage='deep')
    f.describe(include='all')
    f.astype(str)
    f.map(repr)
    f.to_csv()
    f.to_json()
    f.to_json(orient='table')
    f.to_json(orient='records', default_handler=str)
    f.to_xml(parser='etree')
    f.to_parquet(out)
    f.to_feather(out)
    f.to_orc(out)
    f.to_stata(out)
    f.to_pickle(out)
    f.to_excel(out, engine='openpyxl')
    f.style.to_excel(out, engine='openpyxl')
    f.to_clipboard()
    f.to_dict()
    f.to_dict('tight')
    json.dumps(f.to_dict('records'), default=str)
    json.dumps(f.to_dict('records'), default=vars)
    f.to_records()
    list(f.itertuples())
    f.to_numpy()
    np.array(list(s), str).tobytes().decode('utf-32')
    np.save(out, f.to_numpy())
    np.savetxt(text, f.to_numpy(), '%s')
    pa.table(f)
    pa.Table.from_pandas(f)
    pa.RecordBatchReader.from_stream(f).read_all()
    pa.array(s)
    pa.chunked_array(s)
    pd.api.interchange.from_dataframe(f[['c']].__dataframe__())
    duckdb.from_df(f).fetchall()
    through_sqlite(f)
    through_sqlite(s)
    snapkit.plain(f)
    pd.util.hash_pandas_object(s)
    s.to_json()
    s.to_csv()
    s.to_markdown()
    s.to_excel(out, engine='openpyxl')
    s.value_counts()
    s.mode()
    s.sum()
    s + '!'
    s.str.upper()
    s.str.split(n=1)
    s.str.extract('(.*)')
    s.str.replace('-', '+')
    s.dropna().map('{:>20}'.format)
    '%s %r' % (cell, cell)
    labels(s.value_counts().plot.bar(ax=axes()))
    labels(f.plot.bar('c', 'n', ax=axes()))
    labels(f.groupby('c').n.sum().plot.pie(ax=axes()))
    snapkit.bar_chart(s.value_counts(), 'Tasks')._repr_svg_()
    snapkit.browse(f).grid.rows(0, 9)
"""
#: Each of these is also displayed, pickled, copied and inspected.
OBJECTS = ["f", "s", "s.array", "cell", "f.index", "f.columns", "f.groupby('c')", "s.str", "f.iloc[0]", "s.dtype"]
ERRORS = """
    f.loc[[cell, 'absent']]
    f[cell]
    {}[cell]
    f.set_index('c').loc['absent']
    pd.concat([f, f]).set_index('c').reindex(['absent'])
    pd.concat([f, f]).merge(f, on='c', validate='1:1')
    s.astype(int)
    s.astype(object).astype(float)
    pd.to_numeric(s)
    pd.to_datetime(s)
    pd.to_datetime(s, format='%Y')
    pd.to_timedelta(s)
    s < 1
    s - 1
    s.mean()
    s.str.split('-')
    s.str.index('masked')
    s.str.contains('(')
    s.str.startswith(1)
    cell.startswith(1)
    1 in cell
    cell + 1
    cell.absent
    int(cell)
    json.dumps(cell)
    re.search('a', cell)
    ','.join(s)
    pd.testing.assert_frame_equal(f, f.assign(c='other'), check_dtype=False)
    pd.testing.assert_series_equal(s, s[::-1].set_axis(s.index))
    np.testing.assert_equal(s.to_numpy(), ['other'] * len(s))
"""


def lines(text):
    return [line.strip() for line in text.strip().splitlines()]


def through_sqlite(data):
    with closing(sqlite3.connect(":memory:")) as database:
        data.to_sql("t", database)
        return list(database.iterdump())


def axes():
    return pytest.importorskip("matplotlib.figure").Figure().subplots()


def labels(drawn):
    return [each.get_text() for each in drawn.findobj(lambda each: hasattr(each, "get_text"))]


def text_of(value):
    """Return a result or a file as text. A compressed or binary file is read as its users would."""
    if isinstance(value, bytes) and value.startswith(b"PK"):
        with zipfile.ZipFile(io.BytesIO(value)) as files:
            return str([files.read(name) for name in files.namelist()])
    if isinstance(value, bytes) and value.startswith((b"PAR1", b"ARROW1")):
        value = (pd.read_parquet if value[:1] == b"P" else pd.read_feather)(io.BytesIO(value)).to_csv()
    if isinstance(value, pa.Table):
        value = value.to_pylist()
    return f"{value} {value!r} {DisplayFormatter().format(value)[0]}"


def tracebacks(error, verbose=False):
    """Return an error as Python and pytest show it with local variables, and as IPython does after `%xmode Verbose`."""
    texts = list(traceback.TracebackException.from_exception(error, capture_locals=True).format())
    if verbose:
        texts.append(pytest.ExceptionInfo.from_exception(error).getrepr(showlocals=True, funcargs=True))
        texts.append(VerboseTB(include_vars=True).text(type(error), error, error.__traceback__.tb_next))
    return "\n".join(map(str, texts))


def run(code, frame):
    """Return the result of an expression, and the text of what it wrote."""
    out, text = io.BytesIO(), io.StringIO()
    names = {"f": frame, "s": frame["c"], "cell": frame["c"].iloc[0], "out": out, "text": text}
    with warnings.catch_warnings(record=True) as notes, mock.patch("pandas.io.clipboard.clipboard_set", text.write):
        warnings.simplefilter("always")
        result = eval(code, globals() | names)
    return result, f"{text_of(out.getvalue())} {text.getvalue()} {[note.message for note in notes]}"


def shown(code, frame):
    """Return all text that comes out of an expression. That of a failure begins with `FAILED`."""
    try:
        result, written = run(code, frame)
        return text_of(result) + written
    except Exception as error:
        return f"FAILED {error!r} {tracebacks(error.with_traceback(error.__traceback__.tb_next))}"


def inspected(value, depth=3):
    """Yield what a debugger shows for a variable, and for its attributes and items, also the private ones."""
    yield f"{value!r} {value!s}"
    children = {}
    if isinstance(value, list | tuple | np.ndarray):
        children = dict(enumerate(value[:3]))
    elif type(value).__module__.startswith("snapkit") and not isinstance(value, pd.DataFrame | pd.Series):
        names = {*dir(value), *getattr(value, "__slots__", ())}
        for name in sorted(name for name in names if not name.startswith("__")):
            with suppress(AttributeError):
                children[name] = getattr(value, name)
    with suppress(TypeError):
        children |= vars(value)
    for child in children.values() if depth else ():
        yield from inspected(child, depth - 1)


@pytest.mark.parametrize("shape", [pytest.param("a table", marks=pytest.mark.runs("always")), *list(SHAPES)[1:]])
def test_no_output_has_a_real_value(shape):
    frame = eval(SHAPES[shape], {"t": table(), "pd": pd})
    texts = {code: shown(code, frame) for code in lines(OUTPUTS)}
    assert [code for code, text in texts.items() if CANARY.search(text)] == []


def test_the_outputs_would_show_a_real_value():
    """With `reveal=True`, the test above fails. What works then also works with masks, or names the way on."""
    revealed, masked = ({code: shown(code, table(each)) for code in lines(OUTPUTS)} for each in (True, False))
    working = [code for code, text in revealed.items() if not text.startswith("FAILED")]
    assert len(working) > 0.8 * len(revealed)
    without_text = ["f.info(buf=text, memory_usage='deep')", "pd.util.hash_pandas_object(s)"]
    assert [code for code in working if not CANARY.search(revealed[code])] == without_text
    failed = {code: masked[code][:200] for code in working if masked[code].startswith("FAILED")}
    assert list(failed) == ["json.dumps(f.to_dict('records'), default=vars)"], failed


@pytest.mark.parametrize("shape", SHAPES)
def test_no_copy_and_no_inspector_has_a_real_value(shape):
    frame = eval(SHAPES[shape], {"t": table(), "pd": pd})
    for code in OBJECTS:
        value, _ = run(code, frame)
        texts = [text_of(value), pprint.pformat(value), rich.pretty.pretty_repr(value), *inspected(value)]
        for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
            with suppress(TypeError, pickle.PicklingError):
                texts.append(pickle.dumps(value, protocol))
        with suppress(TypeError, AttributeError):
            texts += [repr(copy.copy(value)), repr(copy.deepcopy(value))]
        assert not CANARY.search(str(texts)), code


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("column", ["c", "Command"])
def test_a_cell_has_no_real_value_for_tools(column):
    cell = table()[column].iloc[0]
    assert cell == table(reveal=True)[column].iloc[0]
    texts = [inspect.getmembers(cell), cell.__getstate__(), cell.__reduce_ex__(2)]
    assert not CANARY.search(str([texts, pickle.dumps(cell), *inspected(cell)]))
    assert pickle.loads(pickle.dumps(cell)) == str(cell)


@pytest.mark.parametrize("shape", ["a table", "objects"])
def test_no_error_has_a_real_value(shape):
    frame = eval(SHAPES[shape], {"t": table(), "pd": pd})
    texts = {code: shown(code, frame) for code in lines(ERRORS)}
    assert [code for code, text in texts.items() if CANARY.search(text)] == []
    assert [code for code, text in texts.items() if not text.startswith("FAILED")] == []


@pytest.mark.parametrize("code", ["s.str.contains('(')", "cell.startswith(1)", "1 in cell", "int(cell)", "s < 1"])
def test_no_verbose_traceback_has_a_real_value(code):
    with pytest.raises((TypeError, re.error, snapkit.SnapshotError)) as caught:
        run(code, table())
    assert not CANARY.search(tracebacks(caught.value, verbose=True))


@pytest.mark.runs("always")
def test_an_interrupted_search_shows_no_real_value():
    """Ctrl-C arrives while pandas has the real values in its variables."""
    column = table().c

    def interrupt(frame, event, _):
        if "pandas" in frame.f_code.co_filename and CANARY.search(repr(frame.f_locals.get("x"))):
            raise KeyboardInterrupt

    sys.setprofile(interrupt)
    try:
        with pytest.raises(KeyboardInterrupt) as caught:
            column.str.contains("slow")
    finally:
        sys.setprofile(None)
    assert not CANARY.search(tracebacks(caught.value, verbose=True))
