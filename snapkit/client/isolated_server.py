"""Runs a real Nomad server on loopback that reaches no other system, and that no other user can reach.

It is used to rehearse a restore, to replay a Raft log, and to get the web UI from the binary:

    with IsolatedServer() as server:             # NOMAD_BIN, or `nomad` on PATH
        server.wait_for_leader()
        server.client.restore("friday.snap")     # an ordinary snapkit Client
        page = server.client.get_bytes("/ui/")

    # A prepared data directory, here one whose peers.json names no existing server, never gets a leader:
    with IsolatedServer(data_dir=copy) as server:
        server.wait_for(lambda: any((copy / "server/raft/snapshots").glob("*-150-*")))

The server has no ACLs, so its TLS certificate protects the state. The certificate exists only in a private directory
(permissions 0700), and the server accepts no client without it.

If this process is killed, guard.py stops the server and deletes its files.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from snapkit._internal.files import refuse_windows, temporary_folder
from snapkit._internal.parameters import normalize_arguments
from snapkit.client.agents import Agents, gossip_key, mutual_tls
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.polling import poll
from snapkit.errors import SnapshotError

START_TIMEOUT = 60.0  # seconds until a server has a leader


def find_nomad(binary: str | os.PathLike[str] | None = None) -> str:
    """Return the path of a Nomad binary: the given one, or the one in NOMAD_BIN or on PATH."""
    refuse_windows("Starting Nomad")
    name = os.fspath(binary or os.environ.get("NOMAD_BIN") or "")
    path = shutil.which(name or "nomad")
    if path is None:
        message = "No Nomad binary was found in PATH"
        if name:
            message = f"The Nomad binary {name} does not exist"
        error = SnapshotError(message, "", "Set NOMAD_BIN to its path, such as /usr/local/bin/nomad")
        if os.sep in name:  # A plain name is looked up in PATH.
            error = error.with_directory(name)
        raise error
    return path


def read_version(nomad: str) -> str:
    """Return the first line that `nomad version` prints, such as `Nomad v2.0.5`. Empty if the program does not run."""
    try:
        output = subprocess.run([nomad, "version"], capture_output=True, text=True, timeout=60, check=False).stdout
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return output.partition("\n")[0]


class IsolatedServer:
    """A running Nomad server that is isolated from all other systems and users. Leave the `with` block to stop it."""

    client: Client  #: A client with the only certificate that the server accepts
    process: subprocess.Popen[bytes]  #: The process of `nomad agent`
    folder: Path  #: A private directory that is deleted when the server stops
    data_dir: Path  #: The server's data directory

    @normalize_arguments
    def __init__(
        self,
        binary: str | os.PathLike[str] | None = None,
        *,
        data_dir: str | os.PathLike[str] | None = None,
        parent: Path | None = None,
        key_files: Sequence[Path] = (),
    ) -> None:
        """Find the binary. The server starts when the `with` block is entered.

        Args:
            binary: The Nomad binary; by default the one in NOMAD_BIN or on PATH.
            data_dir: A data directory to start with. The server writes to it, so pass a copy. It is deleted if this
                process is killed. By default the server starts empty, and its data directory is deleted when it stops.
            parent: The directory in which the server's private directory is created. Default: TMPDIR.
            key_files: Keystore files to copy into the data directory before the server starts.

        Raises:
            SnapshotError: There is no such binary.
        """
        self.binary = find_nomad(binary)
        self._given_data_dir = data_dir
        self._parent = parent
        self._key_files = key_files
        self._stack = ExitStack()

    def __repr__(self) -> str:
        return f"<IsolatedServer of {self.binary}>"

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.folder = folder = stack.enter_context(temporary_folder(self._parent))
            self.data_dir = Path(self._given_data_dir or folder / "data").absolute()
            for file in self._key_files:
                keystore = self.data_dir / "server" / "keystore"
                keystore.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, keystore / file.name)
            certificate = folder / "certificate.pem"
            settings = {
                "data_dir": str(self.data_dir),
                "server": {"enabled": True, "bootstrap_expect": 1, "encrypt": gossip_key()},
                "tls": mutual_tls(certificate, http=True),
            }
            agents = Agents(folder, self.binary, delete=[folder, self.data_dir], always_delete=not self._given_data_dir)
            stack.enter_context(agents)
            self._agent = agents.add("server", settings)
            self._agent.start()
            stack.callback(self._agent.stop, graceful=True)
            self.process = self._agent.process
            self.client = Client(self._agent.address, ca_cert=certificate, client_cert=certificate)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @property
    def log(self) -> str:
        """Return the server's log so far."""
        return self._agent.log

    def wait_for(self, condition: Callable[[], object], timeout: float = START_TIMEOUT) -> bool:
        """Wait until the condition is true. Return False on timeout, or if the server exits first."""
        is_unmet = poll(lambda: self.process.poll() is None and not condition(), timeout, pause=0.2)
        return not is_unmet and self.process.poll() is None

    def has_leader(self) -> bool:
        """Whether the server is the leader of its cluster, and serves reads."""
        try:
            return bool(self.client.leader()) and self.client.get("/v1/jobs").index is not None
        except ClusterError:
            return False

    def wait_for_leader(self, timeout: float = START_TIMEOUT) -> None:
        """Wait until the server can be used.

        Raises:
            SnapshotError: The server exited, or has no leader at the timeout.
        """
        if not self.wait_for(self.has_leader, timeout):
            raise self._agent.failure()
