"""Fixtures for the tests of the client."""

from contextlib import ExitStack

import pytest

from tests.client.raw import listening


@pytest.fixture
def raw():
    """Call `listening()`, and stop its server when the test ends."""
    with ExitStack() as stack:
        yield lambda *args, **kwargs: stack.enter_context(listening(*args, **kwargs))
