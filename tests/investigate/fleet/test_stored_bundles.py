"""Bundles that are encrypted with age, or lie in a bucket."""

from datetime import timedelta

import pytest

import snapkit
from snapkit import Catalog
from tests.support.packed_backups import OTHERS, bundle, day

from .series import START, written

pyrage = pytest.importorskip("pyrage")
IDENTITY = pyrage.x25519.Identity.generate()
NOW = START + timedelta(days=3)


def sealed(data):
    return pyrage.encrypt(data, [IDENTITY.to_public()])


SCRIPTS = {
    "tar": lambda others, snapshot: bundle(others | {"state": snapshot}),
    "zip": lambda others, snapshot: bundle(others | {"state": snapshot}, "zip"),
    "tar in age": lambda others, snapshot: sealed(bundle(others | {"state": snapshot})),
    "xz in age": lambda others, snapshot: sealed(bundle(others | {"state": snapshot}, "xz")),
    "zip in age": lambda others, snapshot: sealed(bundle(others | {"state": snapshot}, "zip")),
    "age in tar": lambda others, snapshot: bundle(others | {"state.age": sealed(snapshot)}),
    "each in age": lambda others, snapshot: bundle(
        {f"{name}.age": sealed(data) for name, data in (others | {"state": snapshot}).items()}
    ),
}


@pytest.mark.runs("ci", cases=3)
@pytest.mark.parametrize(
    ("place", "script", "others"),
    [
        ("folder", "tar in age", "Consul"),
        ("folder", "xz in age", "jobs"),
        ("folder", "zip in age", "dumps"),
        ("folder", "age in tar", "dumps"),
        ("folder", "each in age", "Consul"),
        ("folder", "each in age", "dumps"),
        ("bucket", "tar", "Consul"),
        ("bucket", "zip", "dumps"),
        ("bucket", "zip in age", "Consul"),
    ],
)
def test_a_bundle_is_good_and_stays_and_a_failed_one_is_damaged(place, script, others, tmp_path, request):
    snapshots = [day(1), day(2), day(3)[:-40]]
    files = {f"stack-{number}": SCRIPTS[script](OTHERS[others], data) for number, data in enumerate(snapshots)}
    source, options = str(tmp_path / "prod"), {}
    if place == "bucket":
        s3 = request.getfixturevalue("s3")
        source, options = "s3://backups/prod", s3.options
    for name, data in files.items():
        if place == "bucket":
            s3.put(f"prod/{name}", data)
        else:
            written(tmp_path / "prod", name, data)
    key = written(tmp_path, "key.txt", str(IDENTITY).encode())
    catalog = Catalog(source, identity=key, storage_options=options)
    result = snapkit.check_backups(catalog, keep={"last": 1}, prune=True, now=NOW)
    assert result.status == 1
    verdicts = Catalog(source, identity=key, storage_options=options).backups["Verdict"]
    assert sorted(verdicts) == ["damaged", "ok", "ok"]
