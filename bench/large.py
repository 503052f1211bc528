"""Measures the slow operations at 16 and 160 MB of state, in CPU time against an earlier commit in the same run.

    python -m bench.large                                # all operations, against 826a51f9
    python -m bench.large export diff --megabytes 16     # those with one of these words, at 1.6 and 16 MB

The inputs are Thursday's and Friday's samples, each copied many times, so they differ by one day of real changes. Each
measurement is a new process, and includes its start and its child processes. The exceptions are `table()`, which is the
call alone, and the served requests, which are the server's time for its first response. The lowest time counts.
"""

from __future__ import annotations

import argparse
import compileall
import io
import os
import shlex
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

from bench.turns import ROOT

MEGABYTES_PER_COPY = 0.271  # of Friday's state
JOB = "shop/web-00001"
TABLE_SCRIPT = """
import sys, time, snapkit
snap = snapkit.open(sys.argv[1])
snap.namespaces  # imports pandas
start = time.process_time()
snap.table("allocs", ["TaskStates", "AllocatedResources"])
print(time.process_time() - start)
"""


class Setup(NamedTuple):
    """What one measurement runs on."""

    code: Path  # the directory with the package
    inputs: Path  # the directory with thursday.snap and friday.snap
    output: Path  # an empty working directory


class Usage(NamedTuple):
    """The resources that an operation used."""

    seconds: float
    peak_bytes: int


