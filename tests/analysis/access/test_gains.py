"""Every gain of permissions counts, and the text, the JSON, the exit status and the report agree on it."""

import json
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import snapkit
from snapkit._internal.model.policy_parser import parse_rules
from snapkit.analysis.access.acl import Acl, matches, variable
from snapkit.analysis.access.holder_changes import holder_changes
from snapkit.analysis.access.permission_changes import with_equivalents
from snapkit.investigate.report.handout import handout
from tests.analysis.access.acl_records import ROOT, policy, token
from tests.analysis.access.policy_rules import BLOCKS, LEVELS, NAMESPACES, OTHERS, PATHS, namespace
from tests.cli import run
from tests.support import samples
from tests.support.html_tables import Page

READ, WRITE, EVERYWHERE = namespace("default", "read"), namespace("default", "write"), namespace("*", "write")
CLOSED = namespace("prod", "deny")
POLICIES = {"read": READ, "write": WRITE, "all": EVERYWHERE, "closed": CLOSED, "team-a": READ}
CONFIG = {"JWTValidationPubKeys": ["a"], "BoundAudiences": ["nomad"], "ClaimMappings": {"team": "team"}}
OPS, GUESTS = "ops in list.groups", "guests in list.groups"


def cluster(*rules, config=None, roles=None, attached=(), tokens=(), method="sso", **policies):
    """Return a snapshot whose only namespace is `default`. Each rule is a type, a name, and perhaps a selector."""
    fields = ("BindType", "BindName", "Selector")
    return samples.archive({
        "indexes": [{"Key": "acl_auth_methods", "Value": 5}],
        "acl_tokens": [ROOT, *tokens],
        "acl_policies": [*(policy(*each) for each in (POLICIES | policies).items() if each[1]), *attached],
        "acl_roles": [{"ID": name, "Name": name, "Policies": [{"Name": to}]} for name, to in (roles or {}).items()],
        "acl_auth_methods": [{"Name": method, "Type": "JWT", "Config": CONFIG | (config or {})}],
        "acl_binding_rules": [
            {"ID": str(id), "AuthMethod": "sso", **dict(zip(fields, rule, strict=False))}
            for id, rule in enumerate(rules)
        ],
    })  # fmt: skip


def variables(**paths):
    return namespace("default", paths={path.replace("_", "/").replace("X", "*"): [to] for path, to in paths.items()})


def volume(name, kind="host_volume"):
    return f'{kind} "{name}" {{ policy = "write" }}'


