"""Try snapkit with a new Nomad release, on a small cluster that is upgraded to it in place.

    python -m tests.tools.new_release NOMAD_BINARY

It reports gaps in the schema, changes that nobody has made, and restores that don't work. A release that is newer than
snapkit knows is a finding too. The exit status is 1 if there is a finding. The agents run on loopback, and need Linux.
"""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
import textwrap
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import snapkit
from snapkit._internal.schema.types import releases
from snapkit.client.agents import inherited_environment
from snapkit.snapshot.release import format_release, is_newer_than_known
from tests.support.agents import INSTALLED, RELEASES, agent, bootstrap, release, servers, until, wait_for_leader
from tests.tools.schema_gaps import Survey

YEARLY, EVERY_FIVE_SECONDS = "0 0 1 1 *", "*/5 * * * * * *"
RECOVERED_OBJECTS = (
    *(f"jobs/default/{job}" for job in ("web", "migration", "report")),
    *("node_pools/spare", "variables/default/database", "acl_policies/read"),
)
RESTORE_SECONDS = 180  # With a release that it does not know, snapkit waits a fixed time for the newer tasks.


class Cluster:
    """A server with ACLs, and a client. Each version of the service is a process that follows a file of its own."""

    def __init__(self, stack: ExitStack, folder: Path, nomad: str):
        self.folder = folder
        (self.server,) = stack.enter_context(servers(folder, 1, nomad=nomad))
        self.token = bootstrap(self.server.address)
        self.api = snapkit.Client(self.server.address, token=self.token)
        client = {"enabled": True, "servers": [f"127.0.0.1:{self.server.ports['rpc']}"], "cpu_total_compute": 1000}
        self.client = stack.enter_context(agent(folder, "client", nomad=nomad, client=client))
        self.wait_for_client()

    def populate(self) -> None:
        self.api.put("node/pool/spare", {"Name": "spare"})
        self.api.put("acl/policy/read", {"Name": "read", "Rules": 'namespace "default" { policy = "read" }'})
        until(lambda: self.api.put("var/database", {"Items": {"host": "db"}}))  # The root key comes after the election.
        self.register("migration", ["true"], Type="batch")
        self.schedule(YEARLY)
        self.deploy(1)
        until(lambda: self.api.get("job/migration").value["Status"] == "dead")

    def register(self, name: str, command: list[str], **settings) -> None:
        config = {"command": command[0], "args": command[1:]}
        task = {"Name": "main", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 32}}
        self.api.put("jobs", {"Job": {"ID": name, "TaskGroups": [{"Name": "main", "Tasks": [task]}], **settings}})

    def schedule(self, cron: str) -> None:
        self.register("report", ["true"], Type="batch", Periodic={"Spec": cron, "SpecType": "cron"})

    def runs(self) -> dict[str, str]:
        """Return the status of each run of the periodic job."""
        return {job["ID"]: job["Status"] for job in self.api.jobs() if job["ParentID"]}

    def deploy(self, version: int) -> None:
        file = self.folder / f"web.{version}"
        file.touch()
        self.register("web", ["tail", "-f", str(file)], Update={"MaxParallel": 1, "MinHealthyTime": 10**8})
        until(lambda: self.running_versions() == [version])
        until(lambda: self.api.get("job/web").value["Stable"])

    def running_versions(self) -> list[int]:
        """Return the version of each process of the service. Nomad is not asked, because it can be wrong."""
        versions = []
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                _, is_service, version = file.read_bytes().partition(f"\0-f\0{self.folder}/web.".encode())
                if is_service:
                    versions.append(int(version.rstrip(b"\0")))
        return sorted(versions)

    def wait_for_client(self) -> None:
        until(lambda: [self.api.get("client/stats", node_id=node["ID"]) for node in self.api.nodes()])

    def restart_client(self) -> None:
        self.client.stop(graceful=True)
        self.client.start()
        self.wait_for_client()

    def upgrade(self, nomad: str) -> None:
        self.server.nomad = self.client.nomad = nomad
        self.server.stop(graceful=True)
        self.server.start()
        wait_for_leader(self.server.address)
        self.restart_client()
        until(lambda: self.api.nodes()[0]["Version"].startswith(format_release(release(nomad))))

    def lose_server(self) -> None:
        self.server.stop()
        shutil.rmtree(self.server.data)
        self.server.start()
        wait_for_leader(self.server.address)
        bootstrap(self.server.address, self.token)

    def cluster_id(self) -> str:
        with self.api.snapshot() as state:
            return state.meta.cluster_id

    def save(self, name: str) -> Path:
        """Save a snapshot as Nomad sends it, so that no check of snapkit ends the run."""
        file = self.folder / f"{name}.snap"
        file.touch(0o600)
        file.write_bytes(self.api.get_bytes("/v1/operator/snapshot"))
        return file

    def snapkit(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Run a command against this cluster. The caller's own NOMAD_* variables don't reach it."""
        settings = {"NOMAD_ADDR": self.server.address, "NOMAD_TOKEN": self.token}
        settings["PYTHONPATH"] = str(Path(snapkit.__file__).parents[1])
        return subprocess.run(
            [sys.executable, "-m", "snapkit", *map(str, arguments)],
            env=inherited_environment() | settings,
            cwd=self.folder,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )


def is_node_attribute(description: str) -> bool:
    """Whether an action is put down to a node's agent. An upgrade does change attributes, such as `nomad.version`."""
    return "can change automatically" in description


def false_changes(cluster: Cluster, earlier: Path, later: Path) -> Iterator[str]:
    """Yield what snapkit reports although no user has written since the earlier snapshot."""
    changes = snapkit.compare(earlier, later)
    for action in changes.actions.itertuples():
        if not is_node_attribute(action.Description):
            yield f"diff: {action.Description}"
    for changed in changes.managed.itertuples():
        if changed.Table != "nodes":
            yield f"diff: {changed.Table}/{'/'.join(changed.Key)} counts as {changed.Change}."
    triage = snapkit.triage(earlier, later)
    yield from (f"triage: {finding}" for finding in triage.finding_list)
    for action in triage.other_actions.itertuples():
        if not is_node_attribute(action.What):
            yield f"triage: {action.What}"
    for step in snapkit.recover(cluster.api, earlier, RECOVERED_OBJECTS, dry_run=True).step_list:
        if step.action != "same":
            yield f"recover --dry-run: {step.obj.table}/{'/'.join(step.obj.key)} differs: {step.fields or step.note}"
    for finding in snapkit.rehearse(earlier, binary=cluster.server.nomad):
        yield f"verify --rehearse: {finding}"


def scheduled_run_faults(cluster: Cluster) -> Iterator[str]:
    cluster.schedule(EVERY_FIVE_SECONDS)
    earlier = cluster.save("before-run")
    known_runs = cluster.runs()
    until(lambda: any(status == "dead" for run, status in cluster.runs().items() if run not in known_runs))
    yield from false_changes(cluster, earlier, cluster.save("after-run"))
    cluster.schedule(YEARLY)
    until(lambda: set(cluster.runs().values()) == {"dead"})


def restore_faults(cluster: Cluster, name: str, *, is_total_loss: bool) -> Iterator[str]:
    """Update the service after a backup, restore that backup, and follow the outcome's steps."""
    cluster.deploy(1)
    backup, journal = cluster.save(name), f"{name}.jsonl"
    cluster.deploy(2)
    if is_total_loss:
        cluster.lose_server()
    restore = ("restore", "--json", "--timeout", 5)  # The loop below does the waiting.
    confirmation = ("--confirm", until(cluster.cluster_id)[:8], "--allow-changes")
    ran = cluster.snapkit(*restore, backup, *confirmation, "--journal", journal)
    deadline = time.monotonic() + RESTORE_SECONDS
    while ran.returncode == 1 and ran.stdout and time.monotonic() < deadline:
        if any(step["RestartNodes"] for step in json.loads(ran.stdout)["NextSteps"]):
            cluster.restart_client()
        ran = cluster.snapkit(*restore, "--resume", journal, "--restart-lost")
    if ran.returncode:
        yield f"The restore ends with the status {ran.returncode}: {ran.stderr}{ran.stdout}"
    elif (versions := cluster.running_versions()) != [1]:
        yield f"The restore ends with the status 0, but the service runs the versions {versions} instead of [1]."


def checks(cluster: Cluster, nomad: str) -> Iterator[tuple[str, Iterator[str]]]:
    """Yield the title and the findings of each check. A check runs while its findings are read."""
    cluster.populate()
    before = cluster.save("before-upgrade")
    cluster.upgrade(nomad)
    upgraded = cluster.save("upgraded")
    yield "Changes across the upgrade", false_changes(cluster, before, upgraded)
    yield "Changes across a scheduled run", scheduled_run_faults(cluster)
    yield "Schema", Survey([upgraded, cluster.save("used")]).differences(Survey([before]), release(nomad))
    yield "Restore on the old server", restore_faults(cluster, "old-server", is_total_loss=False)
    yield "Restore after a total loss", restore_faults(cluster, "total-loss", is_total_loss=True)


def print_findings(title: str, findings: Iterator[str]) -> int:
    """Run a check, and return the number of its findings. An error is one, and the other checks still run."""
    found = []
    try:
        found.extend(findings)  # This keeps the findings before an error.
    except (snapkit.SnapshotError, AssertionError) as error:
        found.append(f"The check did not finish. {error}")
    print(f"{title}: {'FAILED' if found else 'ok'}", flush=True)
    for finding in found:
        print(textwrap.indent(finding.strip(), "  "), flush=True)
    return len(found)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("nomad", metavar="NOMAD_BINARY")
    older = INSTALLED / RELEASES[0] / "bin" / "nomad"
    parser.add_argument("--from", dest="older", default=older, metavar="BINARY", help=f"default: Nomad {RELEASES[0]}")
    options = parser.parse_args(arguments)
    for given in (options.older, options.nomad):
        if not shutil.which(given):
            parser.error(f"{given} is not a program. `make nomad` installs older releases.")
    old, new = (str(Path(shutil.which(given)).absolute()) for given in (options.older, options.nomad))
    if release(old) > release(new):
        parser.error(f"The cluster would start on Nomad {format_release(release(old))}. Name an older one with --from.")

    print(f"Upgrading from Nomad {format_release(release(old))} to {format_release(release(new))}.", flush=True)
    unknown = [f"snapkit knows only the releases up to {releases()[-1]}."] if is_newer_than_known(release(new)) else []
    count = print_findings("Known release", iter(unknown))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="nomad", ignore_cleanup_errors=True)))
        for title, findings in checks(Cluster(stack, folder, old), new):
            count += print_findings(title, findings)
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
