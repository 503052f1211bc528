"""The rotation list follows each way from a leaked token to a secret: other tokens, earlier permissions and the log."""

from pathlib import Path

import pytest

import snapkit
from snapkit._internal.model.decoding import decoded
from snapkit._internal.raftlog.entries import COMMAND, NOOP, Entries, Entry
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.schema.codec import compress_payload, pack
from snapkit.analysis.access import token_reach
from snapkit.analysis.access.secret_history import SecretHistory
from snapkit.analysis.log import Log
from tests.investigate.triage.builders import (
    Write,
    env,
    gone,
    job,
    node,
    policy,
    put,
    role,
    secret_of,
    snapshots,
    token,
    variable,
)
from tests.support import forge, samples

pytestmark = pytest.mark.runs("always")
SAVES = 'operator { capabilities = ["snapshot-save"] }'
START_TIME = 62_135_596_800 + samples.SECONDS  # Go counts from the year 1
BANK = variable("bank/key", password="hunter2")


def reads(name, *paths, **fields):
    blocks = " ".join(f'path "{path}/*" {{ capabilities = ["read"] }}' for path in paths)
    return put("acl_policies", Name=name, Rules=f'namespace "default" {{ variables {{ {blocks} }} }}', **fields)


def pasted(path, name):
    return variable(f"{path}/token", value=f"Bearer {secret_of(name)}")


#: The leaked token can read the variables below `site`.
START = [reads("site", "site"), token("leaked", "site"), reads("bank", "bank"), BANK]
READS_JOBS = [*START, policy("read", name="site")]
#: A table -> the requests that write and delete its objects.
REQUEST_NAMES = {
    "acl_tokens": ("ACLTokenUpsert", "ACLTokenDelete", "AccessorID"),
    "acl_policies": ("ACLPolicyUpsert", "ACLPolicyDelete", "Name"),
    "acl_roles": ("ACLRolesUpsert", "ACLRolesDeleteByID", "ID"),
    "jobs": ("JobRegister", "JobDeregister", "ID"),
    "variables": ("VarApplyState", "VarApplyState", ""),
    "nodes": ("NodeRegister", "", ""),
}


def entry_of(index, write):
    time = forge.go_time(START_TIME + index)
    if write is None:
        return Entry(index, 2, NOOP, b"", time)
    upsert, delete, key = REQUEST_NAMES[write.table]
    [request] = [each for each in REQUESTS if each.name == (delete if write.deletes else upsert)]
    value = write.record[key] if write.deletes and key else write.record
    body = {request.field: [value] if write.table.startswith("acl_") else value, "AuthToken": secret_of("root")}
    body |= {"Namespace": "default", "Purge": True, "Op": "delete" if write.deletes else write.record.get("Op", "set")}
    return Entry(index, 2, COMMAND, bytes([request.byte]) + pack(body), time)


def with_log(*steps, backups=None, leaked="leaked"):
    """Return the list for the first backups of a series, and a log with all writes after its first step."""
    written = {}
    series = list(map(snapkit.open, snapshots(*steps, written=written)))
    indexes = range(series[0].meta.index + 1, series[-1].meta.index + 1)
    entries = Entries(Path("raft.db"), tuple(entry_of(index, written.get(index)) for index in indexes))
    return snapkit.rotation_list(series[:backups], log=Log(entries, series[:backups]), token=leaked)


def without_log(*steps):
    """Return the list, after a check that `secrets_to_rotate()` has the same objects."""
    archives = snapshots(*steps)
    listed = snapkit.rotation_list(*archives, token="leaked")
    if len(archives) <= 2:
        with snapkit.open(archives[0]) as first:
            secrets = snapkit.secrets_to_rotate(archives[-1], "leaked", rights_from=first if archives[1:] else None)
        secrets = secrets[(secrets["Kind"] != "job") & (secrets["Why"] != "it leaked, and has been deleted")]
        names = {name.partition(" (")[0].removeprefix("default/") for name in secrets["Name"]}
        assert names == exposed(listed[listed["Kind"] != "job"])
    return listed


def exposed(listed):
    assert not any(secret in listed.to_csv() for secret in ("hunter2", "-1111-2222-"))
    is_exposed = (listed["Step"] == "rotate") | ((listed["Kind"] == "token") & (listed["Command"] != ""))
    return {label.removeprefix("default/") for label in listed["Label"][is_exposed]}


def locks_out(listed):
    return "lock out" in set(listed["Step"])


def unread(listed):
    return list(listed["What"][(listed["Step"] == "check") & (listed["Kind"] != "job")])


def expiring(name, after):
    """Return a management token that expires some writes after its creation. A write takes a second."""
    return Write(
        "acl_tokens", lambda at: token(name).record | {"ExpirationTime": forge.go_time(START_TIME + at + after)}
    )


# -- other tokens


