"""The procedure that keeps an intruder away from a lock-out."""

from snapkit._internal.procedures.procedure import Procedure, Step

#: Only the runbook lost-token shows it, so the manual does not have this one.
CLOSE_PORTS = Procedure(
    "Close the ports",
    (
        Step("First close the API (4646), and the servers' RPC port (4647), to all but your own machines."),
        Step(
            "Somebody who polls the API can read your new token. Keep both ports closed to strangers afterwards, "
            "because the lock-out does not revoke everything."
        ),
    ),
)
