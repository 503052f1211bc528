"""Starts real Nomad agents on loopback. The drill, the practice cluster and the tests all start theirs here.

    with Agents(folder, find_nomad()) as agents:
        server = agents.add("one", {"server": {"enabled": True, "bootstrap_expect": 1}})
        server.start()

The agents contact no Consul, Vault, Docker or cloud metadata service. When the block ends or this process is killed,
guard.py ends them with their executors and tasks.
"""

from __future__ import annotations

import base64
import json
import os
import secrets
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Self

from snapkit._internal.files import folder_in_use
from snapkit._internal.parameters import normalize_arguments
from snapkit.client.guard import DELETE, KEEP
from snapkit.errors import SnapshotError

LOOPBACK = "127.0.0.1"
GUARD = Path(__file__).with_name("guard.py")
MARK = "SNAPKIT_AGENTS"  # in the environment of everything that an agent starts
#: The only environment variables that an agent inherits. Others, such as CONSUL_*, could point it to other systems.
INHERITED = ("PATH", "HOME", "LANG", "TZ", "GOMAXPROCS", "GOMEMLIMIT", "NOMAD_LICENSE", "NOMAD_LICENSE_PATH")
PORT_NAMES = ("http", "rpc", "serf")
PORTS = range(20000, 32000)  # below those that the kernel gives to outgoing connections
STOP_TIMEOUT = 10.0  # seconds between SIGTERM and SIGKILL
#: Other fingerprints and drivers would connect to cloud metadata addresses, or to the machine's Docker socket.
_CLIENT = {
    "client": {
        "network_interface": "lo" if sys.platform == "linux" else "lo0",
        "options": {
            "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault,cni",
            "driver.allowlist": "raw_exec",
        },
    },
    "plugin": [{"raw_exec": {"config": [{"enabled": True}]}}],
}


