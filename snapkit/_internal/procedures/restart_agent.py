"""The procedure that stops and starts an agent."""

from snapkit._internal.procedures.procedure import Condition, Procedure, Step

#: The other procedures show this before they stop a server, which may be a client too.
AVOID_DRAIN = Step(
    "a normal stop or restart ends all its tasks, and leaves the node ineligible. Kill only its main process first: "
    "`systemctl kill --kill-who=main -s KILL nomad && systemctl stop nomad`.",
    condition=Condition("drains", "an agent has `drain_on_shutdown`"),
)

RESTART_AGENT = Procedure(
    "Restart an agent",
    "This applies to a client, and to a server that is also a client. Tasks outlive their agent only if the service "
    "manager leaves them alone, as systemd does with the `KillMode=process` of Nomad's packages. Look for "
    "`drain_on_shutdown` in the configuration on the node: neither a snapshot nor a server shows it. If a node has "
    "drained itself, `nomad node eligibility -enable ID` lets it take work again.",
    (
        AVOID_DRAIN,
        Step("Restart the Nomad agent of <nodes>."),
        Step(
            "take one at a time, and wait until the node serves again.",
            condition=Condition("several", "there are several"),
        ),
    ),
    {"nodes": "the node"},
)
