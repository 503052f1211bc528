"""What really happens on the nodes: processes, HTTP answers and files. Beside it, what Nomad says."""

from contextlib import suppress
from dataclasses import dataclass

import requests

from tests.containers.cluster import DATA_DIR

ROWS = ("alloc/data/rows", "server/local/rows")  # the file of a sticky disk, in the directory of its allocation


@dataclass(frozen=True, order=True)
class Task:
    """The first process of a task."""

    job: str
    name: str
    node: str
    alloc: str
    pid: int
    release: int = 0
    port: int = 0
    replica: str = ""  #: The name of its allocation, such as `web.app[1]`


@dataclass(frozen=True)
class World:
    tasks: frozenset  #: Each `Task` that runs
    answering: frozenset  #: The tasks whose web server answers as itself, and is healthy
    containers: frozenset  #: The allocations that have a running container, if only for their network
    rows: dict  #: By the directory of an allocation, the lines on its sticky disk
    allocs: dict  #: By ID, the allocations that Nomad lists
    addresses: tuple  #: The registrations of services that Nomad lists
    nodes: tuple  #: The nodes that Nomad lists

    def servers(self, job):
        """Return the main tasks of a job."""
        return sorted(task for task in self.tasks if task.job == job and task.name == "server")

    def answers(self, job):
        return [task for task in self.servers(job) if task in self.answering]

    def table(self):
        """Return a line for each job, with its allocations. Those that have ended and have no process are left out."""
        cells = {}
        for task in sorted(self.tasks):
            if task.alloc not in self.allocs and task.name == "server":
                cells.setdefault(task.job, []).append(self._cell(task.alloc, task.node, "UNKNOWN TO NOMAD"))
        for alloc in sorted(self.allocs.values(), key=lambda alloc: alloc["CreateIndex"]):
            of_job = cells.setdefault(alloc["JobID"], [])
            has_process = any(task.alloc == alloc["ID"] for task in self.tasks)
            if has_process or (alloc["DesiredStatus"], alloc["ClientStatus"]) != ("stop", "complete"):
                status = f"{alloc['DesiredStatus']}/{alloc['ClientStatus']}"
                of_job.append(self._cell(alloc["ID"], alloc["NodeName"], status))
        return "\n".join(f"  {job:24} {' | '.join(cells[job])}" for job in sorted(cells))

    def _cell(self, alloc, node, status):
        words = [alloc[:8], node, status]
        servers = [task for task in self.tasks if task.alloc == alloc and task.name == "server"]
        for task in servers:
            words.append(f"r{task.release}" if task in self.answering else f"r{task.release} unhealthy")
        if not servers:
            words.append("NO PROCESS")
        if alloc in self.rows:
            words.append(f"rows={len(self.rows[alloc])}")
        return " ".join(words)


def observe(cluster):
    """Look at all nodes. This changes nothing, and wakes no client."""
    tasks = set()
    containers = set()
    rows = {}
    for node in cluster.nodes.values():
        tasks.update(tasks_on(node))
        containers.update(name[-36:] for name in node.sh("docker ps --format '{{.Names}}'").split())
        rows.update(_rows_on(node))
    answering = {task for task in tasks if task.name == "server" and _answers(cluster, task)}
    allocs = {alloc["ID"]: alloc for alloc in cluster.get("allocations?namespace=*&task_states=false")}
    addresses = []
    for namespace in cluster.get("services?namespace=*"):
        for service in namespace["Services"]:
            addresses += cluster.get(f"service/{service['ServiceName']}?namespace={namespace['Namespace']}")
    nodes = tuple(cluster.get("nodes"))
    return World(frozenset(tasks), frozenset(answering), frozenset(containers), rows, allocs, tuple(addresses), nodes)


def _rows_on(node):
    rows = {}
    for directory in node.path(f"{DATA_DIR}/alloc").glob("*"):
        for file in ROWS:
            with suppress(OSError):
                rows[directory.name] = (directory / file).read_text().splitlines()
    return rows


def all_tasks(cluster):
    return {task for node in cluster.nodes.values() for task in tasks_on(node)}


def tasks_on(node):
    """Return the tasks of a node, from its table of processes."""
    found = {}
    parents = {}
    for process in node.path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # It has just ended.
            if not (process / "cmdline").read_bytes().startswith(b"/bin/busybox\0"):
                continue
            pairs = (process / "environ").read_text(errors="replace").split("\0")
            env = dict(pair.split("=", 1) for pair in pairs if "=" in pair)
            if "NOMAD_ALLOC_ID" not in env:
                continue
            pid = int(process.name)
            parents[pid] = int((process / "stat").read_text().rpartition(")")[2].split()[1])
            names = env["NOMAD_JOB_ID"], env["NOMAD_TASK_NAME"]
            numbers = int(env.get("RELEASE", 0)), int(env.get("NOMAD_HOST_PORT_http", 0))
            found[pid] = Task(*names, node.name, env["NOMAD_ALLOC_ID"], pid, *numbers, env["NOMAD_ALLOC_NAME"])
    return [task for pid, task in found.items() if parents[pid] not in found]  # httpd forks for each request


def _answers(cluster, task):
    url = f"http://{cluster.nodes[task.node].ip}:{task.port}"
    try:
        page = cluster.http.get(url, timeout=10).text
        is_healthy = cluster.http.get(f"{url}/health", timeout=10).ok
    except requests.RequestException:
        return False
    return is_healthy and page.split() == [task.job, str(task.release), task.alloc]