def merged(defaults: Mapping[str, Any], settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration with these settings, also inside blocks."""
    result = dict(defaults)
    for name, value in settings.items():
        is_block = isinstance(value, dict) and isinstance(defaults.get(name), dict)
        result[name] = merged(defaults[name], value) if is_block else value
    return result


@dataclass
class Agent:
    """A server, a client or both. It keeps its data and its ports when it is stopped and started."""

    name: str
    address: str  #: Its HTTP address
    config: Path  #: Its configuration file. The log is beside it
    nomad: str  #: Its binary
    environment: dict[str, str] = field(repr=False)
    process: subprocess.Popen[bytes] = field(init=False, repr=False)  #: The latest one

    @property
    def is_running(self) -> bool:
        """Whether its process is alive."""
        return hasattr(self, "process") and self.process.poll() is None

    @property
    def data(self) -> Path:
        """The data directory."""
        return Path(json.loads(self.config.read_text())["data_dir"])

    @property
    def ports(self) -> dict[str, int]:
        """The ports `http`, `rpc` and `serf`."""
        return dict(json.loads(self.config.read_text())["ports"])

    @property
    def log(self) -> str:
        """The output of all its runs so far."""
        return self.config.with_suffix(".log").read_text(errors="replace")

    def start(self) -> None:
        """Start the agent, unless it is running."""
        if self.is_running:
            return
        command = [self.nomad, "agent", "-config", str(self.config)]
        with self.config.with_suffix(".log").open("ab") as log:
            try:
                self.process = subprocess.Popen(
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env=self.environment,
                    start_new_session=True,  # Ctrl-C and "Interrupt Kernel" signal the whole process group
                )
            except OSError as error:
                message = f"The Nomad binary {self.nomad} can't be run ({error.strerror})"
                raise SnapshotError(message, "", "Use a binary for this machine") from error

    @normalize_arguments
    def stop(self, *, graceful: bool = False) -> None:
        """End the agent, by default like a crash. The tasks of a client keep running."""
        if not self.is_running:
            return
        if graceful:
            self.process.terminate()
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(STOP_TIMEOUT)
        self.process.kill()
        self.process.wait()

    def failure(self) -> SnapshotError:
        """Return the error for an agent that did not start, with the end of its log."""
        lines = [line.strip() for line in self.log.strip().splitlines()]
        # Nomad prints its buffered log after the error.
        errors = [line for line in lines if line.startswith("==> Error")]
        reason = " ".join(errors[-1:] or lines[-1:]) or "it logged nothing"
        role = self.name.partition("-")[0]
        return SnapshotError(f"The Nomad {role} {self.nomad} did not start ({reason})")


class Agents:
    """The agents in one directory. Leave the `with` block to end all their processes."""

    def __init__(
        self,
        folder: Path,
        nomad: str,
        *,
        temporary: Path | None = None,
        delete: Sequence[Path] = (),
        always_delete: bool = False,
    ) -> None:
        """Start nothing yet.

        Args:
            folder: The directory for configurations, logs and data directories.
            nomad: The binary.
            temporary: The agents' TMPDIR, for spooled snapshots and the sockets of plugins. Default: `folder`.
            delete: The directories to delete if this process is killed.
            always_delete: Whether the guard also deletes them when the block ends. A kernel can't rely on doing
                that itself: Jupyter terminates it 2.5 seconds after it has asked for a shutdown.
        """
        self.folder = folder
        self.nomad = nomad
        self._mark = secrets.token_hex(16)
        self._temporary = temporary or folder
        self._delete = delete
        self._last_order = DELETE if always_delete else KEEP
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        (self._closed_port,) = self.reserve_ports(1)
        arguments = [f"{MARK}={self._mark}", self.folder.resolve(), *self._delete]
        with folder_in_use(self.folder) as folder_lock:
            guard = subprocess.Popen(
                [sys.executable, "-I", "-S", GUARD, *map(str, arguments)],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                pass_fds=[folder_lock],  # the guard still needs the folder after this process is killed
                start_new_session=True,  # a signal to this process group must not kill the guard
            )
        self._stack.callback(guard.communicate, self._last_order)
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def reserve_ports(self, count: int) -> range:
        """Return consecutive unused ports. On Linux, no other snapkit takes them, even while an agent is stopped."""
        for _ in range(100):
            first = secrets.choice(PORTS[:-count])
            ports = range(first, first + count)
            with suppress(OSError), ExitStack() as sockets:
                for port in ports:
                    holder = sockets.enter_context(socket.socket())
                    holder.bind((LOOPBACK, port))
                    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # lets Nomad listen on it
                if sys.platform == "linux":
                    self._stack.enter_context(sockets.pop_all())
                return ports
        raise SnapshotError(f"{LOOPBACK} has no free ports from {PORTS[0]} to {PORTS[-1]}", "", "Check the interface")

    def new_ports(self) -> dict[str, int]:
        """Return the block `ports` for an agent."""
        return dict(zip(PORT_NAMES, self.reserve_ports(len(PORT_NAMES)), strict=True))

    def add(self, name: str, settings: Mapping[str, Any]) -> Agent:
        """Configure an agent, without starting it. `settings` are blocks of Nomad's configuration."""
        nowhere = f"{LOOPBACK}:{self._closed_port}"  # An agent asks Consul for its version, whatever else is off.
        no_discovery = {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False}
        defaults = {
            "name": name,
            "data_dir": str(self.folder / name),
            "bind_addr": LOOPBACK,
            "advertise": dict.fromkeys(PORT_NAMES, LOOPBACK),
            "ports": settings.get("ports") or self.new_ports(),
            "consul": no_discovery | {"address": nowhere},
            "vault": {"enabled": False, "address": f"http://{nowhere}"},
            "disable_update_check": True,
        }
        config = merged(defaults | _CLIENT, settings)
        file = self.folder / f"{name}.json"
        file.write_text(json.dumps(config))
        scheme = "https" if config.get("tls", {}).get("http") else "http"
        address = f"{scheme}://{LOOPBACK}:{config['ports']['http']}"
        environment = inherited_environment() | {MARK: self._mark, "TMPDIR": str(self._temporary)}
        environment["DOCKER_HOST"] = f"tcp://{nowhere}"  # The Docker plugin connects even if the driver is not allowed.
        agent = Agent(name, address, file, self.nomad, environment)
        self._stack.callback(agent.stop)
        return agent


def inherited_environment() -> dict[str, str]:
    """Return the part of this process's environment that a Nomad process gets."""
    return {name: os.environ[name] for name in INHERITED if name in os.environ}


def gossip_key() -> str:
    """Return a new key for `server.encrypt`, which prevents others from joining the gossip pool."""
    return base64.b64encode(secrets.token_bytes(32)).decode()


def mutual_tls(certificate: Path, *, http: bool) -> dict[str, Any]:
    """Write a new certificate, and return the block `tls` that requires it for RPC, and optionally for HTTP."""
    certificate.write_bytes(_create_certificate())
    files = dict.fromkeys(("ca_file", "cert_file", "key_file"), str(certificate))
    return {"rpc": True, "http": http, "verify_https_client": http, **files}


def _create_certificate() -> bytes:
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
