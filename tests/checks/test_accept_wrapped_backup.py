"""A backup that a script has packed is good. One in any other wrapper is not."""

import base64
import gzip
import lzma
from dataclasses import replace

import pytest

from snapkit.checks import verify
from snapkit.checks.accept_wrapped_backup import as_backup
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

HEADERS = b"HTTP/1.1 200 OK\r\nContent-Type: application/x-gzip\r\n\r\n"


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("wrap", "is_good"),
    [
        pytest.param(gzip.compress, True, id="gzip"),
        pytest.param(lambda data: base64.encodebytes(lzma.compress(data)), True, id="xz in base64"),
        pytest.param(lambda data: HEADERS + gzip.compress(data), False, id="gzip behind headers"),
        pytest.param(lambda data: data + data, False, id="two backups"),
    ],
)
def test_the_wrappers_decide_whatever_the_message_says(wrap, is_good):
    report = verify(wrap(path_of("v2.0.5/monday").read_bytes()), level="archive")
    [finding] = report.finding_list
    assert (finding.check, report.ok) == ("archive.wrapped", False)
    reworded = replace(report, finding_list=(replace(finding, message="other words"),))
    assert as_backup(reworded).ok == is_good
