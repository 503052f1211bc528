"""The code that "Copy as code" has written into users' notebooks still returns its rows.

`0.7.0/copied-code.json` has the code that this release wrote, and the columns and keys that it got from it.
"""

import json
from pathlib import Path

import pytest

from tests.conftest import ROOT

COPIES = json.loads((Path(__file__).parent / "0.7.0/copied-code.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize("view", COPIES)
def test_copied_code_returns_the_same_rows(view, monkeypatch):
    monkeypatch.chdir(ROOT)
    copy = COPIES[view]
    *setup, last = copy["code"]
    names = {}
    exec("\n".join(setup), names)
    with names["snap"]:
        rows = eval(last, names)
    assert list(rows.columns[: len(copy["columns"])]) == copy["columns"]
    assert [str(key) for key in rows.index] == copy["keys"]
