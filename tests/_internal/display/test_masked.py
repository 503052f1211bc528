"""The promise of the manual: wherever a mask is, an expression gives the answer of the real values, or an error."""

import copy
import io
import json
import pickle
import random
import re
import subprocess
import sys
from functools import cache

import numpy as np
import pandas as pd
import pytest

import snapkit
from tests._internal.display.masked_samples import VALUES, contents, lines, snapshot
from tests.conftest import DATA
from tests.support import samples

LARGER = DATA / "larger" / "larger.snap"


def groups(reveal):
    return snapshot().table("jobs", ["TaskGroups"], reveal=reveal).TaskGroups


def tasks(reveal):
    return [task for cell in groups(reveal) for group in cell for task in group["Tasks"]]


@cache
def changes(reveal):
    return snapkit.compare(snapshot(("old",) * len(VALUES)), snapshot(), reveal=reveal)


#: Each expression gives a column with masks. `reveal` gives it the real values.
COLUMNS = """
    snapshot().table('jobs', ['Meta.rack'], reveal=reveal)['Meta.rack']
    snapshot().table('tasks', reveal=reveal).Command
    groups(reveal).str[0].str['Tasks'].str[0].str['Env'].str['RACK']
    groups(reveal).explode().str['Tasks'].explode().apply(pd.Series).Config.apply(pd.Series).network_mode
    groups(reveal).astype(str)
    pd.json_normalize(list(snapshot().table('jobs', ['Meta'], reveal=reveal).Meta.dropna())).rack
    pd.json_normalize(tasks(reveal))['Config.network_mode']
    pd.json_normalize(tasks(reveal))['Config.command']
    pd.json_normalize(tasks(reveal))['Config.args'].explode()
    pd.json_normalize(list(groups(reveal).explode()), 'Tasks')['Env.RACK']
    pd.DataFrame([task['Env'] for task in tasks(reveal)]).RACK
    pd.Series([value for task in tasks(reveal) for name, value in task['Env'].items()])
    pd.json_normalize(list(snapshot().objects('jobs', reveal=reveal)))['Meta.rack']
    pd.json_normalize(snapshot().get('jobs', 'n', 'job0', reveal=reveal)['TaskGroups'], 'Tasks')['Env.RACK']
    changes(reveal).fields.After
    changes(reveal).get('jobs', 'n', 'job0').After
"""
#: Each step leads from a column `s` to another. `x` is a value, and `p` a part of one.
STEPS = """
    s
    s.str.lower()
    s.str.strip().str.title()
    s.str.replace(p, 'x')
    s.str.replace(p + '.', '', regex=True)
    s.str[:4]
    s.str.split('-').str[0]
    s.str.partition('-')[2]
    s.str.removeprefix(p)
    s.str.normalize('NFC')
    s.str.zfill(8)
    s.str.extract(f'({p})')[0]
    s.replace(p, 'x', regex=True)
    s.drop_duplicates()
    s.sort_values(kind='stable')
    s + '-3'
"""
QUESTIONS = """
    s == x
    s != x
    s < x
    s.isin([x, p])
    s.map({x: 1})
    s.nunique()
    s.to_frame('c').query('c == @x').index
    s.to_frame('c').merge(pd.DataFrame({'c': [x]})).shape
    s.str.contains(p, na=False)
    s.str.contains(p, case=False, regex=False, na=False)
    s.str.match(p, na=False)
    s.str.fullmatch(x, na=False)
    s.str.startswith(p, na=False)
    s.str.endswith(p, na=False)
    s.str.count(p)
    s.str.find(p)
    s.str.findall(p)
    s.str.extractall(f'({p})').shape
    s.str.len()
    s.str.isalpha()
    s.map(lambda v: p in v)
"""
#: `v` is one mask.
ABOUT_ONE = """
    v == x
    x != v
    v in [x]
    v in {x: 1}
    v >= x
    p in v
    len(v)
    v[:4] == p
    v[-1]
    list(v)
    v * 2
    (p + v).endswith(x)
    v.startswith((p, 'zz'))
    v.startswith(v)
    v.upper() == x.upper()
    v.lower().endswith(p)
    v.find(p)
    v.rindex(p)
    v.count(p)
    v.split('-')
    v.split(sep=p)
    v.rpartition(p)
    v.splitlines()
    v.replace(p, '')
    v.removesuffix(p)
    v.strip('m0123456789')
    v.encode()
    v.islower()
"""
WORDS = {"x": ["west-3", "east-1", "north-2", "/bin/run --rack west-3"], "p": ["west", "-3", "e", "rack", "a"]}


