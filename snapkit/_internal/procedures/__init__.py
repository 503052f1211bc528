"""The procedures that an operator carries out on a machine. Only this package has their commands and caveats.

A finding names one with `reference`. A runbook or a numbered list shows its `instructions()`. docs/procedures.md has
the same steps with the plain case first, so make each change there too. A test compares the two.
"""

from snapkit._internal.procedures.keys import BRING_KEYS
from snapkit._internal.procedures.ports import CLOSE_PORTS
from snapkit._internal.procedures.procedure import Instruction, Procedure
from snapkit._internal.procedures.restart_agent import RESTART_AGENT
from snapkit._internal.procedures.servers import INSTALL_DIRECTORY, INSTALL_PEERS, REJOIN, START_EMPTY_SERVER

__all__ = [
    "BRING_KEYS",
    "CLOSE_PORTS",
    "INSTALL_DIRECTORY",
    "INSTALL_PEERS",
    "PROCEDURES",
    "REJOIN",
    "RESTART_AGENT",
    "START_EMPTY_SERVER",
    "Instruction",
    "Procedure",
]

#: By the name that `procedure` has in a checks.toml. Each has a section in the manual.
PROCEDURES = {
    "restart_agent": RESTART_AGENT,
    "bring_keys": BRING_KEYS,
    "start_empty_server": START_EMPTY_SERVER,
    "rejoin": REJOIN,
    "install_peers": INSTALL_PEERS,
}
