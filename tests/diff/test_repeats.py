"""In a terminal, `diff` folds repeated actions, but nothing that differs from them."""

from __future__ import annotations

import os
import pty
import subprocess
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action, Series
from snapkit.analysis.actions.display import ActionText
from snapkit.diff.action_screen import ActionScreen
from snapkit.diff.repeats import MAX_REPEATS, folded, kind_of_action
from tests.cli import command, environment, run
from tests.support import forge, samples

Record = dict[str, Any]
Tables = Mapping[str, list[Record]]
MANY = 30
YEAR_2026 = 63_900_000_000  # in Go's seconds


def written(number: int) -> Record:
    return {"CreateIndex": 100 + number, "ModifyIndex": 100 + number}


def login(number: int, **fields: Any) -> Record:
    times = {
        "CreateTime": forge.go_time(YEAR_2026 + number),
        "ExpirationTime": forge.go_time(YEAR_2026 + number + 3600),
    }
    token = {"AccessorID": f"{number:08x}-0", "Name": "JWT-ci", "Type": "client", "Policies": ["deploy"]}
    return token | times | written(number) | fields


def node(number: int, name: str, **fields: Any) -> Record:
    return {"ID": f"{number:08x}-0", "Name": name, "Status": "ready", "NodePool": "batch"} | written(number) | fields


def pair(folder: Path, after: Tables, before: Tables | None = None) -> list[Path]:
    paths = []
    for index, tables in (10, before or {}), (1000, after):
        state = forge.state(*(samples.records(table, *values) for table, values in tables.items()))
        paths.append(folder / f"{index}.snap")
        paths[-1].write_bytes(forge.archive(state, forge.meta_json(len(state), Index=index)))
    return paths


def screen_of(paths: list[Path]) -> str:
    with snapkit.open(paths[0]) as first, snapkit.open(paths[1]) as last:
        screen = ActionScreen(snapkit.compare(first, last), [first, last], Series([first, last]), folds=True)
        text = "\n".join(screen.sections(screen.between))
    assert screen.has_folded == ("like this one" in text)
    return text


def test_only_a_terminal_folds(tmp_path: Path) -> None:
    paths = pair(tmp_path, {"acl_tokens": [login(i) for i in range(MANY)]})
    ours, theirs = pty.openpty()
    subprocess.run(command("diff", *paths), stdout=theirs, env=environment(), check=False, timeout=60)
    os.set_blocking(ours, False)
    shown = os.read(ours, 10_000).decode()
    os.close(ours)
    os.close(theirs)
    assert shown.count("was created") == 1
    assert "29 more changes like this one, for 29 other tokens" in shown
    assert "| cat" in shown
    piped = run("diff", *paths).out
    assert piped.count("was created") == MANY
    assert "| cat" not in piped


@pytest.mark.parametrize(
    "difference",
    [
        {"Type": "management", "Policies": None},
        {"Policies": ["deploy", "admin"]},
        {"Roles": [{"ID": "admins"}]},
        {"Name": "JWT-cl"},
        {"Global": True},
        {"ExpirationTime": None},
        {"ExpirationTime": forge.go_time(YEAR_2026 + 10**7)},
    ],
)
def test_a_token_that_differs_from_the_logins_is_shown(difference: Record, tmp_path: Path) -> None:
    tokens = [login(i, **difference) if i == 15 else login(i) for i in range(MANY)]
    text = screen_of(pair(tmp_path, {"acl_tokens": tokens}))
    assert text.count("was created") == 2
    assert "28 more changes" in text


@pytest.mark.parametrize(("count", "type_"), [(MANY, "management"), (MAX_REPEATS, "client")])
def test_management_tokens_and_few_logins_are_all_shown(count: int, type_: str, tmp_path: Path) -> None:
    tokens = [login(i, Type=type_) for i in range(count)]
    assert screen_of(pair(tmp_path, {"acl_tokens": tokens})).count("was created") == count


@pytest.mark.parametrize("pattern", ["ip-10-0-{0}-7.ec2.internal", "prod-worker-{1}", "vmss0000{0:X}", "i-0ab{0:x}f"])
@pytest.mark.parametrize("difference", [{"Name": "prod-db-1"}, {"NodePool": "secure"}, {"Datacenter": "elsewhere"}])
def test_a_node_that_differs_from_those_of_an_autoscaler_is_shown(pattern: str, difference: Record, tmp_path: Path):
    nodes = [node(i, pattern.format(i, chr(ord("a") + i % 26) * 4)) for i in range(MANY)]
    nodes[15] |= difference
    text = screen_of(pair(tmp_path, {"nodes": nodes}))
    assert text.count("joined") == 2
    assert "for 28 other nodes" in text


def test_dispatches_are_folded_by_job(tmp_path: Path) -> None:
    parents = [{"Namespace": "shop", "ID": name, "Type": "batch", "ParameterizedJob": {}} for name in ("a", "b")]
    runs = []
    for i in range(MANY):
        parent = parents[i == 15]
        run_id = f"{parent['ID']}/dispatch-{i}-{i:08x}"
        runs.append(parent | written(i) | {"ID": run_id, "ParentID": parent["ID"], "JobModifyIndex": 100 + i})
    text = screen_of(pair(tmp_path, {"jobs": [*parents, *runs], "job_versions": runs}, {"jobs": parents}))
    assert (text.count("shop/a was dispatched"), text.count("shop/b was dispatched")) == (1, 1)
    assert "28 more changes" in text


def test_another_author_or_another_detail_is_no_repeat() -> None:
    action = Action(Verb.STOPPED, "jobs", ("shop", "a"), (1, 2), accessor="ci")
    texts = [ActionText(f"Job shop/a/dispatch-{i}-{i:08x} was stopped.") for i in range(MANY)]
    cases = [(action, text) for text in texts]
    cases.insert(5, (replace(action, accessor="intruder"), texts[0]))
    cases.insert(9, (action, replace(texts[0], changes=("image changed",))))
    _, *others = folded(kind_of_action(each, text, {}) for each, text in cases)
    assert others == [[5], [9]]


@pytest.mark.parametrize("task", ["main", "g{}"])
def test_a_change_in_one_of_many_groups_is_shown(task: str, tmp_path: Path) -> None:
    def job(version: int, users: list[str]) -> Tables:
        groups = [{"Name": f"g{i}", "Tasks": [{"Name": task.format(i), "User": user}]} for i, user in enumerate(users)]
        indexes = dict.fromkeys(("ModifyIndex", "JobModifyIndex"), 5 + 100 * version) | {"CreateIndex": 5}
        record = {"Namespace": "shop", "ID": "big", "Version": version, "TaskGroups": groups} | indexes
        return {"jobs": [record], "job_versions": [record]}

    users = ["root" if i == 15 else "app" for i in range(MANY)]
    text = screen_of(pair(tmp_path, job(1, users), job(0, ["www"] * MANY)))
    assert (text.count("www → app"), text.count("www → root")) == (1, 1)
    assert "28 more groups" in text
