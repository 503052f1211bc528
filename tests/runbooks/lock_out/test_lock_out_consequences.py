"""The table above the prompt lists the access to variables that jobs have gained since the baseline, and no other."""

from snapkit._internal.model.acl import AttachedTasks, Policy
from snapkit.runbooks.steps.lost_token.lock_out_consequences import surviving_grants


def policy(name, **capability_by_path):
    paths = [f'path "{path}" {{ capabilities = ["{each}"] }}' for path, each in capability_by_path.items()]
    rules = f'namespace "shop" {{ variables {{ {" ".join(paths)} }} }}'
    return Policy(Name=name, Rules=rules, JobACL=AttachedTasks("shop", "web"))


def test_a_gain_is_listed_and_a_loss_is_not():
    narrow, wide = policy("p", settings="read"), policy("p", settings="read", payroll="read")
    (row,) = surviving_grants([wide], baseline=[narrow])
    assert "payroll" in row.grant
    assert "settings" not in row.grant
    assert not list(surviving_grants([narrow], baseline=[wide]))


def test_a_deleted_denial_is_a_gain_of_the_policy_that_it_limited():
    kept = [policy("limited", **{"pay*": "read"}), policy("unrelated", settings="read")]
    baseline = [*kept, policy("denial", payroll="deny")]
    assert [row.policy for row in surviving_grants(kept, baseline)] == ["limited"]
    assert not list(surviving_grants(baseline, baseline))
