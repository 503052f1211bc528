"""The grid with masked columns and lists: no secret reaches the browser, and copied code gives the grid's rows."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pandas as pd
import pytest

import snapkit
from tests.support import forge

pytest.importorskip("anywidget")

from snapkit.jupyter.grid import Grid

from .controls import run_code, sort_by
from .widget_texts import texts

SECRETS = [f"5ec2e7{number * 7 % 10}0-0000-4000-8000-00000000000{number}" for number in range(8)]
POLICIES = [["shop"], ["ops", "shop"], ["shopping"], None, ["ops"], ["a"], ["shop"], []]
RACKS = ["rack-west", "rack-east", "rack-north"]


@pytest.fixture(scope="module")
def snap(tmp_path_factory: pytest.TempPathFactory) -> Iterator[snapkit.Snapshot]:
    records = []
    for number, (secret, policies) in enumerate(zip(SECRETS, POLICIES, strict=True)):
        name = "stuvwxyz"[number]
        records.append(forge.record(12, {"AccessorID": name, "Name": name, "SecretID": secret, "Policies": policies}))
        meta = {"rack": RACKS[number % 3], "zone" * (number % 2 + 1): secret}
        records.append(forge.record(0, {"ID": name, "Name": name, "SecretID": secret, "Meta": meta}))
    groups = [{"Name": "g", "Tasks": [{"Name": "t", "Env": {"KEY": SECRETS[0]}}]}]
    records.append(forge.record(1, {"Namespace": "default", "ID": "web", "TaskGroups": groups}))
    path = tmp_path_factory.mktemp("masked") / "a.snap"
    path.write_bytes(forge.archive(forge.state(*records)))
    with snapkit.open(path) as snapshot:
        yield snapshot


def keys_of(grid: Grid) -> str:
    return "".join(grid.frame.index[grid.positions])


#: Runs each code in a process that has other masks, and prints the keys of its rows, or its error.
RUN = """
import json, sys, snapkit
from tests.jupyter.controls import run_code
for code in json.load(sys.stdin):
    try:
        print("".join(run_code(code).index))
    except snapkit.SnapshotError as error:
        print(" ".join(str(error).split()))
