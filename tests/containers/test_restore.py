"""A restore on containers does what its plan says, harms nothing else, and ends with all jobs answering.

To see one run as it happens, use `python -m tests.containers WAY`.
"""

import pytest

from tests.containers.recovery import recover


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize(
    ("way", "release"),
    [("in-place", "1.11.3"), ("restart-clients", "1.11.3"), ("raise-index", "1.9.7")],
)
def test_a_busy_day_is_undone_as_planned(tmp_path, way, release):
    assert recover(tmp_path, way, release, log=print) == []
