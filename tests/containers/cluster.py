"""A Nomad cluster whose clients have real Docker engines. It needs root and Debian's `PACKAGES`, and no network.

    with container_cluster(folder, "1.11.3") as cluster:
        one, two = cluster.add_nodes({"one": {}, "two": {"node_class": "edge", "meta": {"rack": "b"}}})
        cluster.nomad("job", "run", "-detach", "-", stdin=job_file)  # with image = "busybox:1"
        until(lambda: "server-" in one.sh("docker ps"))
        cluster.get("allocations")
        cluster.save(folder / "backup.snap")
        one.restart_agent()
        cluster.remove_node("two")
        cluster.replace_server()

Inside the block, the calling thread is in the cluster's own network, with all threads and processes that it starts. It
reaches the server at `cluster.address` and the nodes at `node.ip`, and nothing else. Several clusters can run at once.
When the block ends, or this process is killed, only the logs and configurations in `folder` are left.

There is one server, and ACLs are on. Each node has one address, because Nomad gives a static port out once for each
address. It has the drivers docker, exec and raw_exec, and bridge networking. There is no registry: `node.add_image()`
gives the one image, `IMAGE`, more names, and the pull of any other name fails. In the image and in the chroot of exec,
/bin has busybox with its commands, such as sh and httpd. Tasks of all three drivers can run /bin/busybox.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from itertools import count
from pathlib import Path

import pytest
import requests

from snapkit.client.agents import merged
from tests.containers import keeper
from tests.containers.machine import ENVIRONMENT, TIMEOUT, Machine
from tests.support.agents import NO_DISK_LIMITS, RELEASES, installed

#: The Debian packages, each with a file that shows that it is installed.
PACKAGES = {
    "docker.io": "/usr/sbin/dockerd",
    "containernetworking-plugins": "/usr/lib/cni/bridge",
    "iptables": "/usr/sbin/iptables",
    "iproute2": "/bin/ip",
    "busybox-static": "/usr/share/doc/busybox-static",
    "jq": "/usr/bin/jq",  # for the recipe in the manual
}
IMAGE = "busybox:1"
DATA_DIR = "/var/lib/nomad"  # of every agent, on its machine
SUBNET = "192.0.2"  # reserved for documentation
SERVER_IP = f"{SUBNET}.1"
CNI_PLUGINS = ("bridge", "firewall", "host-local", "loopback", "portmap")
#: Without one of these, Nomad uses no cgroup v2, and its driver exec is unhealthy.
CONTROLLERS = ("cpuset", "cpu", "io", "memory", "pids")

AGENT = {
    "data_dir": DATA_DIR,
    "disable_update_check": True,
    "acl": {"enabled": True},
    "consul": {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False},
}
#: On a busy machine, a heartbeat can be late.
SERVER = {"enabled": True, "bootstrap_expect": 1, "heartbeat_grace": "2m"}
CLIENT = {
    "enabled": True,
    "servers": [SERVER_IP],
    "server_join": {"retry_join": [SERVER_IP], "retry_interval": "1s"},
    "network_interface": "eth0",
    "cpu_total_compute": 8000,
    "memory_total_mb": 8192,
    "gc_max_allocs": 1000,
    **NO_DISK_LIMITS,
    "cni_path": "/opt/cni/bin",
    "chroot_env": {"/opt/image/bin": "/bin", "/opt/image/etc": "/etc"},
    "options": {
        "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
        "driver.allowlist": "docker,exec,raw_exec",
    },
}
DOCKER = {"endpoint": "unix:///run/docker.sock", "infra_image": IMAGE, "gc": [{"image": False}]}


@cache
def obstacle():
    """Return the reason why this machine can't run the cluster, or None."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "the cluster with Docker needs root on Linux"
    if missing := [package for package, file in PACKAGES.items() if not Path(file).exists()]:
        return f"the cluster with Docker needs Debian's packages {', '.join(missing)}"
    if subprocess.run(["unshare", *keeper.NAMESPACES, "--fork", "true"], capture_output=True, check=False).returncode:
        return "the cluster with Docker needs the right to create namespaces"
    return cgroup_obstacle()


def cgroup_obstacle():
    if not os.access(keeper.ROOT if keeper.has_only_v2() else keeper.ROOT / "freezer", os.W_OK):
        return f"the cluster with Docker needs writable cgroups in {keeper.ROOT}"
    if keeper.has_only_v2():
        file = keeper.ROOT / "cgroup.subtree_control"
        enabled = file.read_text().split()
        if missing := [controller for controller in CONTROLLERS if controller not in enabled]:
            return f"the cluster with Docker needs the cgroup controllers {', '.join(missing)} in {file}"
    return None


def until(condition, what="a condition", seconds=TIMEOUT):
    """Wait for a condition, and return its value. A request that fails counts as "not yet"."""
    ends = time.monotonic() + seconds
    while True:
        with suppress(requests.RequestException):
            if value := condition():
                return value
        assert time.monotonic() < ends, f"waited {seconds} s for {what}"
        time.sleep(0.3)


