"""Investigations of hostile snapshots give a result or a SnapshotError, in limited time."""

from __future__ import annotations

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from snapkit._internal.schema.types import BY_TABLE
from tests.security.investigations import holds
from tests.support import forge
from tests.support.odd_input import odd_records, real_state

pytestmark = pytest.mark.filterwarnings("ignore:Not searched")  # A changed variable can't be decrypted.


@settings(max_examples=20)
@given(st.lists(odd_records(), min_size=1, max_size=3))
@example([forge.record(BY_TABLE["scaling_events"].byte, {"JobID": [], "ScalingEvents": {"group": [{"Time": 5}]}})])
def test_records_with_unusual_values_can_be_investigated(records: list[bytes]) -> None:
    holds(forge.archive(forge.state(*records)))


@settings(max_examples=6)
@given(st.data())
def test_a_real_state_with_random_changes_can_be_investigated(data: st.DataObject) -> None:
    state = bytearray(real_state())
    for _ in range(data.draw(st.integers(1, 5))):
        state[data.draw(st.integers(1, len(state) - 1))] = data.draw(st.integers(0, 255))
    holds(bytes(state))
