"""`operator { policy = "write" }` allows saving snapshots only since Nomad 1.11.3."""

import pytest

import snapkit
from snapkit._internal.schema.codec import pack
from snapkit.analysis.access import possible_actors
from snapkit.analysis.access.operator_releases import grants_late_capabilities
from snapkit.analysis.access.permission_changes import compare_policies
from snapkit.analysis.access.secret_history import SecretHistory, Version
from snapkit.snapshot.secrets import masker
from tests.conftest import path_of
from tests.investigate.triage.builders import put, snapshots, token

WRITES = 'operator { policy = "write" }'
SAVES = 'operator { capabilities = ["snapshot-save"] }'


@pytest.mark.parametrize(
    ("sample", "expected"), [("v1.8.4/monday", []), ("outage/monday", ["unknown"]), ("v2.0.5/monday", ["yes"])]
)
@pytest.mark.parametrize("capability", ["snapshot-save", "keyring-rotate", "management"])
def test_who_could_follows_the_release(sample, expected, capability, monkeypatch):
    with snapkit.open(path_of(sample)) as real:
        releases = real.meta.version_range
    (archive,) = snapshots([put("acl_policies", Name="ops", Rules=WRITES), token("oncall", "ops")])
    monkeypatch.setattr(possible_actors, "grants_late_capabilities", lambda _: grants_late_capabilities(releases))
    actors = snapkit.who_could(archive, capability)
    assert list(actors["Could"][actors["Name"] == "oncall"]) == expected


@pytest.mark.parametrize(("rules", "names_release"), [(WRITES, True), (SAVES, False)])
def test_the_text_of_a_level_names_the_release(rules, names_release):
    (line,) = compare_policies(None, pack({"Rules": rules})).lines(masker())
    assert "save snapshots" in line
    assert ("save snapshots (since Nomad 1.11.3)" in line) == names_release


@pytest.mark.parametrize(("sample", "expected"), [("v1.8.4/tuesday", False), ("v2.0.5/monday", True)])
def test_a_job_in_the_log_shows_an_upgrade_after_the_last_snapshot(sample, expected):
    with snapkit.open(path_of("v1.8.4/monday")) as old, snapkit.open(path_of(sample)) as later:
        key, job = next(iter(later.records("jobs").items()))
        history = SecretHistory([old], masker(), writes=[Version("jobs", key, job, old.meta.index + 1)])
        first, last = (grants_late_capabilities(releases) for releases, _ in history.releases())
    assert first is False
    assert (last is not False) == expected
