"""The procedure that stops and starts an agent."""

from snapkit._internal.procedures.procedure import Condition, Procedure, Step

#: The other procedures show this before they stop a server, which may be a client too.
AVOID_DRAIN = Step(
    "stop only the agent's process, with SIGKILL. A normal stop ends all its tasks, and leaves the node ineligible.",
    condition=Condition("drains", "the agent's configuration has `drain_on_shutdown`"),
)

RESTART_AGENT = Procedure(
    "Restart an agent",
    "This applies to a client, and to a server that is also a client.",
    (AVOID_DRAIN, Step("Restart the Nomad agent of <nodes>.")),
    {"nodes": "one node at a time"},
)