def wrong_answers(codes, name, masked, real):
    """Return the expressions whose answer is not that of the real values, and the number of right answers."""
    wrong, right = {}, 0
    choose = random.Random(len(codes)).choice
    for code in codes:
        words = {word: choose(values) for word, values in WORDS.items()}
        try:
            truth, answer = (contents(eval(code, {"pd": pd, name: value} | words)) for value in (real, masked))
        except (snapkit.SnapshotError, TypeError, AttributeError, ValueError, KeyError):
            continue
        right += answer == truth
        if answer != truth:
            wrong[code] = words, answer, truth
    return wrong, right


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("column", lines(COLUMNS))
def test_a_column_gives_the_right_answer_or_an_error(column):
    masked, real = (eval(column, globals() | {"reveal": reveal}).dropna() for reveal in (False, True))
    assert "masked:" in str(masked.tolist())
    choose = random.Random(column).choice
    chains = [f"(lambda s: {choose(lines(QUESTIONS))})({step})" for step in lines(STEPS) * 3]
    wrong, right = wrong_answers([*lines(QUESTIONS), *chains], "s", masked, real)
    assert not wrong, "\n".join(map(str, wrong.items()))
    assert right >= 10


@pytest.mark.parametrize(
    "cell",
    [
        "tasks(reveal)[0]['Env']['RACK']",
        "tasks(reveal)[0]['Config']['command']",
        "snapshot().table('tasks', reveal=reveal).Command.iloc[0]",
        "snapshot().get('jobs', 'n', 'job0', reveal=reveal)['Meta']['rack']",
        "snapshot().at('jobs', 0, reveal=reveal)['TaskGroups'][0]['Tasks'][0]['Config']['args'][1]",
        "next(snapshot().objects('acl_tokens', reveal=reveal))['SecretID']",
    ],
)
def test_a_value_gives_the_right_answer_or_an_error(cell):
    masked, real = (eval(cell, globals() | {"reveal": reveal}) for reveal in (False, True))
    assert masked == real
    assert "west" not in f"{masked} {masked!r} {pickle.dumps(masked)}"
    wrong, right = wrong_answers(lines(ABOUT_ONE) * 4, "v", masked, real)
    assert not wrong, "\n".join(map(str, wrong.items()))
    assert right >= 40


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "code", ["s.str.contains('west', na=False)", "s.str[:4]", "s.str.normalize('NFC')", "s.str.extract('(w)')"]
)
def test_pandas_does_not_skip_a_mask_in_its_own_column(code):
    """This depends on what pandas looks for in the message of an error."""
    column = pd.Series([task["Env"].get("RACK") for task in tasks(False)])
    with pytest.raises(TypeError, match="reveal=True"):
        eval(code, {"s": column})


@pytest.mark.runs("always")
@pytest.mark.parametrize("indent", [None, 2])
def test_blocks_and_objects_are_json_with_masks(indent):
    job = snapshot().get("jobs", "n", "job0")
    cell = groups(False).iloc[0]
    for block in (cell, copy.deepcopy(cell), pickle.loads(pickle.dumps(cell))):
        assert json.dumps(block, indent=indent) == json.dumps(job["TaskGroups"], indent=indent)
    env = snapshot().table("tasks", ["Env"]).Env.iloc[0]
    assert re.fullmatch(r"masked:\w+", json.loads(json.dumps(env, indent=indent))["RACK"])
    assert "west" not in json.dumps(job, indent=indent)