@contextmanager
def container_cluster(folder, release=RELEASES[0], **server):
    """Start a server, and return its `Cluster`, which has no node yet. Skip the test if something is missing.

    `server` has settings for the block `server` of Nomad's configuration, such as `heartbeat_grace="5s"`.
    """
    if reason := obstacle():
        pytest.skip(reason)
    nomad = Path(installed(release)).resolve()
    with ExitStack() as stack:
        yield Cluster(Path(folder).resolve(), nomad, SERVER | server, stack)


class Cluster:
    """The server and the nodes. `container_cluster()` starts one."""

    address = "http://127.0.0.1:4646"

    def __init__(self, folder, nomad, server, stack):
        self.folder = folder
        self.binary = nomad
        self.nodes = {}  #: Each `Node` by its name
        self.token = ""  #: The management token that all methods use
        self._stack = stack
        self._numbers = count(11)
        self._settings = server
        self.server = Machine("server", folder / "server")  #: It also has the switch that connects the nodes
        stack.callback(self.server.close)
        self.server.boot(nomad)
        self.server.sh(f"ip link add lan type bridge; ip address add {SERVER_IP}/24 dev lan; ip link set lan up")
        self.server.sh("ip link set lan address 02:00:00:00:00:01")  # Else it changes with the nodes.
        stack.enter_context(self.server.network())
        self.http = stack.enter_context(requests.Session())  #: For requests to tasks. It uses no proxy
        self.http.trust_env = False
        self.http.headers["Connection"] = "close"
        self._start_server()

    def _start_server(self):
        addresses = {"bind_addr": SERVER_IP, "addresses": {"http": f"127.0.0.1 {SERVER_IP}"}}
        config = AGENT | addresses | {"name": "server", "advertise": {"http": SERVER_IP}, "server": self._settings}
        (self.server.folder / "agent.json").write_text(json.dumps(config))
        self._agent = self.server.start("agent", "/srv/bin/nomad agent -config /srv/agent.json")
        self.token = str(uuid.uuid4())
        until(lambda: self.get("status/leader"), "a leader")
        until(lambda: self.put("acl/bootstrap", {"BootstrapSecret": self.token}), "the first token")
        until(lambda: self.get("operator/keyring/keys"), "the root key")

    def replace_server(self):
        """Lose the server with its disk, and start an empty one at its address. `token` is then a new token.

        After you restore a backup, set `token` to the backup's token again.
        """
        self.server.sh("kill -KILL $(cat /run/agent.pid)")
        self._agent.wait(TIMEOUT)
        self.server.sh(f"rm -r {DATA_DIR}")
        self._start_server()

    def add_nodes(self, nodes):
        """Start nodes at the same time, and return them when they are ready.

        `nodes` has, by name, the settings for the block `client`: `meta`, `node_class`, `node_pool`, `host_volume`.
        Two keys are no such settings. `docker=False` leaves the engine out, so that the node lacks the attribute
        `driver.docker`. `agent` has other blocks of the configuration, such as `{"datacenter": "dc2"}`.
        """
        added = []
        for name, settings in nodes.items():
            assert name not in self.nodes
            number = next(self._numbers)
            folder = self.folder / name
            if folder.exists():  # An earlier node had this name.
                folder = self.folder / f"{name}-{number}"
            node = Node(self, name, folder, number, settings)
            self._stack.callback(node.close)
            self.nodes[name] = node
            added.append(node)
        pool = ThreadPoolExecutor(len(added))
        try:
            list(pool.map(Node.join, added))
        finally:
            pool.shutdown(wait=False)  # After Ctrl-C, the threads fail as soon as their machines are gone.
        return added

    def remove_node(self, name):
        """Switch a node off, without a drain. The server lists it as down after `heartbeat_grace`."""
        self.nodes.pop(name).close()

    def request(self, method, path, body=None):
        """Call Nomad's API, and return the response, whatever its status. `path` follows `/v1/`."""
        url = f"{self.address}/v1/{path}"
        return self.http.request(method, url, json=body, headers={"X-Nomad-Token": self.token}, timeout=60)

    def _json(self, method, path, body=None):
        response = self.request(method, path, body)
        if not response.ok:
            raise requests.HTTPError(f"{method} {path}: {response.status_code} {response.text}", response=response)
        return response.json() if response.content else None

    def get(self, path):
        return self._json("GET", path)

    def put(self, path, body=None):
        return self._json("PUT", path, body)

    def delete(self, path):
        return self._json("DELETE", path)

    @property
    def environment(self):
        """The environment of an operator's shell, with `nomad` and `snapkit` in its PATH."""
        folders = [str(self.binary.parent), str(Path(sys.executable).parent), ENVIRONMENT["PATH"]]
        nomad = {"NOMAD_ADDR": self.address, "NOMAD_TOKEN": self.token, "NOMAD_BIN": str(self.binary)}
        return nomad | {"PATH": os.pathsep.join(folders), "HOME": str(self.folder), "LANG": "C.UTF-8"}

    def nomad(self, *words, stdin="", check=True):
        """Run the `nomad` command, and return its output with its errors. With `check`, it must succeed."""
        done = subprocess.run(
            [self.binary, *words],
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self.environment,
            text=True,
            timeout=TIMEOUT,
            check=False,
        )
        assert done.returncode == 0 or not check, f"nomad {shlex.join(words)}\n{done.stdout}"
        return done.stdout

    def save(self, path):
        """Save a snapshot, and return its path."""
        response = self.request("GET", "operator/snapshot")
        response.raise_for_status()
        path.touch(mode=0o600)
        path.write_bytes(response.content)
        return path