@pytest.mark.runs("ci")
def test_each_readable_client_token_adds_only_what_it_can_read():
    chain = [
        reads("a", "a"),
        token("first", "a"),
        pasted("site", "first"),
        token("second", "bank"),
        pasted("a", "second"),
    ]
    circle = [pasted("bank", "first"), pasted("other", "root")]
    listed = without_log([*START, *chain, *circle])
    assert exposed(listed) == {"leaked", "first", "second", "site/token", "a/token", "bank/token", "bank/key"}
    assert not locks_out(listed)
    why = listed.set_index("Label")["Why"]
    assert why["second"] == 'the exposed token "first" could read its secret in the variable default/a/token'


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    "writes",
    [
        [env(ID=secret_of("root"))],
        [env(ID=secret_of("root")), env(ID="removed")],
        [job(source=f"# {secret_of('root')}")],
        [job("web/dispatch-1", ParentID="web", Payload=compress_payload(secret_of("root").encode() * 3))],
        [put("allocs", ID="a1", Job=env("old", ID=secret_of("root")).record)],
    ],
    ids=["job", "older version", "job file", "payload", "allocation"],
)
def test_a_management_token_in_a_readable_job_leads_to_a_lock_out(writes):
    listed = without_log([*READS_JOBS, *writes])
    assert (locks_out(listed), {"root", "bank/key"} <= exposed(listed)) == (True, True)
    assert "could read its secret in the job" in listed.set_index("Label")["Why"]["root"]
    assert exposed(without_log([*START, *writes])) == {"leaked"}


def test_a_field_with_a_token_is_a_probable_secret_whatever_its_name():
    listed = without_log([*READS_JOBS, env(ID=secret_of("ci"), OTHER=secret_of("nobody"))])
    assert listed.set_index("Label")["What"]["default/web"] == "Env.ID"


def test_a_readable_token_that_can_save_snapshots_leads_to_a_lock_out():
    backup = [put("acl_policies", Name="saves", Rules=SAVES), token("backup", "saves"), pasted("site", "backup")]
    assert locks_out(without_log([*START, *backup]))


@pytest.mark.runs("ci")
def test_a_controlled_task_leads_to_the_tokens_that_it_can_read():
    task = reads("task", "ci", JobACL={"Namespace": "default", "JobID": "base"})
    writes = [*START, task, token("next", "bank"), pasted("ci", "next")]
    assert "bank/key" in exposed(without_log([*writes, policy("write", name="site")]))
    assert "bank/key" not in exposed(without_log([*writes, policy("read", name="site")]))


def test_a_token_stays_exposed_after_its_copy_is_gone_and_counts_with_its_later_permissions():
    copy = pasted("site", "next")
    listed = without_log(
        [*START, token("next", "none"), copy], [gone(copy), gone(token("leaked"))], token("next", "bank")
    )
    assert exposed(listed) == {"next", "site/token", "bank/key"}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("listing", [with_log, without_log, lambda *steps: without_log([*steps[0], *steps[1]])])
@pytest.mark.parametrize(("lifetime", "expected"), [(1, False), (4, True)])
def test_a_token_counts_only_if_it_could_be_read_before_it_expired(listing, lifetime, expected):
    waiting = [variable(f"other/{number}") for number in range(4)]
    listed = listing(START, [expiring("brief", lifetime), *waiting[:2], pasted("site", "brief"), *waiting[2:]])
    assert (locks_out(listed), "bank/key" in exposed(listed)) == (expected, expected)
    assert "brief" not in exposed(listed)


def test_a_token_that_was_deleted_before_it_could_be_read_adds_nothing():
    listed = without_log([*START, token("old")], gone(token("old")), pasted("site", "old"))
    assert exposed(listed) == {"leaked", "site/token"}


def test_a_name_also_means_the_token_that_was_replaced_under_it():
    listed = without_log(
        [*START, token("leaked", "bank")], [gone(token("leaked")), token("new", "site", Name="leaked")]
    )
    assert "bank/key" in exposed(listed)


# -- earlier permissions

LINKED = token("leaked", "site", Roles=[{"ID": "r1"}])
WIDE_AND_NARROW = {
    "policy": (reads("site", "site", "bank"), reads("site", "site")),
    "role": (role("bank"), role("site")),
    "link": (token("leaked", "bank"), LINKED),
}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("listing", [with_log, without_log])
@pytest.mark.parametrize("kind", WIDE_AND_NARROW)
def test_narrowed_permissions_count_for_what_existed_until_then(kind, listing):
    wide, narrow = WIDE_AND_NARROW[kind]
    listed = listing([*START, role("site"), LINKED, wide], [variable("bank/early"), narrow, variable("bank/late")])
    assert exposed(listed) == {"leaked", "bank/key", "bank/early"}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("kind", WIDE_AND_NARROW)
def test_permissions_between_two_backups_are_evaluated_with_the_log_and_named_without(kind):
    steps = [*START, role("site"), LINKED], list(WIDE_AND_NARROW[kind])
    listed = with_log(*steps)
    assert (exposed(listed), unread(listed)) == ({"leaked", "bank/key"}, [])
    listed = without_log(*steps)
    name = {"policy": "policy site", "role": "role ops", "link": "token leaked"}[kind]
    assert (exposed(listed), unread(listed)) == ({"leaked"}, [name])


