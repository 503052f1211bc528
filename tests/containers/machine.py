"""A machine made of Linux namespaces: it has its own network, processes, mounts and cgroups."""

import ctypes
import json
import os
import shlex
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.containers import keeper

#: The whole environment of a machine's commands. Debian's programs are in these directories.
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/run"}
#: A machine gets empty directories in place of these. So it sees no socket, data or settings of the host's Docker.
PRIVATE = ("/run", "/var/lib", "/opt", "/etc/docker", "/etc/containerd", "/etc/cni", "/tmp")
TIMEOUT = 180  # seconds for a command
CLONE_NEWNET = 0x40000000


class Machine:
    """Starts at once. `close()` ends its processes, and removes its namespaces, mounts and cgroups.

    It shares the host's programs. Its directory `/srv` is `folder` on the host. What it writes to one of `PRIVATE`
    is in memory, and ends with it.
    """

    def __init__(self, name, folder):
        self.name = name
        self.folder = folder
        self._daemons = []
        folder.mkdir(parents=True, exist_ok=True)
        self._keeper = subprocess.Popen(
            [sys.executable, "-I", "-S", keeper.__file__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=ENVIRONMENT,
            cwd="/",
            start_new_session=True,
        )

    def boot(self, nomad):
        """Wait for the namespaces, and mount the file systems. The directory of `nomad` becomes `/srv/bin`."""
        line = self._keeper.stdout.readline()
        assert line, f"the namespaces of {self.name} were not created"
        told = json.loads(line)
        self.pid = told["pid"]
        self.cgroups = told["cgroups"]
        self._for_daemons = told["for_daemons"]
        (self.folder / "bin").mkdir(exist_ok=True)
        lines = [
            f"mount --bind {shlex.quote(str(self.folder))} /srv",
            f"mount --bind -o ro {shlex.quote(str(nomad.parent))} /srv/bin",
            "umount --recursive --lazy /sys",
            "mount -t sysfs sysfs /sys",
        ]
        if not keeper.has_only_v2():  # Nomad takes this tmpfs for the sign of v1.
            lines.append("mount -t tmpfs tmpfs /sys/fs/cgroup")
        for kind, point, options in keeper.hierarchies():  # In a cgroup namespace, these show only the machine's part.
            lines.append(f"mkdir -p {point}")
            lines.append(f"mount -t {kind} -o {options} {kind} {point}")
        for folder in PRIVATE:
            if Path(folder).is_dir():
                lines.append(f"mount -t tmpfs -o size=100g tmpfs {folder}")
        lines.append("mount --make-rshared /")  # Docker has to see the network namespaces that Nomad mounts.
        lines.append(f"echo {shlex.quote(self.name)} > /proc/sys/kernel/hostname")
        lines.append("ip link set lo up")
        self.sh("\n".join(lines))

    def _entering(self):
        processes = f"--pid=/proc/{self.pid}/ns/pid_for_children"
        return ["nsenter", f"--target={self.pid}", "--net", "--mount", "--uts", "--ipc", "--cgroup", processes]

    def login(self):
        """Return the words that run the script after them as ssh would. `nomad` is in its PATH."""
        return ["env", "-i", f"PATH={ENVIRONMENT['PATH']}:/srv/bin", "HOME=/run", *self._entering(), "sh", "-c"]

    def sh(self, script, *, check=True):
        """Run a shell script as root, and return its output with its errors. With `check`, it must succeed."""
        done = subprocess.run(
            [*self._entering(), "sh", "-ec" if check else "-c", script],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=ENVIRONMENT,
            text=True,
            errors="replace",
            timeout=TIMEOUT,
            check=False,
        )
        assert done.returncode == 0 or not check, f"on {self.name}: {script}\n{done.stdout}"
        return done.stdout

    def path(self, path):
        """Return the path at which the host sees a file of this machine."""
        return Path(f"/proc/{self.pid}/root{path}")

    def start(self, name, command):
        """Start a daemon, and return its process. Its log is NAME.log in `folder`, and its ID is in /run/NAME.pid."""
        script = f"echo $$ > /run/{name}.pid; exec {command}"
        with (self.folder / f"{name}.log").open("ab") as log:
            daemon = subprocess.Popen(
                [*keeper.joining(self._for_daemons), *self._entering(), "sh", "-c", script],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=ENVIRONMENT,
                start_new_session=True,
            )
        self._daemons.append(daemon)
        return daemon

    @contextmanager
    def network(self):
        """Move this thread into the machine's network. The threads and processes that it starts are there too."""
        with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{self.pid}/ns/net").open() as other:
            _set_network(other)
            try:
                yield
            finally:
                _set_network(own)

    def close(self):
        """Switch the machine off, as if it lost power."""
        if self._keeper.returncode is not None:
            return
        self._keeper.communicate(b".")
        for daemon in self._daemons:
            daemon.wait(TIMEOUT)
        assert self._keeper.returncode == 0, f"{self.name} was not removed completely"


def _set_network(namespace):
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
