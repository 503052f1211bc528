"""Jobs for the cluster with Docker. Each is a web server that tells its job, release and allocation."""

from dataclasses import dataclass, field

from tests.containers.cluster import IMAGE, until

SECOND = 10**9
#: Nomad replaces `${NAME}` in arguments, and leaves `$NAME` to the shell. Like a database, a sticky task keeps its
#: file open, and does not start if the file has another owner.
SERVE = """
cd $NOMAD_TASK_DIR
echo $NOMAD_JOB_ID $RELEASE $NOMAD_ALLOC_ID > index.html
if [ $ROWS ]; then umask 077; exec 3>> $ROWS; fi
if [ $HEALTHY = yes ]; then echo ok > health; else /bin/busybox ln -sf /run/healthy-$NOMAD_JOB_ID health; fi
exec /bin/busybox httpd -f -p $NOMAD_PORT_http -h .
"""
PREPARE = "while [ -e /run/block-$NOMAD_JOB_ID ]; do /bin/busybox sleep 1; done"


@dataclass(frozen=True)
class Job:
    """A job with one group `app`, whose main task is `server`."""

    name: str
    driver: str = "docker"
    type: str = "service"
    count: int = 1  #: A system job runs on every node instead
    node: str = ""  #: The only node that it may run on
    pool: str = "default"
    namespace: str = "default"
    port: int = 0  #: A static port. Default: a dynamic one
    bridge: bool = False  #: Whether the group has a network namespace, which takes a second container
    memory: int = 32  #: MB for each task
    sticky: bool = False
    migrate: bool = True  #: Whether a sticky disk follows its replica to another node
    local: bool = False  #: Whether the sticky data is in the task's local/, and not in alloc/data
    sidecar: bool = False
    prestart: bool = False  #: Whether a task has to finish first. With raw_exec, the file /run/block-NAME holds it
    check: bool = False  #: Whether Nomad checks /health, which an unhealthy release lacks
    distinct_hosts: bool = False
    reschedule: bool = True
    kill_timeout: int = 1  #: Seconds that a stop takes, because the first process of a container ignores the signal
    update: dict = field(default_factory=dict)  #: Settings of the block `update`

    def path(self, below=""):
        """Return its path in the API, such as `job/web/allocations?namespace=default`."""
        return f"job/{self.name}{below}?namespace={self.namespace}"

    def spec(self, release=1, *, healthy=True):
        """Return the job for Nomad's API. With raw_exec, the file /run/healthy-NAME cures an unhealthy release."""
        server = self._task("server", SERVE)
        server["Env"] = {"RELEASE": str(release), "HEALTHY": "yes" if healthy else "no"}
        if self.sticky:
            server["Env"]["ROWS"] = "${NOMAD_TASK_DIR}/rows" if self.local else "${NOMAD_ALLOC_DIR}/data/rows"
        if self.driver == "docker" and not self.bridge:
            server["Config"]["network_mode"] = "host"
        tasks = [server]
        if self.sidecar:
            sidecar = self._task("sidecar", "exec /bin/busybox sleep 365d")
            tasks.append(sidecar | {"Lifecycle": {"Hook": "prestart", "Sidecar": True}})
        if self.prestart:
            tasks.append(self._task("prepare", PREPARE) | {"Lifecycle": {"Hook": "prestart"}})

        network = {"Mode": "bridge" if self.bridge else "host"}
        network["ReservedPorts" if self.port else "DynamicPorts"] = [{"Label": "http", "Value": self.port}]
        service = {"Name": self.name, "Provider": "nomad", "PortLabel": "http"}
        if self.check:
            service["Checks"] = [{"Type": "http", "Path": "/health", "Interval": 2 * SECOND, "Timeout": 10 * SECOND}]
        group = {
            "Name": "app",
            "Count": self.count,
            "Tasks": tasks,
            "Networks": [network],
            "Services": [service],
            "EphemeralDisk": {"Sticky": self.sticky, "Migrate": self.sticky and self.migrate, "SizeMB": 50},
            "RestartPolicy": {"Attempts": 2, "Delay": 5 * SECOND, "Mode": "fail"},
        }
        quick = {"MaxParallel": 10, "MinHealthyTime": SECOND // 2, "Stagger": SECOND}
        if self.type in ("service", "system"):
            group["Update"] = quick | self.update
        if not self.reschedule:
            group["ReschedulePolicy"] = {"Attempts": 0, "Unlimited": False}

        constraints = []
        if self.node:
            constraints.append({"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": self.node})
        if self.distinct_hosts:
            constraints.append({"Operand": "distinct_hosts"})
        job = {"ID": self.name, "Type": self.type, "Namespace": self.namespace, "NodePool": self.pool}
        return {"Job": job | {"Constraints": constraints, "TaskGroups": [group]}}

    def _task(self, name, script):
        config = {"command": "/bin/busybox", "args": ["sh", "-c", script]}
        if self.driver == "docker":
            config["image"] = IMAGE
        return {
            "Name": name,
            "Driver": self.driver,
            "Config": config,
            "KillTimeout": self.kill_timeout * SECOND,
            "Resources": {"CPU": 20, "MemoryMB": self.memory},
            "LogConfig": {"Disabled": True, "MaxFiles": 1, "MaxFileSizeMB": 1},  # Saves two processes for each task.
        }


def answer(cluster, job):
    """Wait for the web server of a job, and return its address and its page."""

    def ask():
        for service in cluster.get(f"service/{job}"):
            return service["Address"], cluster.http.get(
                f"http://{service['Address']}:{service['Port']}", timeout=5
            ).text
        return None

    return until(ask, f"an answer of {job}")
