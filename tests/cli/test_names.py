"""Commands find an object by the names that people type, and show names as they were written."""

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.spreadsheets import sanitize_cell
from snapkit.archive.wrappers.not_a_snapshot import quoted
from tests.cli import output_of, run
from tests.conftest import path_of

FRIDAY = path_of("v2.0.5/friday")


def test_history_takes_objects_as_show_does():
    expected = output_of("history", "jobs/shop/web", FRIDAY)
    for words in ("job web", "jobs shop/web", "jobs/web"):
        assert output_of("history", *words.split(), FRIDAY) == expected


def test_ids_can_be_in_capitals():
    assert output_of("show", FRIDAY, "nodes", "21D5BE79") == output_of("show", FRIDAY, "nodes", "21d5be79")


def test_an_emoji_keeps_its_joiner():
    for shown in (plain_line, sanitize_cell):
        assert shown("\U0001f469\u200d\U0001f4bb a\u200db") == "\U0001f469\u200d\U0001f4bb a\ufffdb"


def test_csv_has_no_carriage_returns():
    assert sanitize_cell("a\r\nb\rc\td") == "a\nb c\td"


def test_text_from_other_files_is_quoted_without_credentials():
    assert quoted("login password=hunter2hunter2 ok") == "“login password=… ok”"


def test_timeline_suggests_a_similar_job():
    for name in ("WEB", "web/"):
        assert "Did you mean web" in run("timeline", FRIDAY, "--job", name).err
