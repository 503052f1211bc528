"""The text of a changed field."""

import pytest

from snapkit._internal.schema.codec import NIL, pack
from snapkit._internal.schema.types import Type, fields
from snapkit.analysis.records.field_diff import FieldChange
from snapkit.analysis.records.field_labels import change_lines
from snapkit.analysis.records.field_text import field_text

LONG = "x" * 3_000
HINT = " … (more in `snapkit history OBJECT FILE…`)"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (1, "1"),
        (True, "true"),
        ("a", "a "),
        ("a\tb", "a b"),
        ("A=1\n", "A=1"),
        ("a\r\nb\r\n", "a\nb\n"),
        ("a\nb\n", "a\nb \n"),
        ("a\n\tb\n", "a\n b\n"),
        (f"{LONG}a{LONG}", f"{LONG}b{LONG}"),
        (f"first\n{LONG}a\n", f"first\n{LONG}b\n"),
    ],
    ids=range(10),
)
def test_the_two_sides_never_look_the_same(before, after):
    text = field_text("Field", before, after)
    was, now = text.brief().removesuffix(HINT).split(" → ")
    assert was.strip() != now.strip()
    if text.diff:
        was, now = (line.strip()[1:] for line in text.text() if line.strip()[0] in "-+")
        assert was != now
    change = FieldChange("Field", "changed", pack(before), pack(after), Type("any"), secret=False)
    was, now = change_lines([change], None)[0].removesuffix(HINT).split(": ", 1)[1].split(" → ")
    assert was.strip() != now.strip()


@pytest.mark.parametrize(
    ("before", "after", "brief"),
    [
        ("#!/bin/sh\nx=1\nrun\n", "#!/bin/sh\r\nx=2\r\nrun\r\n", r'"x=1" → "x=2"; line endings: "\n" → "\r\n"'),
        ("a\r\nx=1", "a\nx=2", r'"x=1" → "x=2"; line endings: "\r\n" → "\n"'),
        ("a\nb\nx=1\n", "a\r\nb\nx=2\n", r'"a" → "a\r\n"; "x=1" → "x=2"'),
        ("a\nb\nx=1\n", "a\rb\nx=2\n", r'"a" → "a\r"; "x=1" → "x=2"'),
        ("a\r\nx=1\r\n", "a\r\nx=2\r\n", '"x=1" → "x=2"'),
    ],
    ids=["to CRLF", "to LF", "one line", "a lone CR", "both CRLF"],
)
def test_an_edit_does_not_hide_changed_line_endings(before, after, brief):
    text = field_text("Field", before, after)
    assert text.brief() == brief
    for shown in ("\n".join(text.text()), text.html()):
        assert ("\\r" in shown, "\r" in shown) == ("\\r" in brief, False)


def test_a_long_value_shows_its_first_and_its_last_difference():
    brief = field_text("Rule", f"{LONG} one, same, two {LONG}", f"{LONG} six, same, ten {LONG}").brief()
    assert all(word in brief for word in ("one", "two", "six", "ten"))
    assert len(brief) < 400


def test_one_line_names_the_command_for_further_edits_of_a_text():
    before = "".join(f"option_{number} = 1\n" for number in range(100))
    assert field_text("", before, before.replace("_57 = 1", "_57 = 2")).brief() == '"option_57 = 1" → "option_57 = 2"'
    assert field_text("", before, before.replace("7 = 1", "7 = 2")).brief().endswith(HINT)
    assert field_text("", before, f"{before}{LONG}").brief().endswith(HINT)


def test_a_block_omits_empty_fields_but_not_a_zero_that_was_set():
    template = {"DestPath": "local/a", "Envvars": False, "Gid": None, "Uid": 0, "Splay": 5 * 10**9, "SourcePath": ""}
    text = field_text('template "local/a"', None, template, "added", Type("struct", struct="Template"))
    assert text.text() == ['    + template "local/a": Splay=5s, Uid=0']


def test_a_zero_in_a_small_new_block_gets_its_line():
    block = pack({"LostAfter": 0, "Replace": False, "StopOnClientAfter": None})
    change = FieldChange("Disconnect", "changed", NIL, block, fields("TaskGroup")["Disconnect"].type, secret=False)
    assert change_lines([change], None) == ["Disconnect.Replace added: false"]


def test_text_from_a_snapshot_stays_text():
    evil = "<b>\x1b[2J"
    for text in (field_text(evil, None, {evil: {evil: f"{evil}\n{evil}"}}), field_text(evil, f"{evil}\na", evil)):
        assert "<b>" not in text.html()
        assert "\x1b" not in "".join([text.html(), *text.text()])
