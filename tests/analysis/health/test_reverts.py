"""The version to go back to, for each kind of past."""

import pytest

import snapkit
from snapkit.analysis.health.reverts import choose_revert, stored_versions
from tests.conftest import path_of


def version(release, *, stable=False, count=1, stop=False, type="service", update=None, **fields):
    update = {"MaxParallel": 1} if update is None and type != "batch" else update
    group = {"Name": "app", "Count": count, "Update": update, "Tasks": [{"Env": {"RELEASE": release}}]}
    return {"Type": type, "Stable": stable, "Stop": stop, "TaskGroups": [group], **fields}


def good(release="a", **fields):
    return version(release, stable=True, **fields)


def with_idle_group(job):
    return job | {"TaskGroups": [*job["TaskGroups"], {"Name": "idle", "Count": 0}]}


def batch(release, **fields):
    return version(release, type="batch", **fields)


def chosen(past, causes=(), worked=()):
    """Number the versions as Nomad does. None stands for one that it has deleted."""
    records = []
    for number, record in enumerate(past):
        if record is not None:
            records.append({**record, "Version": number, "JobModifyIndex": 10 + number, "SubmitTime": number})
    return choose_revert(reversed(records), causes, worked)


NEVER_STABLE = {"MaxParallel": 0}
TARGETS = {
    "a bad release": ([good(), good("b"), version("c")], [2], 1),
    "a release that passed, and fails later": ([good(), good("b")], [1], 0),
    "a stop, and a bad release": ([good(), good(stop=True), version("b")], [2], 0),
    "a scaling to 0, and a bad release": ([good(), good(count=0), version("b")], [2], 0),
    "a scaling, and a bad release": ([good(), good(count=3), version("b", count=3)], [2], 1),
    "two bad releases": ([good(), version("b"), version("c")], [2], 0),
    "a bad release, and an attempt at a repair": ([good(), version("b"), version("c")], [1], 0),
    "a bad release, and a stop": ([good(), version("b"), version("b", stop=True)], [2], 0),
    "one of two groups at 0": ([with_idle_group(good()), with_idle_group(version("b"))], [1], 0),
    "a stop": ([good(), good("b"), good("b", stop=True)], [2], 1),
    "a bad release, scaled to 0 and back": ([good(), version("b"), version("b", count=0), version("b")], [1], 0),
    "two causes that passed": ([good(), good("b"), good("c")], [2, 1], 0),
    "an earlier automatic revert": ([good(), version("b"), good(), version("c")], [3], 2),
    "causes around an automatic revert": ([good(), version("b"), good(), version("c")], [1, 3], 0),
    "a scaling that is the cause": ([good(), good(count=9)], [1], 0),
    "deleted versions that never passed": ([good(), None, version("c"), version("d")], [2], 0),
    "a scaling that a release undid": ([good(), version("b"), version("b", count=3), version("c")], [3], 0),
    "a batch job": ([batch("a"), batch("b")], [1], 0),
    "a service without deployments": ([version("a", update=NEVER_STABLE), version("b", update=NEVER_STABLE)], [1], 0),
    "a system job before Nomad 1.11": ([version("a", type="system"), version("b", type="system")], [1], 0),
    "a system job": ([good(type="system"), version("b", type="system"), version("c", type="system")], [2], 0),
    "a disabled schedule": (
        [batch("a", Periodic={"Enabled": True}), batch("a", Periodic={"Enabled": False})], [1], 0,
    ),
    "an unfinished deployment": ([good(), version("b")], [], 0),
    "an unfinished deployment after a stop": ([good(), good(stop=True), version("b")], [], 0),
}  # fmt: skip
OBSTACLES = {
    "a later scaling": ([good(), version("b"), version("b", count=3)], [1], "the scaling of group app to 3"),
    "a later release that scales": ([good(), version("b"), version("c", count=3)], [1], "scaling of group app to 3"),
    "an unfinished scaling of a bad release": ([good(), version("b"), version("b", count=3)], [], "the scaling"),
    "a scaling between bad releases": (
        [good(), version("b"), version("b", count=3), version("c", count=3)],
        [3],
        "scaling",
    ),
    "a later release that passed": ([good(), good("b"), good("c")], [1], "version 2, which Nomad has marked"),
    "a release while it was off": ([good(), good(count=0), version("b", count=0)], [1], "while the job was off"),
    "an automatic revert": ([good(), version("b"), good()], [1], "would change nothing"),
    "an automatic revert that fails too": ([good(), version("b"), good()], [], "would change nothing"),
    "a later release of a batch job": ([batch("a"), batch("b"), batch("c")], [1], "version 2, which may be good"),
    "no version that passed": ([version("a"), version("b")], [1], "no earlier version"),
    "only a stop before it": ([None, good(stop=True), version("b")], [2], "no earlier version"),
    "a tagged version before a gap": ([good(), None, good("c")], [2], "versions that Nomad has deleted"),
    "no versions": ([], [], "no version"),
}


