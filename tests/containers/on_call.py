"""Plays the person on call, who has the manual, the screen, and the names of the backup and the nodes.

Nothing here reads the scenario or Nomad's API. Each ID and path comes from the screen, or from a file that it names.
"""

import re
import shlex
from dataclasses import dataclass

from tests.containers import manual

SAVE = "save-the-sticky-data"
PUT_BACK = "put-the-sticky-data-back"
#: What the output asks the operator to set on a node. The first is the `data_dir` of the usual packages.
DIRECTORIES = "export DATA_DIR=/var/lib/nomad SAVE_DIR=/var/lib/saved"
ON_NODES = f"{DIRECTORIES}; mkdir -p $SAVE_DIR"
LIST_TITLE = "What is left to do, in this order:"
COMMANDS_FILE = re.compile(r"\S+\.disks\.txt")
#: The commands for one machine, in that file.
BLOCK = re.compile(r"^# On (.+):\n((?:[^#\n].*\n)+)", re.M)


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

    `incident` does what needs no command of ours: `restart_agent(node)` and `stop_writes()`. Its `time_passes()`
    is called after each paste.
    """

    def __init__(self, terminal, incident, nodes):
        self.problems = []
        self._terminal = terminal
        self._incident = incident
        self._nodes = nodes
        self._backup = ""
        self._done = set()  # sections of the manual

    def plan(self, backup):
        self._backup = shlex.quote(backup)
        example = manual.pastes("read-the-plan")[0]
        return self._paste(re.sub(r"\S+\.snap", self._backup, example))

    def save_data(self, screen):
        """Do what a plan or a prompt says about sticky data."""
        if "Stop the writes" in screen.text:
            self._incident.stop_writes()
        self._follow_references(screen.text)

    def restore(self, plan, *, raise_index=False):
        """Paste the last command of the plan, and return the outcome."""
        last_line = plan.text.splitlines()[-1]
        command = last_line[last_line.index("snapkit restore") :]
        if raise_index:  # as the manual says for sticky data
            command = command.replace(" --restart-lost", "") + " --raise-index"
        outcome = self._paste(command)
        if swap := re.search(r"Swap the two tokens: (export .*)", outcome.text):
            self._run(swap[1])
        return outcome

    def roll_back(self, outcome):
        """Paste the rollback that an outcome offers. Copy what its prompt names, and only then answer."""
        command = re.search(r"snapkit restore --rollback .*", outcome.text)[0]
        prompt = self._paste(command)
        self.save_data(prompt)
        cluster_id = re.search(r"Type ([0-9a-f]{8})\b", prompt.text)
        assert cluster_id, f"the prompt does not say what to type:\n{prompt.text}"
        return self._paste(command, answer=cluster_id[1])

    def follow(self, outcome):
        """Do the numbered steps up to the first command of snapkit, and return its outcome, which has a new list."""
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
                self._incident.restart_agent(node)
        elif step.command:
            self._run(_over_ssh(on_node[1], step.command) if on_node else step.command)
        elif not self._follow_references(step.text):
            self.problems.append(f"this step has nothing to paste: {step.text}")

    def _follow_references(self, text):
        """Paste the parts of the recipe that a text refers to, each only once. Return whether it refers to any."""
        if file := COMMANDS_FILE.search(text):
            self._paste_from((self._terminal.folder / file[0]).read_text(), is_first_part="part 1" in text)
            return True
        anchors = re.findall(r"sticky-data\.md#([\w-]+)", text)
        # A plan also announces the second part, whose time has not come.
        anchor = next((anchor for anchor in anchors if anchor in (SAVE, PUT_BACK)), None)
        if anchor and anchor not in self._done:
            self._done.add(anchor)
            for block in manual.pastes(anchor):
                self._run(self._filled_in(block))
        return anchor is not None

    def _paste_from(self, commands, *, is_first_part):
        """Paste the blocks for each node, or one part of the recipe, unchanged."""
        for machine, lines in BLOCK.findall(commands):
            for line in lines.splitlines():
                self._run(f"{DIRECTORIES}; {line}" if machine == "your machine" else _over_ssh(machine, line))
        first, _, second = commands.partition("\n# PART 2")
        part, blocks = (SAVE, first) if is_first_part else (PUT_BACK, f"#{second}")
        if second and part not in self._done:
            self._done.add(part)
            for block in blocks.split("\n\n"):
                self._run(block)

    def _filled_in(self, block):
        block = re.sub(r"^BACKUP=\S+", f"BACKUP={self._backup}", block)
        return re.sub(r'NODES="[^"]*"', f'NODES="{" ".join(self._nodes)}"', block)

    def _paste(self, command, answer=None):
        screen = self._terminal.paste(command, answer=answer)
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
