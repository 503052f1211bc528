"""The newest Python has no wheel of ahocorasick-rs, so snapkit is installed there without it."""

import sys

from tests.cli import failed, run
from tests.conftest import path_of


def test_redact_names_the_package_and_writes_nothing(monkeypatch, tmp_path):
    monkeypatch.setitem(sys.modules, "ahocorasick_rs", None)
    error = failed(run("redact", path_of("v2.0.5/monday"), tmp_path / "shared.snap"))
    assert "pip install ahocorasick-rs" in error
    assert "`--with ahocorasick-rs`" in error
    assert list(tmp_path.iterdir()) == []
