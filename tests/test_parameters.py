"""Parameters in the forms in which papermill, environment variables and people pass them."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

import snapkit
from snapkit.parameters import as_flag, as_list, as_path, check_flags, expand_home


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


def test_check_flags_converts_only_booleans():
    @check_flags
    def function(text: str, first: bool, *more: str, second: bool = True, third: bool | None = True):
        return text, first, more, second, third

    assert function("no", "no", "no", second=None, third=None) == ("no", False, ("no",), False, None)
    assert function("", first="yes", third="no") == ("", True, (), True, False)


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
