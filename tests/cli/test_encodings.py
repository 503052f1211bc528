"""Commands and documents keep their names on a stream that has no UTF-8."""

import html
import io
import json
import shlex
from contextlib import redirect_stdout

import pytest

from snapkit._internal.display.shell import shell_line
from snapkit.cli.output import print_prose, write_document
from tests.support.shells import each_shell, paste

NAMES = ["订单-服务", "café's a\\b", "'é'", "é\n1", "é$(id)"]


def printed(function, *arguments, encoding="ascii"):
    stream = io.TextIOWrapper(io.BytesIO(), encoding)
    with redirect_stdout(stream):
        function(*arguments)
    return stream.buffer.getvalue()


@pytest.mark.parametrize("encoding", ["ascii", "latin-1"])
@pytest.mark.parametrize("name", NAMES)
@each_shell
def test_a_printed_command_names_the_same_job(name, encoding, shell):
    command = shell_line(["printf", "%s|", "a b", name, name])
    line = printed(print_prose, f"It can't start: {command}", encoding=encoding)
    pasted = paste(line.partition(b": ")[2].decode(), shell, check=True)
    assert pasted.stdout == f"a b|{name}|{name}|"


def test_utf8_stays_readable():
    assert printed(print_prose, shlex.quote(NAMES[0]), encoding="utf-8").decode() == "'订单-服务'"


def test_documents_use_their_own_escapes():
    document = json.dumps(NAMES, ensure_ascii=False)
    assert json.loads(printed(write_document, document, "json", None, False)) == NAMES
    assert html.unescape(printed(write_document, "<p>'订单'</p>", "html", None, False).decode()) == "<p>'订单'</p>"
