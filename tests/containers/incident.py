"""What surrounds the operator: the cluster, its users, and a log of all that happens."""

import time

from tests.containers.cluster import until
from tests.containers.on_call import OnCall, steps_in
from tests.containers.terminal import Terminal
from tests.containers.world import tasks_on
from tests.support.shells import pause

PATIENCE = 120  # seconds in which a fault may still go away by itself
START_TIME = 10  # seconds that a slow rolling restart gives a node to start its pending allocations
MAX_ROUNDS = 6  # lists that the operator follows in a row


class Incident:
    """`log` is called with each line of the transcript. `faults` has all that went wrong, so that one run shows it."""

    def __init__(self, cluster, log, patience=PATIENCE):
        self.cluster = cluster
        self.patience = patience
        self.faults = []
        self._log = log
        self._start = time.monotonic()

    def say(self, title, text=""):
        self._log(f"[{time.monotonic() - self._start:4.0f} s] {title}\n{text}".rstrip())

    def complain(self, stage, faults):
        for fault in dict.fromkeys(faults):
            self.faults.append(f"{stage}: {fault}")
            self.say(f"FAULT {stage}: {fault}")

    def settle(self, find_faults, seconds=None):
        """Return the faults that remain after `seconds`. Default: `patience`."""
        ends = time.monotonic() + (seconds or self.patience)
        while (faults := list(find_faults())) and time.monotonic() < ends:
            time.sleep(1)
        return faults

    def call_operator(self, witness):
        """Return the operator, at a terminal that has the token of the cluster."""
        self.witness = witness
        self.terminal = Terminal(self.cluster, self.say)
        self.operator = OnCall(self.terminal, self)
        return self.operator

    def lose_server(self, writes=0):
        """Replace the server, and wait until each client has noticed, as it has when an operator is ready.

        `writes` raise the index of the new server, and leave it empty.
        """
        logs = [node.folder / "agent.log" for node in self.cluster.nodes.values()]
        old_token = self.cluster.token
        self.cluster.replace_server()
        for _ in range(writes // 2):
            self.cluster.put("namespace/scratch", {"Name": "scratch"})
            self.cluster.delete("namespace/scratch")
        self.terminal.export(NOMAD_TOKEN=self.cluster.token, SNAPKIT_TOKEN_AFTER=old_token)
        sizes = {log: log.stat().st_size for log in logs}

        def have_noticed():
            have_registered = len(self.cluster.get("nodes")) == len(logs)  # Since Nomad 2.0.7, they do that.
            return have_registered or all(b"heartbeat" in log.read_bytes()[size:] for log, size in sizes.items())

        until(have_noticed, "the clients")
        self.cluster.token = old_token  # The next request of a test comes after the restore.
        self.say("The server was replaced")

    def repair(self, outcome):
        """Let the operator go on until snapkit has repaired all that it can. Return that outcome."""
        for _ in range(MAX_ROUNDS):
            has_repaired = "--resume" in outcome.command and "--restart-lost" in outcome.command
            if has_repaired or not steps_in(outcome.text):
                break
            outcome = self.operator.follow(outcome)
        return outcome

    def finish(self, outcome):
        """Let the operator follow the lists that the repairs leave. Return the last outcome."""
        is_last_list = False
        for _ in range(MAX_ROUNDS):
            steps = steps_in(outcome.text)
            if not steps:
                break
            # On a busy machine, a job can still be starting. Then the check is all that is left.
            if is_last_list and len(steps) > 1:
                self.complain("after the steps", [f"there are more steps: {steps[-2].text}"])
            is_last_list = steps[-1].text.startswith("Check the result")
            outcome = self.operator.follow(outcome)
        if outcome.status or steps_in(outcome.text):
            self.complain("after the steps", ["the check still fails"])
        return outcome

    def report(self):
        """Add what the operator and the witness have noticed to the faults, and return them all."""
        self.complain("the operator", self.operator.problems)
        self.complain("during the recovery", self.witness.twice)
        return self.faults

    # What the operator may use.

    def time_passes(self):
        self.witness.visit()
        pause()
        self.witness.visit()

    def restart_agent(self, name, signal):
        """Restart an agent, and return only when it has acted on the state. This makes a rolling restart slow."""
        node = self.cluster.nodes[name]
        node.restart_agent(signal=signal)
        self.say(f"Restarted the agent of {name} after SIG{signal}")

        def unknown_tasks():
            known = {alloc["ID"] for alloc in self.cluster.get(f"node/{node.id}/allocations")}
            return [f"{task.job} still runs on {name}" for task in tasks_on(node) if task.alloc not in known]

        def pending():
            allocs = self.cluster.get(f"node/{node.id}/allocations")
            return [alloc for alloc in allocs if (alloc["DesiredStatus"], alloc["ClientStatus"]) == ("run", "pending")]

        self.complain("after a restart", self.settle(unknown_tasks))
        self.settle(pending, START_TIME)
        self.time_passes()
