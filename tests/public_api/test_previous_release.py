"""What the user docs of the previous release show is still there, unless the changelog has the step."""

import pytest

from tests.conftest import ROOT
from tests.public_api.surface import PARTS_OF, RECORDED

#: A subject -> its parts that were removed on purpose. None: all of it.
INTENDED = {}


@pytest.mark.parametrize("kind", PARTS_OF)
def test_only_the_intended_breaks_are_gone(kind):
    rows = [f"{line}\t".split("\t")[:3] for line in RECORDED.read_text(encoding="utf-8").splitlines()]
    recorded = {subject: set(parts.split()) for its_kind, subject, parts in rows if its_kind == kind}
    assert recorded
    gone = {}
    for subject, parts in recorded.items():
        try:
            if missing := parts - PARTS_OF[kind](subject):
                gone[subject] = missing
        except (ImportError, AttributeError, KeyError):
            gone[subject] = None
    assert gone == {subject: parts for subject, parts in INTENDED.items() if subject in recorded}


def test_the_changelog_names_each_intended_break():
    newest = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").split("\n## ")[1]
    names = {name.rpartition(".")[2] for subject, parts in INTENDED.items() for name in parts or [subject]}
    assert [name for name in names if f"{name}`" not in newest] == []
