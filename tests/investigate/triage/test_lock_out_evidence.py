"""A reader who pastes all commands of the lock-out at once loses no evidence."""

import shlex
import subprocess

import pytest

import snapkit
from snapkit.investigate.triage.leak_review.lock_out_rows import lock_out_steps, unless_in_use
from tests.conftest import path_of
from tests.support.shells import each_shell, paste

NOMAD = """#!/bin/sh
case "$2 $3" in
"snapshot save") $SAVE "$4" ;;
"token self") echo "Accessor ID = mine" ;;
"token list") echo "management other" ;;
"token delete") [ "$4" = -h ] || touch deleted ;;
esac
"""


@each_shell
@pytest.mark.parametrize(("save", "deletes"), [("touch", True), ("false", False)])
def test_tokens_are_deleted_only_after_the_evidence_is_saved(tmp_path, save, deletes, shell):
    nomad = tmp_path / "nomad"
    nomad.write_text(NOMAD)
    nomad.chmod(0o700)
    script = "\n".join(step.command for step in lock_out_steps([], None, has_acls=True))
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "SAVE": save}
    done = paste(f"{script}\n{unless_in_use('mine')}", shell, cwd=tmp_path, env=environment)
    assert (tmp_path / "deleted").exists() == deletes
    assert done.stderr.count("Skipped") == (1 if deletes else 4)


@each_shell
@pytest.mark.parametrize(("accessor", "deletes"), [("other", True), ("mine", False)])
def test_a_script_that_selects_deletions_by_their_first_words_keeps_only_its_token(tmp_path, accessor, deletes, shell):
    nomad = tmp_path / "nomad"
    nomad.write_text(NOMAD)
    nomad.chmod(0o700)
    command = unless_in_use(accessor)
    assert command.startswith("nomad acl token delete ")
    done = paste(f"{command} && echo passed", shell, cwd=tmp_path, env={"PATH": f"{tmp_path}:/usr/bin:/bin"})
    assert "passed" in done.stdout
    assert (tmp_path / "deleted").exists() == deletes


KEYRING = """#!/bin/sh
case "$4" in
list) printf 'Key  State  Create Time\\nold  inactive      x\\nnext  prepublished  x\\nnew  active        x\\n' ;;
*) shift 3; echo "$@" ;;
esac
"""


@pytest.mark.parametrize(
    ("release", "expected"), [("v2.0.5", ["rotate -full -now", "remove next"]), ("v1.4.14", ["rotate -full"])]
)
def test_prepublished_keys_are_removed_after_the_rotation_without_a_shell(tmp_path, release, expected):
    nomad = tmp_path / "nomad"
    nomad.write_text(KEYRING)
    nomad.chmod(0o700)
    commands = [each for each in snapkit.rotation_list(path_of(f"{release}/monday"))["Command"] if "keyring" in each]
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    calls = [subprocess.check_output(shlex.split(each), env=environment, text=True).strip() for each in commands]
    assert calls == expected


def test_without_acls_they_are_enabled_after_the_steps_that_need_no_token():
    text = " ".join(" ".join([step.command, *step.forms]) for step in lock_out_steps([], None, has_acls=False))
    assert text.index("snapshot save") < text.index("job stop") < text.index("acl bootstrap") < text.index("alloc stop")
