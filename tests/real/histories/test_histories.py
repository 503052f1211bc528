"""snapkit's claims about a new history are true on each release."""

import pytest

from tests.histories.invariants import judge
from tests.histories.live_invariants import judge_live
from tests.histories.recorder import recorded
from tests.histories.steps import NODE_CHANGES, random_steps

SEEDS = {"1.11.3": 2, "1.9.7": 3, "1.7.7": 4, "1.4.9": 5}


@pytest.mark.runs("ci", cases=1)
def test_the_claims_about_a_new_history_are_true(each_release, tmp_path):
    seed = SEEDS[each_release]
    with recorded(tmp_path, random_steps(seed, 50), seed) as (truth, api):
        claims = judge_live(truth, api)
    judge(truth, claims)
    assert not claims.faults, claims.report()
    assert claims.checked["log: complete"] >= 10
    changed = {each.verb for each in truth.operations if each.verb in NODE_CHANGES and each.had_effect}
    assert changed == ({"reconfigure"} if each_release == "1.4.9" else set(NODE_CHANGES))  # 1.4 has no dynamic metadata
    senders = {operation.sender for operation in truth.operations if operation.had_effect} - {""}
    # 1.4 has neither kind of sender. With ACLs, 1.7.7 denies a client's request to drain itself.
    of_old_releases = {"1.4.9": set(), "1.7.7": {"task of default/deployer"}}
    assert senders == of_old_releases.get(each_release, {"task of default/deployer", "node spare"})
