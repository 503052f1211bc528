"""The manual's recipes for age and GitHub Actions work. `tests/investigate/fleet/` tests cron and Prometheus."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

import snapkit
from tests.conftest import DATA
from tests.support.recipes import below, install_snapkit, read_page, recipe, shell


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """Return a folder with two backups, and `snapkit` in `bin`."""
    (tmp_path / "backups").mkdir()
    for day in ("monday", "tuesday"):
        copy = Path(shutil.copyfile(DATA / "v2.0.5" / f"{day}.snap", tmp_path / "backups" / f"{day}.snap"))
        copy.chmod(0o600)
    install_snapkit(tmp_path)
    return tmp_path


@pytest.mark.skipif(not shutil.which("age"), reason="age is not installed")
def test_earlier_backups_are_encrypted_and_still_open_after_the_key_is_replaced(place: Path) -> None:
    backups, keys = Path(shutil.copytree(place / "backups", place / "srv/backups/prod")), place / "etc/snapkit"
    (backups / "truncated.snap").write_bytes((backups / "monday.snap").read_bytes()[:3000])
    shell(below(place, re.sub("chgrp .*", "", recipe("nightly-backups", "age-keygen"))), place)
    shell(below(place, recipe("storage", "find /srv")), place)
    assert [path.name for path in backups.glob("*.snap")] == ["truncated.snap"]

    [old] = (keys / "backup.pub").read_text(encoding="utf-8").split()
    replace_key = recipe("storage", "age-keygen) >>")
    (place / "client/etc/snapkit").mkdir(parents=True)  # This machine has only the public key.
    assert shell(below(place / "client", replace_key), place)[0] != 0
    assert list((place / "client/etc/snapkit").iterdir()) == []
    (keys / "backup.key").write_text((keys / "backup.key").read_text(encoding="utf-8").strip())  # as if pasted
    shell(below(place, replace_key), place)
    [new] = (keys / "backup.pub").read_text(encoding="utf-8").split()
    assert new != old
    subprocess.run(["age", "-r", new, "-o", backups / "new.snap.age", place / "backups/monday.snap"], check=True)
    for name in ("monday", "tuesday", "new"):
        assert snapkit.verify(backups / f"{name}.snap.age", identity=keys / "backup.key").ok


# -- the workflow in backup.md


def workflow() -> dict[Any, Any]:
    return dict(pytest.importorskip("yaml").safe_load(recipe("backup", "runs-on:")))


def test_the_workflow_runs(place: Path) -> None:
    [job] = workflow()["jobs"].values()
    commands = [step["run"] for step in job["steps"] if "run" in step]
    ours = [command for command in commands if not command.startswith("pip install ")]
    assert len(ours) == 1
    for command in ours:
        status, out, err = shell(command, place)
        assert (status, err) == (0, "")
        assert out.splitlines()[-1] == "2 files: 2 OK"
    [uploaded] = [step["with"]["path"] for step in job["steps"] if "upload-artifact" in step.get("uses", "")]
    assert (place / uploaded).read_text(encoding="utf-8").count("<testsuite ") == 2


def test_the_workflow_fails_for_a_damaged_backup(place: Path) -> None:
    damaged = place / "backups" / "tuesday.snap"
    damaged.write_bytes(damaged.read_bytes()[:20_000])
    [command] = [s["run"] for s in workflow()["jobs"]["verify"]["steps"] if "snapkit verify" in s.get("run", "")]
    status, out, _ = shell(command, place)
    assert status == 1
    assert "backups/tuesday.snap: not OK" in out
    assert "<failure " in (place / "verify.xml").read_text(encoding="utf-8")


def test_the_workflow_skips_no_encrypted_backup(place: Path) -> None:
    (place / "backups" / "wednesday.snap.age").write_bytes(b"age-encryption.org/v1\n")
    [command] = [s["run"] for s in workflow()["jobs"]["verify"]["steps"] if "snapkit verify" in s.get("run", "")]
    status, out, err = shell(command, place)
    assert status != 0
    assert "wednesday.snap.age" in out + err


def test_the_workflow_installs_only_pinned_files_and_actions() -> None:
    [job] = workflow()["jobs"].values()
    [install] = [step["run"] for step in job["steps"] if "pip install" in step.get("run", "")]
    for word in shlex.split(install)[2:]:
        assert word == "-c" or word.startswith("tools/"), f"{word!r} may come from an index"
    assert [
        step["uses"] for step in job["steps"] if not re.search(r"@[0-9a-f]{40}$", step.get("uses", "@" + "0" * 40))
    ] == []
    assert workflow()["permissions"] == {"contents": "read"}


# -- the evidence in investigate.md


def test_the_commands_detect_altered_evidence(place: Path) -> None:
    page = read_page("investigate").replace("data/nightly/intrusion", "backups")
    commands = re.findall(r"^\$ (.* evidence\.jsonl.*)", page, re.M)
    for command in commands:
        status, out, err = shell(command, place)
        assert (status, err) == (0, "")
        assert ": OK" in out or ": intact; " in out
    evidence = place / "evidence.jsonl"
    evidence.write_bytes(evidence.read_bytes().replace(b"monday", b"sunday"))
    assert shell(commands[-1], place)[0] == 1