VIEWERS, TEAMS, TEAM_ROLES = ("policy", "read"), ("policy", "team-${value.team}"), ("role", "team-${value.team}")
JOB = policy("job", EVERYWHERE, Namespace="default", JobID="web")
TASK = policy("task", CLOSED, Namespace="default", JobID="web", Group="front", Task="app")
#: Two snapshots, and the ID, Scope, Name, Path and Capability of an added row.
GAINS = {
    "a wider namespace": (cluster(p=WRITE), cluster(p=EVERYWHERE), "p|namespace|*||submit-job"),
    "a wider node pool": (
        cluster(p=volume("a*", "node_pool")), cluster(p=volume("*", "node_pool")), "p|node_pool|*||write",
    ),
    "a wider host volume": (cluster(p=volume("a*")), cluster(p=volume("*")), "p|host_volume|*||mount-readwrite"),
    "a wider path": (cluster(p=variables(db_X="read")), cluster(p=variables(X="read")), "p|variable|default|*|read"),
    "a path is no longer denied": (
        cluster(p=variables(X="read", db_X="deny")), cluster(p=variables(X="read")), "p|variable|default|db/*|read",
    ),
    "a future namespace is no longer denied": (
        cluster(p=EVERYWHERE + CLOSED), cluster(p=EVERYWHERE), "p|namespace|prod||submit-job",
    ),
    "a new token": (cluster(), cluster(tokens=[token("t", "all")]), "a-t|namespace|*||submit-job"),
    "a task is no longer restricted": (
        cluster(attached=[JOB, TASK]), cluster(attached=[JOB]), "default/web/front/app|namespace|prod||submit-job",
    ),
    "other rules that can't be parsed": (cluster(p="a {"), cluster(p="b {"), "p|policy|p||unknown"),
    "a new binding rule": (cluster(), cluster(("management", "")), "sso|management|||all"),
    "its auth method is back": (cluster(VIEWERS, method="other"), cluster(VIEWERS), "sso|namespace|default||read-job"),
    "a wider policy": (cluster(VIEWERS), cluster(("policy", "write")), "sso|namespace|default||submit-job"),
    "a changed policy": (cluster(VIEWERS), cluster(VIEWERS, read=WRITE), "sso|namespace|default||submit-job"),
    "a policy begins to exist": (
        cluster(("policy", "p")), cluster(("policy", "p"), p=READ), "sso|namespace|default||read-job",
    ),
    "a changed role": (
        cluster(("role", "r"), roles={"r": "read"}), cluster(("role", "r"), roles={"r": "all"}),
        "sso|namespace|*||submit-job",
    ),
    "no selector": (cluster((*VIEWERS, OPS)), cluster(VIEWERS), "sso|namespace|default||read-job"),
    "a wider selector": (
        cluster((*VIEWERS, OPS)), cluster((*VIEWERS, f"{OPS} or {GUESTS}")),
        f"sso/{OPS} or {GUESTS}|namespace|default||read-job",
    ),
    "a selector is no longer restricted": (
        cluster(("policy", "all"), ("policy", "closed", GUESTS)), cluster(("policy", "all")),
        f"sso/{GUESTS}|namespace|prod||submit-job",
    ),
    "a selector no longer restricts another": (
        cluster(("policy", "all", OPS), ("policy", "closed", GUESTS)), cluster(("policy", "all", OPS)),
        "sso|namespace|prod||submit-job",
    ),
    "a new template": (cluster(), cluster(TEAMS), "sso|policy|team-${value.team}||unknown"),
    "a new policy for a template": (
        cluster(TEAMS), cluster(TEAMS, **{"team-b": WRITE}), "sso|namespace|default||submit-job",
    ),
    "a role is renamed for a template": (
        cluster(TEAM_ROLES, roles={"r": "all"}), cluster(TEAM_ROLES, roles={"team-r": "all"}),
        "sso|namespace|*||submit-job",
    ),
    **{
        f"the setting {name}": (
            cluster(TEAMS), cluster(TEAMS, config={name: value}), f"sso|auth_method|sso|{name}|unknown",
        )
        for name, value in {
            "JWTValidationPubKeys": ["a", "b"], "BoundAudiences": None, "ClaimMappings": {"nickname": "team"},
        }.items()
    },
}  # fmt: skip
SAME = {
    "rules are created again": (cluster(VIEWERS, (*TEAMS, OPS)), cluster((*TEAMS, f" {OPS}\n"), VIEWERS, VIEWERS)),
    "a selector gets what everybody has": (cluster(VIEWERS), cluster(VIEWERS, (*VIEWERS, OPS))),
    "a redundant rule": (cluster(p=EVERYWHERE), cluster(p=EVERYWHERE + namespace("future", "write"))),
    "an unused claim": (cluster(TEAMS), cluster(TEAMS, config={"ClaimMappings": {"team": "team", "a": "mail"}})),
    "a key of a method without rules": (cluster(), cluster(config={"JWTValidationPubKeys": ["b"]})),
}
LOSSES = {
    "a narrower path": (cluster(p=variables(X="read")), cluster(p=variables(db_X="read"))),
    "a first selector": (cluster(VIEWERS), cluster((*VIEWERS, OPS))),
    "a first issuer": (cluster(VIEWERS), cluster(VIEWERS, config={"BoundIssuer": ["us"]})),
    "no more management": (cluster(("management", "")), cluster(VIEWERS)),
}


def compared(tmp_path, before, after):
    """Return the text and the rows of `who --against`, after a check that all outputs agree."""
    files = tmp_path / "1.snap", tmp_path / "2.snap"
    for file, archive in zip(files, (before, after), strict=True):
        file.write_bytes(archive)
    text, as_json = (run("who", files[1], "--against", files[0], *form) for form in ([], ["--json"]))
    rows = json.loads(as_json.out)
    assert rows == snapkit.rights_changes(*files).to_dict("records")
    assert text.status == as_json.status == bool(rows)
    assert ("No permissions differ" in text.out) == (not rows)
    return text.out, rows


@pytest.mark.parametrize(("before", "after", "expected"), GAINS.values(), ids=GAINS)
def test_a_gain_has_a_row_and_a_line(before, after, expected, tmp_path):
    text, rows = compared(tmp_path, before, after)
    columns = ("ID", "Scope", "Name", "Path", "Capability")
    assert expected in ["|".join(map(row.get, columns)) for row in rows if row["Change"] == "added"]
    assert any(words in text for words in ("Now allowed", "Now granted", "may allow", "are unknown"))