@pytest.mark.runs("always")
def test_a_frame_from_objects_filters_by_the_real_values():
    racks = pd.json_normalize(list(snapshot().objects("jobs")))["Meta.rack"]
    assert ((racks == "west-3").sum(), (racks != "west-3").sum()) == (3, 5)
    with pytest.raises(TypeError, match="reveal=True"):
        racks.str.contains("west")


@pytest.mark.runs("always")
def test_a_loop_that_tests_for_str_finds_the_real_values():
    for envs in (snapshot().tasks.Env, [job["Meta"] or {} for job in snapshot().objects("jobs")]):
        assert sum(isinstance(value, str) and "west" in value for env in envs for value in env.values()) == 4


@pytest.mark.runs("always")
@pytest.mark.parametrize("indent", [None, 2])
def test_json_writes_a_single_mask_with_its_default(indent):
    token = next(snapshot().objects("acl_tokens"))
    for value in (token["SecretID"], {**token}, snapshot().acl_tokens.to_dict("records")):
        json.dump(value, file := io.StringIO(), indent=indent, default=str)
        assert file.getvalue() == json.dumps(value, indent=indent, default=str)
        assert str(token["SecretID"]) in file.getvalue()
        with pytest.raises(TypeError, match="reveal=True"):
            json.dumps(value, indent=indent)


def test_a_test_of_missing_text_is_false_as_without_masks():
    for reveal in (False, True):
        frame = snapshot().table("tasks", reveal=reveal)
        assert frame[frame.Command.str.contains("west")].index.tolist() == [0, 3, 6, 7]


def test_a_column_of_ids_compares_with_masks():
    with snapkit.open(LARGER) as snap:
        secrets = snap.nodes.SecretID.tolist()
        assert not snap.allocs.NodeID.isin(secrets).any()
        assert not (snap.allocs.NodeID == secrets[0]).any()


def test_the_changes_of_an_action_know_their_real_values():
    files = DATA / "edits" / "before.snap", DATA / "edits" / "after.snap"
    masked, real = (snapkit.history("jobs/default/payments", *files, reveal=reveal) for reveal in (False, True))
    values = [[row["After"] for row in table.changes(1)] for table in (masked, real)]
    assert "masked:" in str(values[0])
    assert values[0] == values[1]
    assert masked.record(1) == real.record(1)


# -- masks that are only text


@pytest.fixture(scope="module")
def sql_result(tmp_path_factory):
    catalog = snapkit.Catalog(LARGER, store=tmp_path_factory.mktemp("store"), workers=1)
    return catalog.sql("SELECT Name, Meta->>'rack' AS rack, Meta FROM nodes")


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "code",
    [
        "f.rack == 'east-1'",
        "f.rack == f.Name",
        "f.query('rack == \"east-1\"')",
        "f.eq('east-1')",
        "f.isin(['east-1'])",
        "f.rack.map({'east-1': 1})",
        "f.sort_values('Name').head().rack.str.upper().str.startswith('EAST')",
        "f.set_index('Name').drop_duplicates().rack.isin(['east-1'])",
        "pd.concat([f, f]).Meta.str.contains('east')",
        "f.merge(pd.DataFrame({'r': ['east-1']}), left_on='rack', right_on='r')",
        "snapkit.plain(snapshot().acl_tokens).SecretID == 'west-3'",
        "snapshot().search('west').Context.str.contains('west')",
    ],
)
def test_masks_that_are_text_refuse_real_values(code, sql_result):
    with pytest.raises(snapkit.SnapshotError, match="only text"):
        eval(code, globals() | {"f": sql_result})


