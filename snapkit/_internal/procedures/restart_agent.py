"""The procedure that restarts an agent."""

from snapkit._internal.procedures.procedure import Condition, Procedure, Step

DRAINS = Condition("drains", "an agent has `drain_on_shutdown`")
#: This fails while systemd waits to restart a crashed agent. So the next command follows after `;`, not after `&&`.
KILL_AGENT = "systemctl kill --kill-who=main -s KILL nomad"

RESTART_AGENT = Procedure(
    "Restart an agent",
    (
        Step(
            "a normal restart ends all its tasks, and leaves the node ineligible. For that agent, replace the "
            f"restart command below with `{KILL_AGENT}; systemctl restart nomad`.",
            condition=DRAINS,
        ),
        Step(
            "Restart the Nomad agent of <nodes>. Use `systemctl restart nomad`: Nomad may replace the tasks of an "
            "agent that is off for 10 seconds."
        ),
        Step(
            "take one at a time, and wait until each node serves again before you restart the next.",
            condition=Condition("several", "there are several nodes"),
        ),
    ),
    {"nodes": "the node"},
)
