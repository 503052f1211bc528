"""Holds the namespaces and cgroups of one machine, and removes them when its standard input ends.

`machine.py` runs this file in a session of its own. So it also cleans up after a test that was killed. It prints one
line of JSON when the machine is ready: a process that is in its namespaces, its cgroups, and those for its daemons.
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
ROOT = Path("/sys/fs/cgroup")


def has_only_v2():
    return (ROOT / "cgroup.controllers").exists()


def hierarchies():
    """Return the type, the mount point and the controllers of each cgroup hierarchy."""
    if has_only_v2():
        return [("cgroup2", str(ROOT), "rw")]
    found = []
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, point, kind, options, *_ = line.split()
        if kind in ("cgroup", "cgroup2") and Path(point).parent == ROOT:
            found.append((kind, point, options))
    return found


def parent_cgroups():
    """Return, for each hierarchy, the directory in which a machine's cgroup goes: that of this process, if possible."""
    if has_only_v2():  # There, only the root can both have processes and pass controllers on.
        return [ROOT]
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
    if has_only_v2():
        return
    for name in ("cpuset.cpus", "cpuset.mems"):  # A new cpuset is empty, and accepts no process.
        if (cgroup / name).exists():
            (cgroup / name).write_text((cgroup.parent / name).read_text())


def make_room(cgroup):
    """Return the cgroup for a machine's daemons. With v2, Docker and Nomad need the machine's own cgroup empty."""
    if not has_only_v2():
        return cgroup
    daemons = cgroup / "daemons"
    daemons.mkdir()
    for process in (cgroup / "cgroup.procs").read_text().split():
        (daemons / "cgroup.procs").write_text(process)
    return daemons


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
    cgroups = [parent / f"snapkit-test-{os.getpid()}" for parent in parent_cgroups()]
    holder = None
    try:
        for cgroup in cgroups:
            create(cgroup)
        command = [*joining(cgroups), "unshare", *NAMESPACES, "--fork", "--kill-child", "--mount-proc", *INIT]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if holder.stdout.readline():
            for_daemons = [make_room(cgroup) for cgroup in cgroups]
            told = {"pid": holder.pid, "cgroups": cgroups, "for_daemons": for_daemons}
            sys.stdout.write(json.dumps(told, default=str) + "\n")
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
