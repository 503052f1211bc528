import pytest


@pytest.fixture(autouse=True)
def _needs_nomad(nomad_bin: None) -> None:
    """Give every test here the fixture `nomad_bin`."""