class Node(Machine):
    """A machine with a Docker engine and a Nomad client. `sh()` runs commands on it, such as `docker ps`."""

    def __init__(self, cluster, name, folder, number, settings):
        super().__init__(name, folder)
        self.ip = f"{SUBNET}.{number}"
        self.id = ""  #: Nomad's ID of the node
        self._cluster = cluster
        self._link = f"node{number}"
        self._agent = None
        client = dict(settings)
        self._has_docker = client.pop("docker", True)
        others = client.pop("agent", {})
        plugins = [{"docker": {"config": [DOCKER]}}, {"raw_exec": {"config": [{"enabled": True}]}}]
        own = {"name": name, "bind_addr": self.ip, "client": merged(CLIENT, client), "plugin": plugins}
        self.config = merged(AGENT | own, others)  #: The agent's configuration. A change applies at its next start

    def join(self):
        """Boot, connect to the server's network, and start the engine and the agent."""
        self.boot(self._cluster.binary)
        # This runs on the host, where the node's process has this ID.
        switch = f"--net=/proc/{self._cluster.server.pid}/ns/net"
        cable = f"ip link add {self._link} up master lan type veth peer name eth0 netns {self.pid}"
        subprocess.run(["nsenter", switch, *cable.split()], env=ENVIRONMENT, check=True)
        self.sh(f"ip link set eth0 addrgenmode none; ip address add {self.ip}/24 dev eth0; ip link set eth0 up")
        self._install_files()
        if self._has_docker:
            self.start_docker()
            self.sh(f"""tar -C /opt/image -c . | docker import -c 'CMD ["/bin/sleep", "365d"]' - {IMAGE}""")
        self.start_agent()

    def _install_files(self):
        image = self.path("/opt/image")
        for folder in ("bin", "etc", "tmp"):
            (image / folder).mkdir(parents=True)
        shutil.copy("/bin/busybox", image / "bin")
        for command in self.sh("busybox --list").split():
            if command != "busybox":
                (image / "bin" / command).symlink_to("busybox")
        (image / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n")
        # Nomad ignores a plugin that tells no version, and Debian's builds tell none.
        plugins = self.path(CLIENT["cni_path"])
        plugins.mkdir(parents=True)
        for name in CNI_PLUGINS:
            script = f'#!/bin/sh\n[ "$CNI_COMMAND" ] && exec /usr/lib/cni/{name}\necho "CNI {name} plugin v1.1.1"\n'
            (plugins / name).write_text(script)
            (plugins / name).chmod(0o755)

    def start_docker(self):
        """Start the engine. To stop it, run `kill $(cat /run/engine.pid)` on the node."""
        self.start("engine", "dockerd --host unix:///run/docker.sock")
        until(lambda: self.sh("docker version >/dev/null 2>&1 && echo up", check=False), f"Docker on {self.name}")

    def add_image(self, *names):
        """Give `IMAGE` more names, such as `shop/web:2`. Avoid the tag `latest`, which Nomad always pulls."""
        for name in names:
            self.sh(f"docker tag {IMAGE} {shlex.quote(name)}")

    def start_agent(self, *, wait=True):
        """Start the agent with `config`. With `wait`, return when the server reaches it, and lists it as ready."""
        (self.folder / "agent.json").write_text(json.dumps(self.config))
        self._agent = self.start("agent", "/srv/bin/nomad agent -config /srv/agent.json")
        if wait:
            until(self.is_ready, f"the agent of {self.name}")

    def stop_agent(self, signal="INT"):
        """Stop the agent, by default as systemd does. Its tasks keep running, unless it drains."""
        self.sh(f"kill -{signal} $(cat /run/agent.pid)")
        self._agent.wait(TIMEOUT)

    def restart_agent(self, *, wait=True, signal="INT"):
        self.stop_agent(signal)
        self.start_agent(wait=wait)

    def is_ready(self):
        log = self.folder / "agent.log"
        assert self._agent.poll() is None, f"the agent of {self.name} has ended:\n{log.read_text()[-2000:]}"
        with suppress(FileNotFoundError):
            self.id = self.path(f"{DATA_DIR}/client/client-id").read_text().strip()
        if not self.id:
            return False
        self._cluster.http.get(f"http://{self.ip}:4646/v1/agent/health", timeout=30).raise_for_status()
        self._cluster.get(f"client/stats?node_id={self.id}")
        return self._cluster.get(f"node/{self.id}")["Status"] == "ready"
