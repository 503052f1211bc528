"""Plays the person on call for a practice cluster, who runs the copies of the runbooks through papermill."""

from __future__ import annotations

import inspect
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from snapkit import Client, PracticeCluster, SnapshotError
from snapkit.training.game_day.disasters import DISASTERS
from snapkit.training.game_day.workload import GREETING
from tests.runbooks.running import RUNBOOKS, papermill
from tests.support.agents import until

PATIENCE = 120  # seconds that a check or a step may wait on a busy machine
CALL = re.compile(r"`(cluster\.\w+\([^`]*\))` in section 3 of the notebook game-day")
_PROHIBITIONS = re.compile(r"(and not|Don't run) `systemctl`")
_ON_A_REAL_MACHINE = re.compile(
    r"systemctl|systemd|journalctl|\b(ssh|sudo|kill|chown|mv) |/(opt|etc)/nomad"
    r"|\$\{?DATA_DIR|procedures\.md|\(464[67]\)"
)
_WITHOUT_ADDRESS = re.compile(
    r"(?<![\w/.-])(nomad (?!operator (snapshot inspect|raft info))[a-z-]|snapkit (restore|recover|diff) [-/'A-Z])"
)


def assert_fits_the_practice_cluster(text):
    """Assert that no instruction in a text could reach a real agent, and that each call on `cluster` exists."""
    lines = _PROHIBITIONS.sub("", text).splitlines()
    assert not (wrong := list(filter(_ON_A_REAL_MACHINE.search, lines))), wrong
    for command in text.replace("&&\n", "&& ").splitlines():
        if _WITHOUT_ADDRESS.search(command):
            assert re.search(r"(NOMAD_ADDR|-address)=(https?://127\.0\.0\.1:|\"\$\{TEMPORARY:\?)", command), command
    for name in re.findall(r"`(?:print\()?cluster\.(\w+)", text):
        assert hasattr(PracticeCluster, name), name
    for call in CALL.findall(text):
        name, _, arguments = call.removeprefix("cluster.").partition("(")
        eval(f"bind(None, {arguments}", {"bind": inspect.signature(getattr(PracticeCluster, name)).bind})


def _event_lines(stub):
    yield f"{stub['ID']} {stub['Name']} on {stub['NodeName']}: {stub['DesiredStatus']}, {stub['ClientStatus']}"
    for name, task in (stub["TaskStates"] or {}).items():
        yield f"  {name} {task['State']}: {[(event['Type'], event['Time']) for event in task['Events'] or ()]}"


class Player:
    """The person on call."""

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.folder = folder
        self.secrets = {GREETING, cluster.token}

    @property
    def api(self):
        return Client.from_env(self.cluster.environment)

    def cluster_id(self):
        with self.api.snapshot() as live:
            return live.meta.cluster_id[:8]

    def pids(self, job):
        return {process.pid for process in self.cluster.processes() if process.job == job}

    def suffer(self, disaster, problem):
        """Cause a disaster, and return the alert. The check must name this problem."""
        alert = self.cluster.cause(disaster)
        *story, links = alert.details
        assert all(Path(url).is_file() for _, url, _ in links.links)
        assert disaster not in f"{alert.text} {story}", "a surprise must not give its name away"
        assert not any(description for _, _, description in links.links)
        assert DISASTERS[disaster].runbook in alert.hints[-1]
        assert not any(hint in repr(alert) for hint in alert.hints)
        assert alert._repr_html_().count("<details>") == len(alert.hints)
        assert_fits_the_practice_cluster("\n".join([repr(alert), *alert.hints]))
        self.copies = Path(links.links[0][1]).parent
        self.still_has(problem)
        return repr(alert)

    @contextmanager
    def keeping_evidence(self):
        """If the block fails, keep the agents' logs and the allocations' events, and print them for the log of CI."""
        try:
            yield
        except BaseException:
            evidence = {f"{name}.log": agent.log for name, agent in self.cluster.agents.items()}
            with suppress(SnapshotError):
                stubs = self.api.get("/v1/allocations", namespace="*").value
                evidence["allocations.txt"] = "\n".join(line for stub in stubs for line in _event_lines(stub))
            for name, text in evidence.items():
                (self.folder / name).write_text(text)
                print(f"-- {self.folder / name}", *text.splitlines()[-200:], sep="\n")
            raise

    def still_has(self, problem):
        checked = self.cluster.check(timeout=0)
        assert not checked
        assert problem in " ".join(checked.problems), checked

    def follow(self, environment=None, *, original=False, stops=False, **parameters):
        """Run the disaster's runbook, by default its copy, and return its outputs."""
        cluster = self.cluster
        runbook = DISASTERS[cluster.disaster].runbook
        variables = cluster.environment | (environment or {})
        if original:
            parameters |= {"address": cluster.address, "work": cluster.work}
        done = papermill(runbook, self.folder, variables, of=RUNBOOKS if original else self.copies, **parameters)
        assert bool(done.status) == stops, done.text
        if not original:
            assert_fits_the_practice_cluster(done.text)
            scripts = [*cluster.work.glob("*.sh"), *cluster.work.glob("*.disks.txt")]
            assert not [script for script in scripts if _ON_A_REAL_MACHINE.search(script.read_text())]
        secrets = self.secrets | {variables["NOMAD_TOKEN"], *(environment or {}).values()}
        assert not [secret for secret in secrets if secret and secret in done.file]
        return done.text

    def screen(self):
        """Return the outputs of the running runbook so far. papermill saves it after each cell."""
        with suppress(OSError, ValueError):
            cells = json.loads((self.folder / "out.ipynb").read_text())["cells"]
            outputs = [output for cell in cells for output in cell.get("outputs", ())]
            return "\n".join("".join(output.get("data", {}).get("text/plain", "")) for output in outputs)
        return ""

    def make_calls(self, text):
        """Make each call that a text gives, as in the game day's kernel. Return the names of the methods."""
        calls = list(dict.fromkeys(CALL.findall(text)))
        for call in calls:
            assert eval(call, {"cluster": self.cluster}).heading == "DONE"
        return [re.split(r"\W", call)[1] for call in calls]

    def follow_calls(self, **parameters):
        """Run the copy, and make its calls as soon as it shows them. Return its outputs, and the methods."""
        calls = []
        text = self.follow_with(
            lambda: CALL.search(self.screen()), lambda: calls.extend(self.make_calls(until(self.screen))), **parameters
        )
        return text, calls

    def follow_with(self, ready, work_on_machines, **parameters):
        """Run the runbook, and do the manual work as soon as `ready()` is true."""
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(self.follow, timeout=PATIENCE, **parameters)
            until(lambda: ready() or running.done(), 300)
            assert not running.done(), running.result()
            work_on_machines()
            return running.result()

    def has_repaired(self):
        checked = self.cluster.check(timeout=PATIENCE)
        assert checked, checked
        assert checked.seconds > 0
        return checked.text


def processes_of(folder):
    """Return the commands of the agents, executors and tasks that have their TMPDIR in a folder."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if os.fsencode(folder) in (process / "environ").read_bytes():
                found.append((process / "cmdline").read_text())
    return found
