"""The block that replaces allocations takes no job down, and always ends. tests/real has it on a cluster."""

import pytest

import snapkit
from snapkit.analysis.access.rotation import GOSSIP_COMMANDS
from snapkit.investigate.triage.leak_review.replace_allocations import JobToReplace, replace_commands
from tests.conftest import ROOT, path_of
from tests.runbooks.running import plain_commands
from tests.support.shells import each_shell, paste

#: A system job, whose replacement can be placed only after the old allocation has ended. That takes one request.
NOMAD = r"""
sleep() { :; }
nomad() {
  case "$1 $2" in
  "job allocs") cat state; sed -i 's/stop running/stop complete/' state ;;
  "alloc stop") echo "stop $4" >>calls; sed -i "s/$4 run/$4 stop/" state ;;
  "job eval") echo "eval $5" >>calls
    grep -Eq 'stop running|pending' state || echo "2$(grep -c . state) new run $OUTCOME" >>state ;;
  esac
}
"""
JOB = "-in $(gress) !"


def calls_of(folder, shell, outcome):
    block = replace_commands([JobToReplace("shop", JOB, 9, 2), JobToReplace("shop", "next", 9, 2)])
    (folder / "calls").write_text("")
    done = paste(NOMAD + block.replace("300", "9"), shell, cwd=folder, env={"PATH": "/usr/bin", "OUTCOME": outcome})
    return done, (folder / "calls").read_text().splitlines()


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "state").write_text("6 bbb run running\n5 aaa run running\n4 ccc run failed\n")
    return tmp_path


@each_shell
def test_each_replacement_follows_the_end_of_the_old_allocation(folder, shell):
    done, calls = calls_of(folder, shell, "running")
    assert (done.returncode, calls) == (0, ["stop aaa", f"eval {JOB}", "stop bbb", f"eval {JOB}"])
    done, calls = calls_of(folder, shell, "running")
    assert (done.returncode, calls) == (0, [])


@each_shell
@pytest.mark.runs("always")
def test_no_paste_goes_past_a_replacement_that_does_not_start(folder, shell):
    for stops in (["stop aaa"], []):
        done, calls = calls_of(folder, shell, "pending")
        assert [call for call in calls if call.startswith("stop")] == stops
        assert done.returncode == 1
        assert "gave up waiting, because 1 of 2 allocations run" in done.stderr
        assert "next" not in done.stdout


def test_the_list_the_notebook_and_the_manual_have_the_same_commands():
    how = "\n".join(snapkit.rotation_list(path_of("v1.4.14/monday"))["How"])
    assert "job restart" not in how
    assert replace_commands() in how
    _, in_notebook = plain_commands("lost-token")["Check the lock-out"]
    assert in_notebook.replace(' -address="${ADDRESS:?}"', "").strip() == replace_commands()
    assert GOSSIP_COMMANDS in how
    assert GOSSIP_COMMANDS in (ROOT / "docs/lock-out.md").read_text(encoding="utf-8")
