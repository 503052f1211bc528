"""The procedure that gives a server the root keys of a backup."""

from snapkit._internal.procedures.procedure import UNKNOWN_SERVER_DIRECTORY, Condition, Procedure, Step
from snapkit._internal.procedures.restart_agent import RESTART_AGENT

BRING_KEYS = Procedure(
    "Bring keys to a server",
    (
        Step(
            "add the old servers' `keyring` block to the configuration, and give the server access to that KMS key. "
            "Do this before any restart: a server that can't unwrap a key of its state exits at startup. "
            'If the server has already run without a `keyring` block, also add `keyring "aead" { active = false }`, '
            "so that it can still unwrap the keys from that time.",
            condition=Condition("kms", "a KMS wraps the keys"),
        ),
        Step(
            "set KEYSTORE to a copy of `server/keystore` that has the key, and install its files:",
            (
                'cp -R "${KEYSTORE:?}"/. <server>/keystore/',
                "chown -R --reference=<server> <server>/keystore",
            ),
            Condition("key_files", "a key is only in a file, as before Nomad 1.9"),
        ),
        Step(
            f"restart it, because it loads keys only at startup: {RESTART_AGENT.page}.",
            condition=Condition("running", "the server is running"),
        ),
    ),
    {"server": UNKNOWN_SERVER_DIRECTORY},
)
