"""The plain package says what a web server's URL needs."""

import subprocess
import sys

from tests.cli import environment
from tests.support.ports import closed_address


def test_the_error_names_the_package():
    program = "import sys; sys.modules['aiohttp'] = None; from snapkit.cli import main; main()"
    command = [sys.executable, "-c", program, "verify", f"{closed_address()}/friday.snap"]
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
    assert (done.returncode, "`pip install aiohttp`" in done.stderr) == (2, True)