def test_masks_that_are_text_match_each_other(sql_result):
    racks = sql_result.rack
    assert (racks == racks.iloc[0]).sum() == racks.isin(racks.head(1)).sum() == racks.value_counts()[racks.iloc[0]]
    assert len(sql_result.merge(sql_result.drop_duplicates("rack"), on="rack")) == 10
    assert sql_result.Name.str.startswith("web").sum() == len(sql_result.query("Name >= 'web'")) > 0


def test_the_advice_for_a_join_with_an_export_works(tmp_path):
    def exported(name, *options):
        command = [sys.executable, "-m", "snapkit", "export", LARGER, tmp_path / name, "--table", "acl_tokens"]
        subprocess.run([*command, *options], check=True, capture_output=True)
        return pd.read_csv(tmp_path / name)

    other_run = exported("masked.csv")
    with snapkit.open(LARGER) as snap:
        for tokens in (snap.acl_tokens, snapkit.plain(snap.acl_tokens)):
            with pytest.raises(snapkit.SnapshotError, match="join by an ID, or use reveal=True for both sides"):
                tokens.merge(other_run, on="SecretID")
            with pytest.raises(snapkit.SnapshotError, match="only text"):
                tokens.SecretID.isin(other_run.SecretID)
        assert len(snap.acl_tokens.merge(other_run, on="AccessorID")) == 5
        revealed = snap.table("acl_tokens", reveal=True)
        assert len(revealed.merge(exported("real.csv", "--reveal"), on="SecretID")) == 5


def test_a_name_that_looks_like_a_mask_stops_no_table():
    name = "masked:0123456789ab"
    job = {"Namespace": "n", "ID": name, "Type": name, "TaskGroups": [{"Name": name, "Count": 1}]}
    with snapkit.open(samples.archive({"jobs": [job]})) as snap:
        assert snap.job_counts.query("JobID != 'web'").JobID.tolist() == [name]


# -- empty text, and copies


def test_omitted_text_compares_as_empty():
    with snapkit.open(LARGER) as snap:
        allocs = snap.allocs
    column = allocs.PreviousAllocation
    found = [column != "", column.ne(""), ~column.isin([""]), column.notna(), ~(allocs == "").PreviousAllocation]
    assert [each.sum() for each in found] == [4] * 5
    assert len(allocs.query("PreviousAllocation != ''")) == len(allocs.query("PreviousAllocation not in ['']")) == 4
    for reveal in (False, True):
        assert (snapshot().table("jobs", ["Meta.rack"], reveal=reveal)["Meta.rack"] == "").sum() == 1


def test_a_write_to_an_array_reaches_no_frame():
    frame = snapshot().table("jobs", ["Meta.rack"])
    other = frame[:]
    for array in (frame["Meta.rack"].to_numpy(), np.asarray(frame["Meta.rack"]), frame.to_numpy()):
        if array.flags.writeable:
            array[0] = "other"
    assert frame.iloc[0, 0] == other.iloc[0, 0] == "west-3"


def test_the_numbers_among_changed_fields_can_be_subtracted():
    fields = snapkit.compare(DATA / "edits" / "before.snap", DATA / "edits" / "after.snap").fields
    versions = fields.query("Table == 'jobs' and Path == 'Version'")
    assert fields.After.dtype.name == "masked"
    assert (versions.After - versions.Before).min() >= 1


@pytest.mark.parametrize("file", [LARGER, DATA / "every-table" / "every-table.snap"], ids=lambda file: file.stem)
def test_each_nested_cell_equals_its_real_value_and_is_json(file):
    with snapkit.open(file) as snap:
        for table in snap.tables.index:
            masked, real = (snap.table(table, snap.columns(table), reveal=reveal) for reveal in (False, True))
            for name in (name for name in masked if masked[name].dtype.name == "masked"):
                assert masked[name].dropna().tolist() == real[name].dropna().tolist(), (table, name)
                json.dumps([cell for cell in masked[name] if isinstance(cell, dict)])
