"""`snapkit show FILE variables --reveal` decrypts variables, and `show FILE --keys` lists root keys."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest

import snapkit

from ..conftest import DATA, ORACLES, path_of
from . import failed, output_of, run

MONDAY = path_of("v2.0.5/monday")
WITH_KEYSTORE = ["v1.4.14", "v1.8.4"]


def known(release: str) -> dict[tuple[str, str], dict[str, str]]:
    """Return the items of all variables, as the live cluster had them on Monday."""
    data = json.loads((ORACLES / release / "variables.json").read_text(encoding="utf-8"))
    return {(v["Namespace"], v["Path"]): v["Items"] for v in data}


def opening(release: str) -> list[object]:
    keystore: list[object] = ["--keystore", DATA / release / "keystore"]
    return ["variables", "--reveal", *(keystore if release in WITH_KEYSTORE else [])]


@pytest.mark.parametrize("release", ["v2.0.5", *WITH_KEYSTORE])
def test_reveal_decrypts_variables(release: str) -> None:
    file = path_of(f"{release}/monday")
    rows = json.loads(output_of("show", file, *opening(release), "--json"))
    assert {(row["Namespace"], row["Path"]): row["Items"] for row in rows} == known(release)
    assert all({"Data"}.isdisjoint(row) and row["KeyID"] and row["CreateIndex"] for row in rows)
    text = output_of("show", file, *opening(release))
    assert "correct horse battery staple" in text
    assert text.splitlines()[1].split()[:3] == ["Namespace", "Path", "Items"]
    for key, items in known(release).items():
        for json_ in ([], ["--json"]):
            found = json.loads(output_of("show", file, "variables", *key, *opening(release)[1:], *json_))
            assert (found["Items"], found["Namespace"], found["Path"]) == (items, *key)
            assert "Data" not in found


@pytest.mark.runs("always")
def test_without_reveal_variables_stay_encrypted() -> None:
    key = next(iter(known("v2.0.5")))
    for arguments in (["variables"], ["variables", "--json"], ["variables", *key]):
        shown = output_of("show", MONDAY, *arguments)
        assert "Items" not in shown
        assert "battery" not in shown
    assert failed(run("show", MONDAY, "variables", "--columns", "Items"))


def test_columns_and_filters_work_for_decrypted_variables() -> None:
    def shown(*arguments: object) -> Any:
        return json.loads(output_of("show", MONDAY, "variables", "--reveal", "--json", *arguments))

    rows = shown("--columns", "Items,ModifyIndex")
    assert {tuple(row) for row in rows} == {("Namespace", "Path", "Items", "ModifyIndex")}
    assert {(row["Namespace"], row["Path"]): row["Items"] for row in rows} == known("v2.0.5")
    assert {tuple(row) for row in shown("--columns", "ModifyIndex")} == {("Namespace", "Path", "ModifyIndex")}
    assert {tuple(row) for row in shown("--columns", "Data")} == {("Namespace", "Path", "Data")}
    (row,) = shown("--where", "Path == 'motd'")
    assert row["Items"] == {"text": "hello"}


def test_a_missing_keystore_is_explained_in_one_line(tmp_path: Path) -> None:
    file = path_of("v1.8.4/monday")
    line = failed(run("show", file, "variables", "--reveal"))
    assert "is neither in the snapshot nor in a keystore" in line
    assert "--keystore" in line
    assert "is neither in the snapshot nor in a keystore" in failed(
        run("show", file, "variables", "default", "motd", "--reveal")
    )
    (original,) = (DATA / "v1.8.4" / "keystore").iterdir()
    document = json.loads(original.read_text())
    document["KEK"] = base64.b64encode(bytes(32)).decode()
    (tmp_path / original.name).write_text(json.dumps(document))
    assert "does not decrypt" in failed(run("show", file, "variables", "--reveal", "--keystore", tmp_path))
    assert "can't be read" in failed(run("show", file, "variables", "--reveal", "--keystore", tmp_path / "nowhere"))


@pytest.mark.parametrize("arguments", [["jobs", "--reveal"], ["variables"], []])
def test_a_keystore_option_without_effect_is_refused(arguments: list[str]) -> None:
    assert "--keystore requires" in failed(run("show", MONDAY, *arguments, "--keystore", DATA / "v1.8.4" / "keystore"))


def test_keys_lists_the_root_keys() -> None:
    with snapkit.open(MONDAY) as snap:
        (key_id,) = snap.root_keys.index
    (row,) = json.loads(output_of("show", MONDAY, "--keys", "--json"))
    assert row["KeyID"] == key_id
    assert (row["State"], row["Providers"], row["Places"], row["Material"]) == ("active", "aead", "state", "here")
    assert (row["Variables"], row["Allocs"], row["Nodes"], row["Orphaned"]) == (4, 13, 3, "")
    assert key_id in output_of("show", MONDAY, "--keys")
    file, keystore = path_of("v1.8.4/monday"), DATA / "v1.8.4" / "keystore"
    assert json.loads(output_of("show", file, "--keys", "--json"))[0]["Orphaned"] == "missing"
    assert json.loads(output_of("show", file, "--keys", "--keystore", keystore, "--json"))[0]["Material"] == "here"
    assert output_of("show", path_of("v0.12.12/monday"), "--keys") == "0 rows\n"
    assert "--keys takes no TABLE" in failed(run("show", MONDAY, "jobs", "--keys"))


def test_key_material_is_not_shown_with_keys_or_variables() -> None:
    with snapkit.open(MONDAY) as snap:
        (wrapped,) = snap.get("root_keys", *snap.root_keys.index, reveal=True)["WrappedKeys"]
    for reveal in ([], ["--reveal"]):
        assert wrapped["KeyEncryptionKey"] not in output_of("show", MONDAY, "--keys", "--json", *reveal)
        assert wrapped["KeyEncryptionKey"] not in output_of("show", MONDAY, "variables", "--json", *reveal)