@pytest.mark.parametrize(("before", "after"), SAME.values(), ids=SAME)
def test_the_same_permissions_are_no_change(before, after, tmp_path):
    assert compared(tmp_path, before, after)[1] == []


@pytest.mark.parametrize(("before", "after"), LOSSES.values(), ids=LOSSES)
def test_a_loss_is_no_gain(before, after, tmp_path):
    text, rows = compared(tmp_path, before, after)
    assert {row["Change"] for row in rows} == {"removed"}
    assert "Now allowed" not in text


def test_a_deny_rule_that_only_restricts_other_policies_has_a_row(tmp_path):
    text, [row] = compared(tmp_path, cluster(p=READ + CLOSED), cluster(p=READ))
    assert (row["Change"], row["Name"], row["Capability"]) == ("removed", "prod", "deny")
    assert "No longer explicitly denied: namespace prod" in text


def test_a_template_gains_only_the_policies_that_it_can_name(tmp_path):
    text, rows = compared(tmp_path, cluster(TEAMS), cluster(TEAMS, read=WRITE, **{"team-a": WRITE}))
    assert {row["Subject"] for row in rows} == {"read", "team-a", "auth method sso (if a claim names policy team-a)"}
    assert "logins with auth method sso changed.\n  This applies if a claim names policy team-a.\n  Now allowed" in text


@pytest.mark.parametrize("is_undone", [False, True])
def test_the_report_has_a_gain_even_if_it_was_undone(is_undone, tmp_path):
    page = Page(handout(cluster(), cluster(("management", "")), *[cluster()] * is_undone).to_html())
    caption = "Permissions added in each backup, also if they were removed again"
    [row] = page.tables[caption if is_undone else "Added and removed permissions"][1:]
    assert row[1:4] == ["login", "auth method sso", "management"]
    assert "No permissions changed" not in page.text


def test_a_credential_in_a_selector_is_masked_and_compared(tmp_path):
    old, new = (cluster((*VIEWERS, f'value.url == "https://ci:{word}@example.com"')) for word in ("s3cret1", "s3cret2"))
    text, rows = compared(tmp_path, old, new)
    assert "New selector: value.url" in text
    assert "s3cret" not in f"{text}{rows}{run('who', tmp_path / '2.snap', '--json').out}"


NAMED = st.builds(
    '{} "{}" {{ policy = "{}" }}\n'.format,
    st.sampled_from(("node_pool", "host_volume")),
    st.sampled_from(("*", "prod-*", "*-eu", "prod-eu")),
    st.sampled_from(LEVELS),
)
RULES = st.lists(st.one_of(BLOCKS, BLOCKS, NAMED, OTHERS), max_size=3).map("".join)
PLACES = [
    *product(("namespace", "node_pool", "host_volume"), NAMESPACES, [""]),
    *product(["variable"], NAMESPACES, PATHS),
    *product(("node", "operator"), [""], [""]),
]


@settings(max_examples=40)
@given(RULES, RULES, RULES)
def test_whatever_a_server_newly_allows_has_a_row_and_nothing_else_does(other, old, new):
    """Of the names in `PLACES`, only the namespace `default` exists."""
    holders = {"tokens": [token("t", "p", "q")], "q": other}
    rules = ("policy", "q"), ("policy", "p", OPS)
    before, after = (snapkit.open(cluster(*rules, p=text, **holders)) for text in (old, new))
    was, now = (Acl(map(parse_rules, (other, text))) for text in (old, new))

    def allowed(acl, scope, name, path):
        return with_equivalents(frozenset(acl.grants[scope].of(variable(name, path) if path else name))) - {"deny"}

    for subject in ("token", "a-t"), ("login", f"sso/{OPS}"):
        rows = snapkit.rights_changes(before, after, [subject])
        assert len(holder_changes(before, after, [subject], {})) == (not rows.empty)
        added = [row for row in rows.itertuples() if row.Change == "added" and row.Capability != "deny"]
        for scope, name, path in PLACES:
            here = (row for row in added if row.Scope == scope and matches(row.Name, name) and matches(row.Path, path))
            listed = with_equivalents(frozenset(row.Capability for row in here))
            assert allowed(now, scope, name, path) - allowed(was, scope, name, path) <= listed
        for row in added:
            place = row.Scope, row.Name, row.Path
            assert row.Capability in allowed(now, *place) - allowed(was, *place)
            assert row.Policy