def test_a_token_that_was_a_management_token_for_a_while_leads_to_a_lock_out():
    assert locks_out(with_log(START, [token("leaked"), token("leaked", "site")]))


def test_a_secret_that_was_gone_before_the_permissions_grew_is_not_listed():
    assert exposed(with_log(START, [gone(BANK), reads("site", "site", "bank")])) == {"leaked"}


def test_changes_to_the_permissions_of_others_need_no_check():
    assert unread(without_log(START, [reads("bank", "more"), token("ci", "bank")])) == []


# -- what only the log has


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("backups", [1, 2])
def test_a_chain_that_only_the_log_has_is_followed(backups):
    brief = [token("brief", "team"), policy("read"), pasted("site", "brief"), env("import", API_KEY="hunter2")]
    listed = with_log(START, [*brief, *map(gone, brief)], backups=backups)
    assert (exposed(listed), unread(listed)) == ({"leaked", "site/token", "import"}, [])


def test_a_management_token_exposes_what_only_the_log_has():
    brief = [variable("brief"), env("import", API_KEY="hunter2")]
    listed = with_log(START, [*brief, *map(gone, brief), node()], backups=1, leaked=None)
    assert {"brief", "import", "n1"} < exposed(listed)


def test_the_leaked_token_may_be_only_in_the_log():
    assert exposed(with_log(START, [token("brief", "bank"), gone(token("brief"))], leaked="brief")) == {"bank/key"}


def test_a_rejected_write_exposes_nothing():
    rejected = pasted("site", "root")
    listed = with_log(START, rejected._replace(record=rejected.record | {"Op": "cas"}), backups=1)
    assert exposed(listed) == {"leaked"}


# -- what can't be read


def test_readable_variables_that_can_not_be_decrypted_are_named():
    locked = [
        put("variables", Namespace="default", Path=path, KeyID="lost", Data=bytes(40)) for path in ("site/a", "b")
    ]
    assert unread(without_log([*START, *locked])) == ["default/site/a"]
    secrets = snapkit.secrets_to_rotate(*snapshots([*START, *locked]), "leaked")
    assert "can't be decrypted" in secrets["How"].iloc[-1]


def test_a_policy_that_can_not_be_parsed_is_named_and_hides_no_other():
    listed = without_log([*START, put("acl_policies", Name="odd", Rules="{{"), token("leaked", "bank", "odd")])
    assert (exposed(listed), unread(listed)) == ({"leaked", "bank/key"}, ["policy odd"])


def site(rules):
    return put("acl_policies", Name="site", Rules=rules)


@pytest.mark.parametrize(("level", "expected"), [("write", {"leaked", "encrypt"}), ("read", {"leaked"})])
def test_a_token_that_operates_agents_exposes_the_gossip_key(level, expected):
    assert exposed(without_log([*START, site(f'agent {{ policy = "{level}" }}')])) == expected


def test_a_token_that_lists_jobs_exposes_only_their_current_meta():
    lists = site('namespace "default" { capabilities = ["list-jobs"] }')
    earlier = job(Meta={"old_password": "hunter2"})
    current = job(Meta={"deploy": secret_of("banker")}, task={"Env": {"TOKEN": secret_of("root")}})
    listed = without_log([earlier, current, *START, lists, token("banker", "bank")])
    assert exposed(listed) == {"leaked", "web", "banker", "bank/key"}
    assert list(listed["What"][listed["Kind"] == "job"]) == ["Meta.deploy"]


OLD, NEW, EITHER = ">=1.9.2,<1.10.0", ">=2.0.3", ">=1.11.0,<2.0.1"


@pytest.mark.parametrize(
    ("releases", "deleted_before", "expected"),
    [
        ((OLD, OLD, OLD), None, False),
        ((OLD, OLD, NEW), None, True),
        ((OLD, OLD, EITHER), None, True),
        ((OLD, OLD, NEW), 1, False),
        ((OLD, OLD, NEW), 2, True),
    ],
)
def test_an_operator_saves_snapshots_only_on_newer_releases(releases, deleted_before, expected, monkeypatch):
    steps = [[*START, site('operator { policy = "write" }')], [], []]
    if deleted_before:
        steps[deleted_before] = gone(token("leaked", "site"))
    series = list(map(snapkit.open, snapshots(*steps)))
    monkeypatch.setattr(SecretHistory, "releases", lambda history: list(zip(releases, history.snapshots, strict=True)))
    assert locks_out(snapkit.rotation_list(series, token="leaked")) == expected


def test_a_rewritten_policy_of_a_job_is_evaluated_without_those_of_other_jobs(monkeypatch):
    def attached(path):
        return [reads(f"p{n}", f"{path}{n}", JobACL={"Namespace": "default", "JobID": f"j{n}"}) for n in range(40)]

    decodings = []
    monkeypatch.setattr(token_reach, "decoded", lambda *given: decodings.append(given) or decoded(*given))
    start = [*START, policy("write", name="site"), variable("new7/key", password="hunter2"), *attached("old")]
    listed = with_log(start, [*attached("new"), *attached("old")])
    assert "new7/key" in exposed(listed)
    assert len(decodings) < 20 * 40
