"""`rights()` for everybody, and for all subjects of a kind."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

import pandas as pd
import pytest

import snapkit
from snapkit._internal.schema.codec import UNIX_EPOCH
from snapkit.analysis.access.who import folded, rights, with_words
from snapkit.errors import SnapshotError
from tests.analysis.access.acl_records import Open, cluster, policy, token
from tests.support import forge

NOW = datetime(2030, 1, 1, tzinfo=UTC)
POLICIES = [
    policy("deploy", 'namespace "*" { policy = "write" } namespace "gone" { policy = "read" }'),
    policy("no-shop", 'namespace "sh*" { policy = "deny" }'),
    policy("anonymous", 'node { policy = "read" }'),
    policy("web", 'namespace "ops" { capabilities = ["submit-job"] }', Namespace="shop", JobID="web"),
]
TOKENS = [
    token("direct", "deploy"),
    token("member", Roles=[{"ID": "r1", "Name": ""}]),
    token("denied", "deploy", "no-shop"),
    token("expired", "deploy", "missing", ExpirationTime=forge.go_time(UNIX_EPOCH + 1_700_000_000)),
    token("nobody"),
]


@pytest.fixture
def snap(open_: Open) -> Iterator[snapkit.Snapshot]:
    roles = [{"ID": "r1", "Name": "dev", "Policies": [{"Name": "deploy"}]}]
    logins = [{"ID": "b1", "AuthMethod": "sso", "Selector": "", "BindType": "policy", "BindName": "web"}]
    with cluster(open_, policies=POLICIES, acl_tokens=TOKENS, acl_roles=roles, acl_binding_rules=logins) as opened:
        yield opened


def rows(frame: pd.DataFrame) -> list[tuple[str, ...]]:
    return list(frame.itertuples(index=False, name=None))


def test_a_filter_finds_everybody_who_may_submit_a_job(snap: snapkit.Snapshot) -> None:
    found = rights(snap, "*", now=NOW).query("Valid == 'yes' and Capability == 'submit-job'")
    everywhere = ["default", "ops", "shop"]
    assert found.groupby("Subject")["Name"].agg(list).to_dict() == {
        "root": everywhere,
        "direct": everywhere,
        "member": everywhere,
        "denied": ["default", "ops"],
        "shop/web": ["ops"],
        "auth method sso": ["ops"],
    }
    assert set(found[found.Subject == "member"].Via) == {"role dev"}
    assert set(found[found.Subject == "direct"].Via) == {"token"}


def test_everybody_is_who_can_send_a_request(snap: snapkit.Snapshot) -> None:
    assert list(rights(snap, "*").Kind.unique()) == ["anonymous", "token", "workload", "login"]


@pytest.mark.parametrize("kind", ["token", "role", "policy", "workload", "login"])
def test_all_of_a_kind_have_the_rows_of_each(snap: snapkit.Snapshot, kind: str) -> None:
    found = rights(snap, kind, now=NOW)
    assert set(found.Kind) == {kind}
    assert set(map(str, found.dtypes)) == {"str"}
    for id_ in set(found.ID) - {"root"}:
        own = rights(snap, kind, id_, now=NOW)
        assert rows(found[id_ == found.ID][own.columns]) == rows(own)


def test_only_the_rows_of_an_expired_token_say_so(snap: snapkit.Snapshot) -> None:
    found = rights(snap, "token", now=NOW)
    note = "the token expired at 2023-11-14 22:13:20+00:00"
    assert set(found[found.Valid == "expired"].Problem) == {
        note,
        f"{note}; there is no such namespace",
        "is not in the snapshot: it grants nothing",
    }
    assert set(found[found.Subject == "direct"].Problem) == {"", "there is no such namespace"}


def test_a_management_token_has_every_permission_that_a_policy_can_grant(snap: snapkit.Snapshot) -> None:
    found = rights(snap, "token").query("Subject == 'root'")
    assert not found.duplicated().any()
    assert set(rows(found[["Scope", "Name", "Path", "Capability"]])) >= {
        ("management", "", "", "all"),
        ("namespace", "shop", "", "alloc-exec"),
        ("variable", "ops", "*", "read"),
        ("operator", "", "", "snapshot-save"),
    }
    assert len(rights(snap, "token", "root")) == 1


def test_the_rights_of_everybody_can_be_folded(snap: snapkit.Snapshot) -> None:
    found = folded(with_words(rights(snap, "*"))).query("Kind == 'anonymous'")
    assert rows(found[["Scope", "Capability", "May"]]) == [("node", "read", "see nodes")]


def test_without_a_kind_an_empty_result_names_the_other_calls(open_: Open) -> None:
    with cluster(open_, policies=[]) as snap:
        empty, of_roles = rights(snap), rights(snap, "role")
    assert list(empty.columns) == ["Scope", "Name", "Path", "Rule", "Capability", "Policy", "Via", "Problem"]
    assert 'rights(snap, "*")' in " ".join(repr(empty).split())
    assert "rights(snap, &quot;token&quot;)" in empty._repr_html_()
    assert of_roles.empty
    assert "rights(" not in repr(of_roles)


@pytest.mark.runs("always")
@pytest.mark.parametrize("subject", [("*", "direct"), ("token", ""), ("tokens",)])
def test_a_wrong_subject_does_not_mean_everybody(snap: snapkit.Snapshot, subject: tuple[str, ...]) -> None:
    with pytest.raises(SnapshotError):
        rights(snap, *subject)
