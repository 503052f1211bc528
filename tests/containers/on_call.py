"""Plays the person on call, who has the screen and the name of the backup.

Nothing here reads the scenario or Nomad's API. Each ID and path comes from the screen.
"""

import re
import shlex
from dataclasses import dataclass

SAVE = "save-the-sticky-data"  # in a reminder of the plan's step
IN_PLACE = "The agent restart below starts"  # in the reason for a later step
#: What the output asks the operator to set on a node. The first is the `data_dir` of the usual packages.
DIRECTORIES = "export DATA_DIR=/var/lib/nomad SAVE_DIR=/var/lib/saved"
ON_NODES = f"{DIRECTORIES}; mkdir -p $SAVE_DIR"
LIST_TITLE = "What is left to do, in this order:"


@dataclass(frozen=True)
class Step:
    text: str
    command: str = ""


def steps_in(text):
    """Return the numbered list at the end of an outcome."""
    _, _, listed = text.partition(LIST_TITLE)
    return [Step(*found) for found in re.findall(r"^\d+\. (.*)\n(?:   (.*)\n)?", listed, re.M)]


class OnCall:
    """Pastes commands into a `Terminal`. What goes wrong with them is in `problems`.

    `incident` does what needs no command of ours: `restart_agent(node, signal)`. Its `time_passes()` is called after
    each paste.
    """

    def __init__(self, terminal, incident):
        self.problems = []
        self._terminal = terminal
        self._incident = incident
        self._knows_of_drains = False  # whether the current list has warned of them

    def plan(self, backup):
        return self._paste(f"snapkit restore {shlex.quote(backup)} --plan -o plan.json")

    def save_data(self, screen):
        """Do what a plan or a prompt says about sticky data."""
        for command in re.findall(r"^ *(bash \S+ save)$", screen.text, re.M):
            self._run(command)

    def restore_at_prompt(self, backup):
        """Restore without a saved plan, and return the outcome."""
        return self._swap_tokens(self._paste(f"snapkit restore {shlex.quote(backup)}", at_prompt=self._confirm))

    def restore(self, plan, *, raise_index=False):
        """Paste the last command of the plan, and return the outcome."""
        last_line = plan.text.splitlines()[-1]
        command = last_line[last_line.index("snapkit restore") :]
        if raise_index:  # as the manual says for sticky data
            command = command.replace(" --restart-lost", "") + " --raise-index"
        return self._swap_tokens(self._paste(command))

    def _swap_tokens(self, outcome):
        if swap := re.search(r"Swap the two tokens: (export .*)", outcome.text):
            self._run(swap[1])
        return outcome

    def roll_back(self, outcome):
        """Paste the rollback that an outcome offers."""
        command = re.search(r"snapkit restore --rollback .*", outcome.text)[0]
        return self._paste(command, at_prompt=self._confirm)

    def _confirm(self, prompt):
        """Save what a prompt names, in another terminal, and only then answer."""
        self.save_data(prompt)
        return re.search(r"Type ([0-9a-f]{8}) to", prompt.text)[1] + "\n"

    def follow(self, outcome):
        """Do the numbered steps up to the first command of snapkit, and return its outcome, which has a new list."""
        self._knows_of_drains = False
        if outcome.status != 1:  # Only this status says that the servers have the backup, and that work is left.
            self.problems.append(f"this lists steps, but exits with {outcome.status}: {outcome.command}")
        for step in steps_in(outcome.text):
            if step.command.startswith("snapkit "):
                return self._paste(step.command)
            self._do(step)
        self.problems.append("the list does not end with a check of the result")
        return outcome

    def _do(self, step):
        restart = re.match(r"Restart the Nomad agent of (.*?)\.(?: |$)", step.text)
        on_node = re.match(r"On (\S+), ", step.text)
        if restart:
            for node in restart[1].split(", "):
                self._incident.restart_agent(node, "KILL" if self._drains(node) else "INT")
        elif "drain_on_shutdown" in step.text:
            self._knows_of_drains = True
        elif step.command:
            self._run(_over_ssh(on_node[1], step.command) if on_node else step.command)
        elif SAVE not in step.text and IN_PLACE not in step.text:
            self.problems.append(f"this step has nothing to paste: {step.text}")

    def _drains(self, node):
        search = _over_ssh(node, "grep -q drain_on_shutdown /srv/agent.json")
        return self._knows_of_drains and self._terminal.paste(search).status == 0

    def _paste(self, command, **options):
        screen = self._terminal.paste(command, **options)
        self._incident.time_passes()
        return screen

    def _run(self, command):
        """Paste a command that has to succeed."""
        screen = self._paste(command)
        self.problems += re.findall(r"^NOT .*", screen.text, re.M)
        if screen.status:
            self.problems.append(f"this exits with {screen.status}: {command}")


def _over_ssh(node, command):
    return shlex.join(["ssh", f"root@{node}", f"{ON_NODES}; {command}"])
