"""The snapshots of a cluster that was upgraded to Nomad 2.1.1. `tests/oracles/v2.1.1/README.md` tells their story."""

from tests.conftest import DATA, ORACLES


def of_2_1(name):
    """Return the snapshot with a number from 1 to 9, or a copy such as `filtered-job`."""
    [path] = (path for folder in (DATA, ORACLES) for path in (folder / "v2.1.1").glob(f"{name}*.snap"))
    return path
