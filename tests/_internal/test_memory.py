"""snapkit changes the settings of the garbage collector only during its own calls."""

import gc

import pytest

import snapkit
from snapkit._internal.memory import THRESHOLD
from tests.conftest import path_of


@pytest.mark.parametrize(("own", "during"), [(700, THRESHOLD), (0, 0), (10**6, 10**6)])
def test_a_call_restores_the_threshold_also_after_an_error(own, during):
    before = gc.get_threshold()
    seen = set()

    def progress(*_):
        seen.add(gc.get_threshold()[0])
        raise KeyboardInterrupt

    gc.set_threshold(own, 11, 12)
    try:
        with pytest.raises(KeyboardInterrupt):
            snapkit.open(path_of("v2.0.5/friday"), progress=progress)
        assert (seen, gc.get_threshold()) == ({during}, (own, 11, 12))
    finally:
        gc.set_threshold(*before)