"""
#: A table, a filter, the column to sort by, and the keys of the rows. None: the filter is refused.
CASES = [
    ("acl_tokens", f"SecretID={SECRETS[2]}", "", "u"),
    ("acl_tokens", f"SecretID!={SECRETS[2]}", "SecretID", "svyxtwz"),
    ("acl_tokens", f"SecretID in ('{SECRETS[1]}', '{SECRETS[3]}') or Name = 's'", "SecretID", "svt"),
    ("acl_tokens", SECRETS[4], "", "w"),
    ("acl_tokens", "SecretID=other", "", ""),
    ("acl_tokens", "SecretID!=null 3", "", ""),  # most masks have this digit
    ("acl_tokens", "SecretID=MASK", "", "t"),
    ("acl_tokens", "SecretID~^5ec2e7[0-3]", "", "svy"),
    ("acl_tokens", "SecretID > '5ec2e76' or Name = 's'", "", "stwz"),
    ("acl_tokens", "Policies=shop", "", "sty"),
    ("acl_tokens", "Policies!=shop", "Policies", "xwuvz"),
    ("acl_tokens", "'ops' in Policies", "Policies", "wt"),
    ("acl_tokens", "Policies~^shop", "Policies", "tsyu"),
    ("acl_tokens", "Policies=null", "", "vz"),
    ("acl_tokens", "Policies=None", "", "vz"),
    ("nodes", "Meta!=null Meta.rack=rack-east", "", "twz"),
    ("nodes", "Meta!=null", "Meta", "suwytvxz"),
    ("nodes", "Meta!=null Meta.rack~east", "", "twz"),
    ("jobs", "TaskGroups.Tasks.Env.KEY=1", "", ""),
    ("jobs", "TaskGroups.Tasks.Env.KEY!=null TaskGroups.Tasks.Env.KEY=1", "", ""),
]


def test_copied_code_gives_the_rows_of_the_grid(snap: snapkit.Snapshot) -> None:
    shown, codes = [], []
    for table, filter, column, keys in CASES:
        browser = snapkit.browse(snap, at=table)
        browser.everything.value = table == "acl_tokens"
        browser.filter(filter.replace("MASK", str(snap.acl_tokens.SecretID["t"])))
        if column:
            sort_by(browser.grid, column)
        assert (keys_of(browser.grid), browser.grid.error) == (keys, ""), filter
        shown.append(keys)
        codes.append(browser.grid.text("code"))
    done = subprocess.run(
        [sys.executable, "-c", RUN], input=json.dumps(codes), capture_output=True, text=True, check=True
    )
    assert done.stdout.splitlines() == shown


@pytest.mark.runs("always")
def test_the_filter_of_a_masked_path_compares_its_real_values(opened: Any) -> None:
    nodes = opened("larger/larger").table("nodes", ["Meta.rack"])
    browser = snapkit.browse(nodes)
    browser.filter("Meta.rack=west-3")
    assert len(browser.shown) == 2
    assert browser.shown.index.equals(nodes.index[nodes["Meta.rack"] == "west-3"])
    browser.filter("Meta.rack~west")
    assert browser.shown.index.equals(nodes.index[nodes["Meta.rack"].str.contains("west", na=False)])


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("filter", [f"secretid={SECRETS[2]}", f"SecretID~{SECRETS[2][:8]}", SECRETS[2]])
def test_a_typed_secret_is_not_saved(snap: snapkit.Snapshot, filter: str) -> None:
    browser = snapkit.browse(snap, at="acl_tokens")
    browser.everything.value = True
    browser.filter(filter)
    mark = browser.mark()
    assert "5ec2e7" not in f"{browser.to_html()} {mark.facts} {mark.code}"
    assert keys_of(browser.grid) == "".join(run_code(mark.code).index) == "u"


def frames_of(snap: snapkit.Snapshot, reveal: bool) -> Iterator[pd.DataFrame]:
    nodes = snap.table("nodes", ["Name", "SecretID", "Meta", "Meta.rack"], reveal=reveal)
    yield nodes
    yield nodes.set_index("SecretID")
    yield nodes.groupby("Meta.rack")["SecretID"].agg(list).to_frame()
    yield nodes.pivot_table(index="SecretID", columns="Meta.rack", values="Name", aggfunc="count")
    yield nodes.astype(object)
    yield nodes.drop(columns="Meta").astype(str)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("reveal", [False, True])
def test_only_a_revealed_value_reaches_the_browser(
    snap: snapkit.Snapshot, reveal: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[Any] = []
    monkeypatch.setattr("ipywidgets.Widget.send", lambda _, content, buffers=None: sent.append(content))
    explorer = snapkit.browse(snap, at="nodes/s", reveal=reveal)
    explorer.filter("Meta!=null SecretID!=null")
    for browser in [explorer, *map(snapkit.browse, frames_of(snap, reveal))]:
        grid = browser.grid
        for name in grid.columns:
            sort_by(grid, name)
            grid._receive(None, {"ask": "values", "column": name, "begun": ""}, None)
        for form in ("csv", "tsv", "code"):
            grid._receive(None, {"ask": "text", "form": form}, None)
        sent += [browser.to_html(), grid.widget.get_state(), *texts(browser.widget)]
        for filter in ("SecretID>1", "SecretID!=1", "Meta.rack!=1", "Meta>1"):  # for their errors and notes
            browser.filter(filter)
        text = json.dumps(sent)
        assert ("5ec2e7" in text, "rack-west" in text, "masked:" in text) == (reveal, reveal, not reveal)
        sent.clear()


def test_a_path_through_lists_finds_a_secret_and_stores_none(snap: snapkit.Snapshot) -> None:
    browser = snapkit.browse(snap, at="jobs")
    browser.filter(f"TaskGroups.Tasks.Env.KEY={SECRETS[0]}")
    assert list(browser.shown.index) == [("default", "web")]
    mark = browser.mark()
    assert SECRETS[0] not in f"{browser.to_html()} {browser.grid.rows(0, 1)} {mark.facts} {mark.code}"
