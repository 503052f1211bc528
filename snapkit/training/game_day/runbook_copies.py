"""Writes throw-away copies of the runbooks for one round, so that a game changes none that is kept for on call."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from snapkit._internal.bundled import notebook_for_this_python, shared
from snapkit._internal.procedures import PROCEDURES
from snapkit.runbooks.verdict import Links
from snapkit.training.game_day.disasters import DISASTERS
from snapkit.training.game_day.instructions import NO_FIREWALL, WHERE, Round, run_there, with_address

CHOICES = sorted({disaster.runbook for disaster in DISASTERS.values()})
_ASSIGNMENT = re.compile(r"^(\w+) = .*$", re.MULTILINE)
_LINK = re.compile(r"\[([^]]+)\]\((?:\.\./\.\./)?([^)]+)\)")
_BANNER = (
    "> **Don't run `systemctl` today**, even if the manual says so: it can't reach the practice cluster, and would hit "
    f"a real agent on this machine. For work on a machine, this copy gives a call on `cluster`. Run it {WHERE}, in its "
    "own tab, which also works while this notebook waits. `print(cluster.token)` there shows the token for the "
    "prompts. For `nomad`, use a terminal with the `export` line of its section 1."
)


def write_copies(folder: Path, parameters: Mapping[str, Any], shown_as: Path) -> Links:
    """Copy the runbooks to a new directory with these parameters filled in, and return links to `shown_as`."""
    folder.mkdir()
    this_round = Round(parameters.get("servers", ()), parameters.get("work", ""))
    links = []
    for name in CHOICES:
        file_name = f"{name}.ipynb"
        notebook = json.loads(notebook_for_this_python(shared("notebooks") / "runbooks" / file_name))
        _prepare_code(notebook["cells"], parameters, this_round)
        _prepare_text(notebook["cells"], name, this_round)
        (folder / file_name).write_text(json.dumps(notebook, indent=1, ensure_ascii=False), encoding="utf-8")
        links.append((name, (shown_as / file_name).as_posix(), ""))
    return Links(links)


def _prepare_code(cells: list[dict[str, Any]], parameters: Mapping[str, object], this_round: Round) -> None:
    def fill_in(line: re.Match[str]) -> str:
        name = line[1]
        return f"{name} = {json.dumps(parameters[name], ensure_ascii=False)}" if name in parameters else line[0]

    code_cells = [cell for cell in cells if cell["cell_type"] == "code"]
    parameter_cell, start_cell = code_cells[:2]
    parameter_cell["source"] = _ASSIGNMENT.sub(fill_in, "".join(parameter_cell["source"]))
    start = "".join(start_cell["source"])
    definition = f"import snapkit\nfrom {Round.__module__} import Round\n\ngame_day = {this_round!r}"
    start = start.replace("import snapkit\n", definition, 1)
    start_cell["source"] = re.sub(r"snapkit\.\w+(?=\.from_parameters)", r"game_day.adapt(\g<0>)", start)


def _prepare_text(cells: list[dict[str, Any]], runbook: str, this_round: Round) -> None:
    address = this_round.addresses[0]
    server = this_round.servers[-1]
    calls = this_round.calls(runbook, server)
    for cell in cells:
        if cell["cell_type"] != "markdown":
            continue
        text = with_address("".join(cell["source"]), address)
        for pattern, passage in passages(this_round).items():
            text = re.sub(pattern, passage.replace("\\", r"\\"), text)
        for old, new in this_round.replacements().items():
            text = text.replace(old, new)
        text = text.replace('"${ADDRESS:?}"', address)
        cell["source"] = _LINK.sub(lambda link: _without_dead_link(link, calls), text)
    title, _, introduction = cells[0]["source"].partition("\n")
    cells[0]["source"] = f"{title} (game day copy)\n\n{_BANNER}\n{introduction}"


def passages(this_round: Round) -> dict[str, str]:
    """Return a pattern for each passage of the originals that is wrong on a game day, with its replacement."""
    server = this_round.servers[-1]
    log = f'cluster.agents["{server}"].log'
    work = shlex.quote(this_round.work)
    return {
        r"Fill in the next cell, and choose (.*) For more, see .*": (
            "The next cell has the address and the paths of the practice cluster. Fill in what else you know, and "
            "choose **Run > Run All Cells**."
        ),
        r" `ADDRESS` is the cluster's address\.": "",
        # restore-cluster
        r" at the addresses that the clients know": "",
        r"(?s)With ACLs, bootstrap the new servers .* the plan says how to go on\.": (
            "The call that starts them also bootstraps the ACLs, and prints the Secret ID that this notebook asks for."
        ),
        r"\[restart the agent\]\S+ of each client": (
            f"restart the agent of each client: run {run_there('restart_clients()')}"
        ),
        r"that watch the cluster, such as proxies and autoscalers\.": (
            "that watch the cluster. The practice cluster has neither."
        ),
        # server-will-not-start
        r"First stop Nomad there, also in systemd, which would keep restarting it\.": (
            "Today, nothing restarts it, so you need not stop it."
        ),
        r"in `journalctl -u nomad`\.": f"in the server's log. The alert has it, and so has `print({log})` {WHERE}.",
        r"journalctl -u nomad \| grep -E 'panic:\|==> Error'": (
            f"grep -E 'panic:|==> Error' {shlex.quote(f'{this_round.data_dir(server)}.log')}"
        ),
        r'cp -aT "\$\{DATA_DIR:\?\}" copy &&\nnomad operator raft info copy': (
            f"cp -aT {shlex.quote(str(this_round.data_dir(server)))} {work}/copy &&\n"
            f"nomad operator raft info {work}/copy"
        ),
        # lost-quorum
        r" You need a login on each survivor\.": "",
        r"start them instead\.": f"""start them instead: run {run_there('restart_agent("server-2")')}.""",
        r"On each survivor, print its entry\.": "Print the entry of each survivor, with its name in `SERVER`.",
        r"> peers\.json": f"> {work}/peers.json",
        r"Add servers one at a time, and run this cell again\. A removed server has to ": (
            "Add servers, and run this cell again. Today, one call lets all removed servers "
        ),
        # lost-token
        r"\*\*After a leak, first close the API .* your own machines\.\*\*": (
            f"**After a real leak, you would first close the API and the RPC port to strangers. {NO_FIREWALL}**"
        ),
        r" Close the API and the RPC port to all others\.": "",
        r"set `INDEX` to it\. ": "set `INDEX` to it, and `SERVER` to the leader's name, such as `server-1`. ",
        r"On each server, this must": "With `SERVER` set to the name of each server, this must",
    }


def _without_dead_link(link: re.Match[str], calls: Mapping[str, str]) -> str:
    """Return the replacement of a link. Only other copies are beside a copy, and the manual is for real machines."""
    label, target = link.groups()
    if target.removesuffix(".ipynb") in CHOICES:
        return link[0]
    for procedure in PROCEDURES.values():
        if target == procedure.page and procedure.title in calls:
            return f"{label} (run {run_there(calls[procedure.title])})"
    return label
