"""A reader who pastes all commands of the lock-out at once loses no evidence."""

import pytest

from snapkit.investigate.triage.lock_out import lock_out_steps, unless_in_use
from tests.support.shells import each_shell, paste

NOMAD = """#!/bin/sh
case "$2 $3" in
"snapshot save") $SAVE "$4" ;;
"token self") echo "Accessor ID = mine" ;;
"token list") echo "management other" ;;
"token delete") touch deleted ;;
esac
"""


@pytest.mark.essential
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


def test_without_acls_they_are_enabled_after_the_steps_that_need_no_token():
    text = " ".join(" ".join([step.command, *step.forms]) for step in lock_out_steps([], None, has_acls=False))
    assert text.index("snapshot save") < text.index("job stop") < text.index("acl bootstrap") < text.index("restart")