def start(setup: Setup, arguments: list[str], **variables: str) -> subprocess.Popen[str]:
    """Start Python with the setup's package."""
    environment = os.environ | {"PYTHONPATH": str(setup.code)} | variables
    return subprocess.Popen(
        [sys.executable, *arguments],
        cwd=setup.output,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def finish(process: subprocess.Popen[str]) -> tuple[Usage, str]:
    """Wait for a process, and return its usage and its output. Exit status 1 reports findings, and is no failure."""
    assert process.stdout is not None
    with process.stdout:
        output = process.stdout.read()
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode not in (0, 1) or "Traceback" in output:
        sys.exit(f"{process.args!r} failed with status {process.returncode}:\n{output[-2000:]}")
    return Usage(usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024), output


def command(line: str, setup: Setup, **variables: str) -> Usage:
    """Measure a snapkit command. `{}` stands for the directory of the inputs."""
    arguments = [word.replace("{}", str(setup.inputs)) for word in shlex.split(line)]
    return finish(start(setup, ["-m", "snapkit", *arguments], **variables))[0]


def nested_table(setup: Setup) -> Usage:
    usage, output = finish(start(setup, ["-c", TABLE_SCRIPT, str(setup.inputs / "friday.snap")]))
    return usage._replace(seconds=float(output))


@contextmanager
def served(setup: Setup) -> Iterator[tuple[int, dict[str, str]]]:
    """Serve Friday's snapshot on loopback. Yield the server's process ID, and NOMAD_ADDR and NOMAD_TOKEN."""
    with start(setup, ["-u", "-m", "snapkit", "serve", str(setup.inputs / "friday.snap"), "--port", "0"]) as server:
        assert server.stdout is not None
        try:
            exports = (line.split()[1].partition("=") for line in server.stdout if line.startswith("export "))
            yield server.pid, {name: value for name, _, value in (next(exports), next(exports))}
        finally:
            server.terminate()


def usage_so_far(pid: int) -> Usage:
    """Return the usage of a running process."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    peak = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    return Usage((int(user) + int(system)) / os.sysconf("SC_CLK_TCK"), int(peak) * 1024)


def request(path: str, setup: Setup) -> Usage:
    """Measure the server's work for one request."""
    with served(setup) as (pid, variables):
        before = usage_so_far(pid)
        headers = {"X-Nomad-Token": variables["NOMAD_TOKEN"]}
        with urllib.request.urlopen(urllib.request.Request(variables["NOMAD_ADDR"] + path, None, headers)) as response:
            response.read()
        after = usage_so_far(pid)
    return after._replace(seconds=after.seconds - before.seconds)


def restore_plan(setup: Setup) -> Usage:
    """Measure the client. Both commits talk to the current server."""
    with served(setup._replace(code=ROOT)) as (_, variables):
        return command("restore {}/thursday.snap --plan", setup, **variables)


OPERATIONS: dict[str, Callable[[Setup], Usage]] = {
    '`table("allocs", ["TaskStates", "AllocatedResources"])`': nested_table,
    "`export` to SQLite": partial(command, "export {}/friday.snap out.sqlite"),
    "`redact --check`": partial(command, "redact --check {}/friday.snap"),
    "`fleet history` of two files": partial(command, f"fleet history {{}} jobs {JOB}"),
    "`export` to Parquet": partial(command, "export {}/friday.snap out"),
    "`export` to CSV": partial(command, "export {}/friday.snap out --format csv"),
    "`restore --plan`": restore_plan,
    "`history` of one job": partial(command, f"history jobs/{JOB} {{}}/thursday.snap {{}}/friday.snap"),
    "`report`": partial(command, "report {}/friday.snap -o out.html"),
    "served `/v1/jobs/statuses`": partial(request, "/v1/jobs/statuses?namespace=*"),
    "served `/v1/allocations?per_page=25`": partial(request, "/v1/allocations?namespace=*&per_page=25"),
    "`inspect`": partial(command, "inspect {}/friday.snap"),
    "`overview`": partial(command, "overview {}/friday.snap"),
    "`verify`": partial(command, "verify {}/friday.snap"),
    "`diff`": partial(command, "diff {}/thursday.snap {}/friday.snap"),
}


def check_out(commit: str, target: Path) -> None:
    """Extract the package of a commit, with the files that it reads."""
    archive = subprocess.check_output(["git", "archive", commit, "snapkit", "docs"], cwd=ROOT)
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        tar.extractall(target, filter="data")


def create_inputs(megabytes: float, target: Path) -> None:
    """Create the two snapshots in child processes. The peak memory of this process would count for its children."""
    target.mkdir()
    copies = str(round(megabytes / MEGABYTES_PER_COPY))
    for name in ("thursday.snap", "friday.snap"):
        grow = [sys.executable, "-m", "bench.grow", f"data/v2.0.5/{name}", str(target / name), "--copies", copies]
        subprocess.run(grow, cwd=ROOT, check=True, stdout=sys.stderr)


def lowest(operation: Callable[[Setup], Usage], codes: list[Path], inputs: Path, rounds: int) -> list[Usage]:
    """Return the lowest usage of each commit. They take turns."""
    usages: dict[Path, list[Usage]] = {code: [] for code in codes}
    for _, code in product(range(rounds), codes):
        with tempfile.TemporaryDirectory() as output:
            usages[code].append(operation(Setup(code, inputs, Path(output))))
    return [min(usages[code]) for code in codes]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*", help="Measure only the operations with one of these words.")
    parser.add_argument("--against", default="826a51f9", help="The commit to compare with.")
    parser.add_argument("--megabytes", type=int, default=160, help="The larger size. The smaller one is a tenth.")
    parser.add_argument("--rounds", type=int, default=2)
    options = parser.parse_args()
    sizes = (options.megabytes / 10, options.megabytes)
    chosen = [name for name in OPERATIONS if not options.words or any(word in name for word in options.words)]
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        codes = [directory / "baseline", ROOT]
        check_out(options.against, codes[0])
        for code in codes:
            compileall.compile_dir(code / "snapkit", quiet=1)  # an installed package has its bytecode
        for size in sizes:
            create_inputs(size, directory / str(size))
        headings = [f"{heading}, {size:g} MB" for size in sizes for heading in ("seconds", "share")]
        print(f"| operation | {' | '.join(headings)} | growth | peak MB |\n{'| --- ' * 7}|")
        for name in chosen:
            results = [lowest(OPERATIONS[name], codes, directory / str(size), options.rounds) for size in sizes]
            cells = [f"{now.seconds:.2f} | {ratio(now, baseline):.2f}" for baseline, now in results]
            (_, small), (_, large) = results
            print(f"| {name} | {' | '.join(cells)} | {ratio(large, small):.1f} | {large.peak_bytes / 1e6:.0f} |")
            sys.stdout.flush()


def ratio(usage: Usage, reference: Usage) -> float:
    """Return a ratio of CPU times. The kernel counts a server's time in steps of 10 ms, so it can be 0."""
    return usage.seconds / max(reference.seconds, 0.01)


if __name__ == "__main__":
    main()
