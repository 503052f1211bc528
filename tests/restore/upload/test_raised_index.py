"""The index is raised only once, only on request, and only if the second restore reverts nothing."""

from dataclasses import replace
from unittest import mock

import pytest

import snapkit
from snapkit.restore import procedure
from snapkit.restore.restore import RestoreError
from snapkit.restore.upload.before import raised_index
from snapkit.restore.upload.before.begin_or_resume import reopen, session_of
from tests.restore.plans import plan_with
from tests.restore.small_restores import OTHER

pytestmark = pytest.mark.runs("always")


def plan_for(*builds, allocations=1, are_new_servers=True):
    plan = plan_with(are_new_servers=are_new_servers)
    servers = [f"server {build} alive" for build in builds]
    return replace(plan, live=plan.live | {"servers": servers}, counts=(("allocs", 0, allocations),))


def raise_index(small):
    with reopen(small.client, small.journal, {"timeout": 0}) as run, session_of(run) as session:
        raised_index.raise_index(session)


@pytest.mark.parametrize(
    ("plan", "is_rollback", "was_raised", "is_raised"),
    [
        (plan_for("1.11.3"), False, False, True),
        (plan_for("1.11.3"), True, False, False),
        (plan_for("1.11.3"), False, True, False),
        (plan_for("1.11.3", are_new_servers=False), False, False, False),
        (plan_for("1.11.3", allocations=0), False, False, False),
        (plan_for("1.11.3", "99.0.0"), False, False, False),
        (plan_for(), False, False, False),
    ],
    ids=["new servers", "rollback", "again", "in place", "no allocations", "untested release", "unknown release"],
)
def test_only_new_servers_of_a_tested_release_get_one_raise(plan, is_rollback, was_raised, is_raised):
    session = mock.Mock(is_rollback=is_rollback, **{"run.plan": plan, "run.timeout": 0})
    session.run.journal.last.return_value = was_raised
    with mock.patch.object(raised_index, "raise_index") as upload:
        findings = procedure._raise_index(session)
    assert (upload.called, bool(findings)) == (is_raised, not is_raised)


def test_a_raised_index_is_never_lower_than_that_of_the_backup():
    assert raised_index.raised(10**15) > 10**15


@pytest.mark.runs("ci")
def test_the_state_is_saved_in_a_new_file_before_the_raise(small):
    small.apply()
    mine = small.journal.with_name("j-before-raise.snap")
    mine.write_bytes(b"mine")
    raise_index(small)
    assert mine.read_bytes() == b"mine"
    assert snapkit.verify(mine.with_stem("j-before-raise-2")).ok


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("skips_save", [False, True])
def test_a_raise_reverts_no_write_no_deletion_and_no_other_restore(small, skips_save):
    small.apply(skip_safety_save=skips_save)
    small.write()
    small.client.delete("/v1/acl/policy/backup")
    with pytest.raises(RestoreError, match="would revert") as refused:
        raise_index(small)
    assert all(f"acl_policies {name}" in refused.value.message for name in ("late", "backup"))
    small.client.restore(OTHER)
    with pytest.raises(RestoreError, match="does not have the restored state"):
        raise_index(small)
    assert small.policies == {"other"}


@pytest.mark.parametrize(("index", "is_raised"), [(100, True), (99, False)])
def test_a_raise_of_a_killed_process_counts_if_the_servers_have_its_index(recovery, monkeypatch, index, is_raised):
    recovery.upload()
    recovery.journal.write("raise-index", "begun", raised_to=100)
    monkeypatch.setattr(raised_index, "raft_index", lambda _: index)
    monkeypatch.setattr(procedure, "compare_state", mock.Mock())
    procedure.check_state(recovery.session)
    assert bool(raised_index.refusal(plan_for("1.11.3"), recovery.journal)) is is_raised
