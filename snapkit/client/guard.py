"""Ends Nomad agents and everything that they started, when the parent process exits or is killed.

    guard.py NAME=VALUE FOLDER [DIRECTORY_TO_DELETE…]

`Agents` starts this file. Executors and tasks outlive their agent, so they are found by a variable in their
environment. Clients that run as root also leave cgroups, and mounts in FOLDER.

Only the parent can write to stdin. It writes one byte when it is done: KEEP or DELETE, for its directories. EOF without
that byte means that the parent was killed, so this process deletes them.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

KEEP, DELETE = b"k", b"d"
REAP_TIMEOUT = 3.0  # seconds. In a container without an init process, killed processes stay as zombies.


def marked_processes(mark: str) -> list[int]:
    """Return the processes that have this variable in their environment."""
    if sys.platform != "linux":
        listing = subprocess.run(["ps", "axeww", "-o", "pid=,command="], capture_output=True, check=False).stdout
        rows = [line.split() for line in listing.splitlines()]
        return [int(row[0]) for row in rows if mark.encode() in row and int(row[0]) != os.getpid()]
    found = []
    for environ in Path("/proc").glob("[0-9]*/environ"):
        with suppress(OSError):
            if mark.encode() in environ.read_bytes().split(b"\0"):
                found.append(int(environ.parent.name))
    return found


def send(pid: int, number: int) -> bool:
    """Send a signal, and return whether the process exists."""
    try:
        os.kill(pid, number)
    except OSError:
        return False
    return True


def kill_marked(mark: str) -> list[int]:
    """Kill the marked processes, and those that they start meanwhile. Return their IDs."""
    killed: list[int] = []
    while pids := [pid for pid in marked_processes(mark) if send(pid, signal.SIGKILL)]:
        killed += pids
        time.sleep(0.05)
    return killed


def unmount_below(folder: str) -> None:
    with suppress(OSError):  # not Linux
        for line in Path("/proc/mounts").read_text(errors="replace").splitlines():
            place = line.split()[1].replace("\\040", " ")
            if place.startswith(f"{folder}/"):
                subprocess.run(["umount", "--lazy", place], check=False)


def remove_cgroups(folder: str) -> None:
    """Remove the cgroups, version 1 or 2, that are named after the allocations in a folder."""
    for allocation in Path(folder).glob("*/alloc/????????-*"):
        for parent in ("*/nomad", "nomad.slice", "nomad.slice/*.slice"):
            for cgroup in Path("/sys/fs/cgroup").glob(f"{parent}/{allocation.name}*"):
                with suppress(OSError):
                    cgroup.rmdir()


def main(mark: str, folder: str, *directories: str) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # A shutdown sends it to the parent too.
    deletes = os.read(0, 1) != KEEP
    killed = kill_marked(mark)
    unmount_below(folder)
    with suppress(OSError):
        remove_cgroups(folder)
    if deletes:
        deadline = time.monotonic() + REAP_TIMEOUT
        while any(send(pid, 0) for pid in killed) and time.monotonic() < deadline:
            time.sleep(0.05)
        for directory in directories:
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
