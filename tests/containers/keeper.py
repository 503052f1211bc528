"""Holds the namespaces and cgroups of one machine, and removes them when its standard input ends.

`machine.py` runs this file in a session of its own. So it also cleans up after a test that was killed. It prints one
line of JSON when the machine is ready: a process that is in its namespaces, and its cgroups.
"""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

NAMESPACES = ("--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup")
#: The first process of a PID namespace has to reap orphans. When it ends, the kernel kills all others.
INIT = ("docker-init", "--", "sh", "-c", "echo ready; exec cat")
TIMEOUT = 120  # seconds


def hierarchies():
    """Return the type, the mount point and the controllers of each cgroup hierarchy."""
    found = []
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, point, kind, options, *_ = line.split()
        if kind in ("cgroup", "cgroup2") and Path(point).parent == Path("/sys/fs/cgroup"):
            found.append((kind, point, options))
    return found


def own_cgroups():
    """Return the directory of this process's cgroup in each hierarchy."""
    memberships = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    found = []
    for kind, point, options in hierarchies():
        for _, controllers, path in memberships:
            is_unified = kind == "cgroup2" and not controllers
            if is_unified or controllers.split(",")[0] in options.split(","):
                found.append(Path(point + path))
    return found


def create(cgroup):
    cgroup.mkdir()
    for name in ("cpuset.cpus", "cpuset.mems"):  # A new cpuset is empty, and accepts no process.
        if (cgroup / name).exists():
            (cgroup / name).write_text((cgroup.parent / name).read_text())


def joining(cgroups):
    """Return the words that run the command after them in these cgroups."""
    script = 'while [ "$1" != -- ]; do echo $$ > "$1/cgroup.procs"; shift; done; shift; exec "$@"'
    return ["sh", "-ec", script, "sh", *map(str, cgroups), "--"]


def remove(cgroups):
    """Remove the cgroups with all below them, as soon as their processes have ended."""
    ends = time.monotonic() + TIMEOUT
    while left := [cgroup for cgroup in cgroups if cgroup.exists()]:
        if time.monotonic() > ends:
            sys.exit(f"These cgroups are still in use: {left}")
        for cgroup in left:
            for state in cgroup.rglob("freezer.state"):  # A frozen process survives SIGKILL.
                with suppress(OSError):
                    state.write_text("THAWED")
            for folder, _, _ in os.walk(cgroup, topdown=False):
                with suppress(OSError):
                    Path(folder).rmdir()
        time.sleep(0.05)


def main():
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    cgroups = [parent / f"snapkit-test-{os.getpid()}" for parent in own_cgroups()]
    holder = None
    try:
        for cgroup in cgroups:
            create(cgroup)
        command = [*joining(cgroups), "unshare", *NAMESPACES, "--fork", "--kill-child", "--mount-proc", *INIT]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if holder.stdout.readline():
            sys.stdout.write(json.dumps({"pid": holder.pid, "cgroups": list(map(str, cgroups))}) + "\n")
            sys.stdout.flush()
            sys.stdin.buffer.read(1)
    finally:
        if holder:
            holder.stdin.close()
        remove(cgroups)
        if holder:
            holder.wait()


if __name__ == "__main__":
    main()
