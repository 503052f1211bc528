"""Runs Python as a user who is not root.

That user may have no access to the checkout or to our interpreter. So the system's Python runs, in a private mount
namespace that has the code and its dependencies in a public directory.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.conftest import ROOT

NOBODY = 65534
_PYTHON = Path(f"/usr/bin/python3.{sys.version_info.minor}")
_MOUNTS = {name: ROOT / name for name in ("snapkit", "notebooks", "data", "docs")}
_MOUNTS["packages"] = Path(sysconfig.get_path("purelib"))


@dataclass
class OrdinaryUser:
    folder: Path  # everybody can read it
    home: Path
    group: int = NOBODY  # the supplementary one

    def python(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        code = self.folder / "code"
        steps = [["mount", "--bind", "-o", "ro", source, code / name] for name, source in _MOUNTS.items()]
        identity = [f"--reuid={NOBODY}", f"--regid={NOBODY}", f"--groups={self.group}"]
        steps.append(["exec", "setpriv", *identity, _PYTHON, *arguments])
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        variables = {"PATH": os.defpath, "HOME": str(self.home), "PYTHONPATH": f"{code}:{code / 'packages'}"}
        command = ["unshare", "--mount", "sh", "-c", script]
        return subprocess.run(command, cwd=self.home, env=variables, capture_output=True, text=True, check=False)


@contextmanager
def ordinary_user() -> Iterator[OrdinaryUser]:
    if not _PYTHON.exists() or subprocess.getstatusoutput("unshare --mount true")[0]:
        pytest.skip(f"a test as another user needs root, mount namespaces and {_PYTHON}")
    with TemporaryDirectory(dir="/tmp") as name:  # pytest's directories are private
        folder = Path(name)
        for inner in ("", "home", "code", *(f"code/{mount}" for mount in _MOUNTS)):
            (folder / inner).mkdir(exist_ok=True)
            (folder / inner).chmod(0o755)
        os.chown(folder / "home", NOBODY, NOBODY)
        yield OrdinaryUser(folder, folder / "home")
