"""A reader who pastes all commands of the lock-out at once loses no evidence."""

import subprocess

import pytest

from snapkit.investigate.triage.lock_out import lock_out_steps

NOMAD = """#!/bin/sh
case "$2 $3" in
"snapshot save") $SAVE "$4" ;;
"token self") echo "Accessor ID = mine" ;;
"token list") echo "management other" ;;
"token delete") touch deleted ;;
esac
"""


@pytest.mark.essential
@pytest.mark.parametrize(("save", "deletes"), [("touch", True), ("false", False)])
def test_tokens_are_deleted_only_after_the_evidence_is_saved(tmp_path, save, deletes):
    nomad = tmp_path / "nomad"
    nomad.write_text(NOMAD)
    nomad.chmod(0o700)
    script = "\n".join(step.command for step in lock_out_steps([], None, has_acls=True))
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "SAVE": save}
    subprocess.run(["bash", "-c", script], cwd=tmp_path, env=environment, capture_output=True, check=False)
    assert (tmp_path / "deleted").exists() == deletes
