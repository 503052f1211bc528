"""The procedure that keeps an intruder away from a lock-out."""

from snapkit._internal.procedures.procedure import Procedure, Step

#: Only the runbook lost-token shows it, so the manual does not have this one.
CLOSE_PORTS = Procedure(
    "Close the ports",
    "",
    (
        Step("First close the API (4646), and the servers' RPC port (4647), to all but your own machines."),
        Step(
            "Somebody who polls the API can read your new token. Somebody who reaches the RPC port can act as a node, "
            "also after the lock-out. So keep that port closed, unless it requires certificates (`tls.rpc` and "
            "`verify_server_hostname`) that have not leaked."
        ),
    ),
)