@pytest.mark.parametrize(("past", "causes", "target"), TARGETS.values(), ids=TARGETS)
def test_the_target(past, causes, target):
    assert chosen(past, causes).version == target


@pytest.mark.parametrize(("past", "causes", "reason"), OBSTACLES.values(), ids=OBSTACLES)
def test_no_revert_is_safe(past, causes, reason):
    revert = chosen(past, causes)
    assert revert.version is None
    assert reason in revert.remark


def test_it_says_what_else_the_revert_undoes():
    assert chosen([good(), version("b")], [1]).remark == ""
    assert "also undoes version 2," in chosen([good(), version("b"), version("c")], [1]).remark
    assert "undoes versions 1, 2" in chosen([good(), good("b"), good("c")], [1, 2]).remark.replace(" and", ",")
    assert "group app from 3 to 1" in chosen([good(), version("b", count=3)], [1]).remark
    assert "group app from 3 to 1" in chosen([good(), good(count=3)]).remark


def test_a_version_that_worked_needs_no_flag():
    past = [good(), version("b"), version("c")]
    assert chosen(past, [2], worked=[1]).version == 1
    assert chosen(past, [1], worked=[2]).version is None


def test_only_manual_canaries_need_a_promotion():
    manual = {"MaxParallel": 1, "Canary": 1}
    revert = chosen([good(update=manual), version("b", update=manual)])
    assert revert.has_canaries
    assert "promote" in revert.remark
    assert not chosen([good(update=manual | {"AutoPromote": True}), version("b")]).has_canaries
    assert not chosen([good(), version("b", update=manual)]).has_canaries


def test_what_a_stop_rewrites_is_no_release():
    running, stopped = good(), good(stop=True, NomadTokenID="other", Constraints=[])
    running["TaskGroups"][0]["Scaling"] = {"Max": 3, "Enabled": True, "ID": "x"}
    stopped["TaskGroups"][0]["Scaling"] = {"Max": 3, "Enabled": False, "ID": "y"}
    assert chosen([running, stopped, version("b")]).version == 0


def test_the_versions_of_a_snapshot():
    with snapkit.open(path_of("v2.0.5/friday")) as snapshot:
        key = next(key for key in snapshot.records("jobs") if key[1] == "web")
        revert = choose_revert(stored_versions(snapshot, [key])[key])
    assert (revert.version, revert.has_canaries) == (0, True)


def test_a_revert_also_undoes_the_versions_that_nomad_has_deleted():
    remark = chosen([good(), None, None, version("c"), version("d")], [3]).remark
    assert "everything since version 0" in remark
    assert "current version is 4" in remark


def test_every_undone_release_is_named():
    assert "2, 3, 4, 5 and 6" in chosen([good(), *map(version, "bcdefg")], [1]).remark
