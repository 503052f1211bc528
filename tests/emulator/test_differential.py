"""Lists, objects, filters and errors equal those of a real 2.0.5 server that restored the same archive.

With `SNAPKIT_VERDICTS=record`, its namesake in `tests/real/` records the answers of NOMAD_BIN. Both servers get
Friday's state with a paused scheduler and a disabled periodic job, so that nothing changes by itself.
"""

from __future__ import annotations

from tests.emulator.read_requests import (
    ASKED,
    as_recorded,
    recorded,
    served_answers,
)


def test_the_recorded_requests_are_those_of_this_file() -> None:
    assert list(recorded()) == [asked.name for asked in ASKED]


def test_each_answer_equals_that_of_a_real_server() -> None:
    ours = {name: as_recorded(answer) for name, answer in served_answers().items()}
    assert {name: (ours[name], theirs) for name, theirs in recorded().items() if ours[name] != theirs} == {}
