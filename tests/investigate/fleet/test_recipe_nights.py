"""The manual's crontabs, night after night: they raise no false alarm, and a stopped backup job raises a true one."""

import re
import shlex
import shutil
from datetime import timedelta

import pytest

from tests.cli import run
from tests.client.raw import http
from tests.investigate.fleet.series import START, made
from tests.support.backup_keys import write_backup_keys
from tests.support.recipes import below, crontab, install_snapkit, recipe, shell

pytestmark = pytest.mark.skipif(not shutil.which("age"), reason="age is not installed")


class Machine:
    """A machine with the crontab of a page. Its commands run in this process."""

    def __init__(self, page, root, raw, monkeypatch):
        self.root, self.raw, self.monkeypatch, self.nights = root, raw, monkeypatch, 0
        table = crontab(page)
        self.fetch = self._arguments(re.search(r"&& (.*) >/dev/null", table.commands[0])[1])
        self.check = self._arguments(table.variables["CHECK"])
        install_snapkit(root)
        write_backup_keys(root / "etc/snapkit")
        (root / "srv/backups/prod").mkdir(parents=True)

    def _arguments(self, command):
        return shlex.split(below(self.root, command))[1:]

    def night(self, *options, fetch=None):
        """Take a backup, unless `fetch` is empty. Then run the check, and return its mail, or ""."""
        self.nights += 1
        midnight = START + timedelta(days=self.nights)
        snapshot = made(created=midnight + timedelta(hours=2, minutes=17), index=1_000 * self.nights)
        self.monkeypatch.setenv("NOMAD_ADDR", self.raw(http(snapshot)).address)
        if arguments := self.fetch if fetch is None else fetch:
            fetched = run(*arguments)
            assert (fetched.status, fetched.err) == (0, "")
        checked = run(*self.check, *options, "--now", (midnight + timedelta(hours=5, minutes=47)).isoformat())
        return checked.out + checked.err if checked.status else ""

    def follow(self, part):
        """Run a recipe of storage.md."""
        assert shell(below(self.root, recipe("storage", part)), self.root)[0] == 0


def assert_new_key_is_silent_and_stopped_job_is_not(machine):
    machine.follow("age-keygen) >>")
    assert [machine.night(), machine.night("--again")] == ["", ""]
    for _ in range(2):
        assert "No recent good backup was found for cluster prod" in machine.night(fetch=[])


def test_a_directory_through_a_switch_to_encryption_and_a_new_key(tmp_path, raw, monkeypatch):
    machine = Machine("nightly-backups", tmp_path, raw, monkeypatch)
    plain = [machine.fetch[0], *machine.fetch[3:]]
    assert [machine.night(fetch=plain), machine.night(fetch=plain), machine.night()] == ["", "", ""]
    machine.follow("-exec age")
    assert [path.suffix for path in (tmp_path / "srv/backups/prod").iterdir()] == [".age"] * 3
    assert_new_key_is_silent_and_stopped_job_is_not(machine)


def test_a_bucket_through_a_new_key(s3, tmp_path, raw, monkeypatch):
    monkeypatch.setitem(pytest.importorskip("fsspec").config.conf, "s3", s3.options)
    machine = Machine("storage", tmp_path, raw, monkeypatch)
    assert [machine.night() for _ in range(3)] == ["", "", ""]
    assert_new_key_is_silent_and_stopped_job_is_not(machine)
    assert len(s3.names()) == 5
