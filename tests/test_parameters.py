"""Parameters in the forms in which papermill, environment variables and people pass them."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

import numpy as np
import pytest

import snapkit
from snapkit.parameters import as_flag, as_list, as_path, expand_home, normalize_arguments


@pytest.mark.parametrize("value", [False, np.False_, None, "", " ", 0, "0", "false", "FALSE", "No", "no\r\n"])
def test_forms_of_false(value):
    assert as_flag("reveal", value) is False


@pytest.mark.parametrize("value", [True, np.True_, 1, "1", "true", "True", "YES", " yes "])
def test_forms_of_true(value):
    assert as_flag("reveal", value) is True


@pytest.mark.parametrize("value", ["off", "n", "flase", "$REVEAL", 2, -1, 0.5, ["SecretID"], b"true", object()])
def test_any_other_flag_is_an_error(value):
    with pytest.raises(snapkit.SnapshotError, match="reveal"):
        as_flag("reveal", value)


@normalize_arguments
def function(text: str, flag: bool, *more: Path, maybe: bool | None = True, mode: bool | Literal["some"] = False):
    return text, flag, more, maybe, mode


def test_the_annotations_say_what_is_normalized(monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    given = function("~", "no", "~/a", Path("~"), maybe=None, mode="some")
    assert given == ("~", False, (f"{tmp_path}/a", tmp_path), None, "some")
    assert function("no", flag=None, maybe="no", mode="YES") == ("no", False, (), False, True)
    with pytest.raises(snapkit.SnapshotError, match="mode"):
        function("", True, mode="soem")


@pytest.mark.parametrize(
    ("value", "items"),
    [(None, []), ("", []), ("a, b c,", ["a", "b", "c"]), (["a b", 1], ["a b", "1"]), (12, ["12"]), (Path("a"), ["a"])],
)
def test_lists(value, items):
    assert as_list(value) == items


def test_only_a_leading_tilde_is_expanded(monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    assert as_path("~/a") == tmp_path / "a"
    for other in ("s3://bucket/~/a", "./~", "~no-such-user/a", ""):
        assert expand_home(other) == other
