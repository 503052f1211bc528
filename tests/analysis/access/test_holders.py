"""Irregular and damaged tokens are neither hidden nor taken for valid."""

from datetime import UTC, datetime

import pytest
from msgpack import Timestamp

from snapkit.analysis.access.who import rights, who_could
from snapkit.errors import RecordError
from tests.support import samples


def token(accessor="a", **fields):
    return {"AccessorID": accessor, "Name": "ops", "Type": "management"} | fields


def managers(*tokens, now=None):
    return who_could(samples.archive({"acl_tokens": tokens}), "management", now=now)


@pytest.mark.parametrize("fields", [{"Global": "yes"}, {"SecretID": 5}, {"Name": b"\xff"}, {"Roles": [None]}])
def test_an_irregular_field_does_not_hide_a_token(fields):
    assert managers(token(**fields))["AccessorID"].tolist() == ["a"]


@pytest.mark.parametrize("name", ["AccessorID", "Name", "Type", "Policies", "Roles", "ExpirationTime", "CreateTime"])
def test_a_needed_field_of_another_type_is_an_error(name):
    with pytest.raises(RecordError, match=name):
        managers(token(**{name: 5}))


def test_a_binding_rule_with_a_damaged_id_is_an_error():
    with pytest.raises(RecordError, match="ID"):
        who_could(samples.archive({"acl_binding_rules": [{"ID": [5]}]}), "management")


def test_damaged_policies_affect_no_other_token():
    archive = samples.archive({"acl_tokens": [token("a", Policies=5), token("b")]})
    assert rights(archive, "token", "b")["Capability"].tolist() == ["all"]


def test_a_credential_in_a_name_is_masked():
    [name] = managers(token(Name="https://ci:hunter2secret@example.com"))["Name"]
    assert name.startswith("https://")
    assert "hunter2secret" not in name


def test_tokens_are_ordered_by_their_exact_time():
    older, newer = Timestamp(1_700_000_000, 1), Timestamp(1_700_000_000, 2)
    frame = managers(token("a"), token("b", CreateTime=newer), token("c", CreateTime=older))
    assert frame["AccessorID"].tolist() == ["c", "b", "a"]
    assert frame["CreateTime"].iloc[0].value == older.to_unix_nano()


@pytest.mark.parametrize("now", [None, datetime(2026, 1, 1), datetime(9000, 1, 1, tzinfo=UTC)])
@pytest.mark.parametrize("seconds", [-1, 0])
def test_an_expiry_up_to_1970_counts(seconds, now):
    assert managers(token(ExpirationTime=Timestamp(seconds)), now=now)["Valid"].tolist() == ["expired"]
