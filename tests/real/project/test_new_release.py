"""The script that tries snapkit with a new Nomad release."""

from tests.support.agents import installed
from tests.tools import new_release


def test_a_known_release_has_no_finding(capsys):
    status = new_release.main([installed("1.11.3"), "--from", installed("1.9.7")])
    assert capsys.readouterr().out.splitlines() == [
        "Upgrading from Nomad 1.9.7 to 1.11.3.",
        "Known release: ok",
        "Changes across the upgrade: ok",
        "Changes across a scheduled run: ok",
        "Schema: ok",
        "Restore on the old server: ok",
        "Restore after a total loss: ok",
    ]
    assert status == 0
