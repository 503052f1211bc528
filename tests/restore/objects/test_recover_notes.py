"""What a recovery says about logins, and how it names the files of objects with long names."""

import re
from urllib.parse import unquote

import pytest

import snapkit
from snapkit.restore.objects.object_files import write_files
from tests.restore.accidents import live
from tests.restore.restoring import FRIDAY
from tests.support import samples

LOGIN = {
    "acl_auth_methods": [{"Name": "sso", "Type": "JWT"}],
    "acl_binding_rules": [{"ID": "r", "AuthMethod": "sso", "BindType": "management"}],
}


def notes(*objects):
    with live(FRIDAY) as client:
        return snapkit.recover(client, samples.archive(LOGIN), objects, dry_run=True).steps["Note"].tolist()


def test_the_preview_says_what_a_binding_rule_grants():
    method, rule = notes("acl_auth_methods/sso", "acl_binding_rules/r")
    assert ("gives management access to every login" in rule, "binding rule" in method) == (True, False)


def test_an_auth_method_without_its_rules_names_them():
    (method,) = notes("acl_auth_methods/sso")
    assert "Also recover acl_binding_rules/r." in method


@pytest.mark.parametrize("name", ["ж" * 50, "日" * 30, "a" * 300], ids=["Cyrillic", "Japanese", "ASCII"])
def test_long_ids_get_short_and_distinct_file_names(tmp_path, name):
    jobs = [{"Namespace": "shop", "ID": name + end} for end in "12"]
    files = write_files(samples.archive({"jobs": jobs}), ["jobs/shop/*"], tmp_path)
    assert len(set(tmp_path.iterdir())) == len(files) == 2
    for file in files:
        decoded = unquote(file.path.name.replace("=", "%"), errors="strict")
        assert re.fullmatch(rf"shop_{name[0]}+-[0-9a-f]{{12}}\.job\.json", decoded)
