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

import base64
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Self

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.errors import SnapshotError
from snapkit.files import temporary_folder

LOOPBACK = "127.0.0.1"
NOWHERE = f"{LOOPBACK}:1"  # an address on which nothing listens
START_TIMEOUT = 60.0  # seconds until a server has a leader
GUARD = Path(__file__).with_name("guard.py")
#: The only environment variables that the server inherits. Others, such as CONSUL_*, could point it to other systems.
INHERITED = ("PATH", "HOME", "LANG", "TZ", "GOMAXPROCS", "GOMEMLIMIT")


def find_nomad(binary: str | os.PathLike[str] | None = None) -> str:
    """Return the path of a Nomad binary: the given one, or the one in NOMAD_BIN or on PATH."""
    name = os.fspath(binary or os.environ.get("NOMAD_BIN") or "")
    path = shutil.which(name or "nomad")
    if path is None:
        message = "No Nomad binary was found in PATH"
        if name:
            message = f"The Nomad binary {name} does not exist"
        raise SnapshotError(message, "", "Set NOMAD_BIN to its path, such as /usr/local/bin/nomad")
    return path


def read_version(nomad: str) -> str:
    """Return the first line that `nomad version` prints, such as `Nomad v2.0.5`. Empty if the program does not run."""
    try:
        output = subprocess.run([nomad, "version"], capture_output=True, text=True, timeout=60, check=False).stdout
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return output.partition("\n")[0]


def free_ports(count: int) -> list[int]:
    """Return unused ports on 127.0.0.1."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for sock in sockets:
            sock.bind((LOOPBACK, 0))
        return [sock.getsockname()[1] for sock in sockets]


class IsolatedServer:
    """A running Nomad server that is isolated from all other systems and users. Leave the `with` block to stop it."""

    client: Client  #: A client with the only certificate that the server accepts
    process: subprocess.Popen[bytes]  #: The guard process of `nomad agent`. It exits with the agent
    folder: Path  #: A private directory that is deleted when the server stops
    data_dir: Path  #: The server's data directory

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

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.folder = folder = stack.enter_context(temporary_folder(self._parent))
            self._log = folder / "server.log"
            self.data_dir = Path(self._given_data_dir or folder / "data").absolute()
            for file in self._key_files:
                keystore = self.data_dir / "server" / "keystore"
                keystore.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, keystore / file.name)
            certificate = folder / "certificate.pem"
            certificate.write_bytes(_certificate())
            http, rpc, serf = free_ports(3)
            config = folder / "config.json"
            config.write_text(json.dumps(self._config(certificate, http, rpc, serf)))
            environment = {name: os.environ[name] for name in INHERITED if name in os.environ}
            directories = json.dumps([str(folder), str(self.data_dir)])
            with self._log.open("wb") as log:
                self.process = subprocess.Popen(
                    [sys.executable, "-I", "-S", str(GUARD), directories, self.binary, "agent", "-config", str(config)],
                    stdin=subprocess.PIPE,
                    stdout=log,
                    stderr=log,
                    env=environment | {"TMPDIR": str(folder)},  # servers spool snapshots there
                    start_new_session=True,  # a signal to this process group must not kill the guard
                )
            stack.callback(self.process.communicate, b".")  # tells the guard to stop the server
            self.client = Client(f"https://{LOOPBACK}:{http}", ca_cert=certificate, client_cert=certificate)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _config(self, certificate: Path, http: int, rpc: int, serf: int) -> dict[str, Any]:
        no_discovery = {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False}
        return {
            "data_dir": str(self.data_dir),
            "bind_addr": LOOPBACK,
            "advertise": dict.fromkeys(("http", "rpc", "serf"), LOOPBACK),
            "ports": {"http": http, "rpc": rpc, "serf": serf},
            "server": {
                "enabled": True,
                "bootstrap_expect": 1,
                "encrypt": base64.b64encode(
                    secrets.token_bytes(32)
                ).decode(),  # prevents others from joining the gossip pool
            },
            "tls": {
                "http": True,
                "rpc": True,
                "verify_https_client": True,
                **dict.fromkeys(("ca_file", "cert_file", "key_file"), str(certificate)),
            },
            "consul": no_discovery | {"address": NOWHERE},  # by default a server registers itself in the local Consul
            "vault": {"enabled": False, "address": f"http://{NOWHERE}"},
            "disable_update_check": True,
        }

    @property
    def log(self) -> str:
        """Return the server's log so far."""
        return self._log.read_text(errors="replace")

    def wait_for(self, condition: Callable[[], object], timeout: float = START_TIMEOUT) -> bool:
        """Wait until the condition is true. Return False on timeout, or if the server exits first."""
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline and self.process.poll() is None:
            if condition():
                return True
            time.sleep(0.2)
        return False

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
            last = (self.log.strip().splitlines() or ["it logged nothing"])[-1]
            message = f"The Nomad server {self.binary} did not start ({last})"
            raise SnapshotError(message, "", f"Run `{self.binary} agent -dev` to see why")


def _certificate() -> bytes:
    """Return a new self-signed certificate with its key, as PEM. Server and client both use it, and trust no other."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "snapkit")])
    now = datetime.now(UTC)
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(hours=1))
        .not_valid_after(now + timedelta(days=7))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(IPv4Address(LOOPBACK))]), critical=False)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return certificate.public_bytes(pem) + secret
