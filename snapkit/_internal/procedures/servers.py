"""The procedures that change a server's Raft directory."""

from snapkit._internal.procedures.keys import BRING_KEYS
from snapkit._internal.procedures.procedure import UNKNOWN_SERVER_DIRECTORY, Condition, Procedure, Step
from snapkit._internal.procedures.restart_agent import AVOID_DRAIN, RESTART_AGENT

_ALSO_CLIENT = Condition("also_client", "the server is also a client that has tasks or their data")
_BEHIND = Condition("behind", "a backup is newer than the last entry of these servers")
_DISABLE_CLIENT = (
    "set `enabled = false` in its `client` block. Otherwise it stops the tasks that the server does not know, and "
    "deletes their data."
)
_ENABLE_CLIENT = f"enable the client again right after the restore, and follow {RESTART_AGENT.page}."
_SAVE_NEWER_DATA = Step(
    "copy its sticky data out of the client's directory `alloc`. A client deletes the allocations that the servers "
    "don't know.",
    condition=Condition("newer_jobs", "a job was placed after the state that you recover"),
)
_STOP = Step("Stop Nomad on the server, if it is running.")
_EMPTY_DIRECTORY = (
    "mv -T <server> <server>.damaged",
    "mkdir -m 700 <server>",
    "chown --reference=<server>.damaged <server>",
)

START_EMPTY_SERVER = Procedure(
    "Start an empty server",
    "Use this to restore a backup when no server has a usable disk.",
    (
        Step("Restart no client before the restore. It would stop its tasks, and delete their data."),
        AVOID_DRAIN,
        _STOP,
        Step(_DISABLE_CLIENT, condition=_ALSO_CLIENT),
        Step(
            "move only that aside:",
            _EMPTY_DIRECTORY,
            Condition("has_directory", "the data directory still has `server`"),
        ),
        Step("Start Nomad on the server, with the old servers' `keyring` block if they had one."),
        Step(
            f"follow {BRING_KEYS.page}.",
            condition=Condition("needs_keys", "the backup lacks root keys, as before Nomad 1.9"),
        ),
        Step("Restore the backup with the runbook restore-cluster, or with `snapkit restore`."),
        Step(_ENABLE_CLIENT, condition=_ALSO_CLIENT),
    ),
    {"server": UNKNOWN_SERVER_DIRECTORY},
)

REJOIN = Procedure(
    "Rejoin a cluster",
    "Use this for one server at a time, and only while `nomad operator raft list-peers` shows a leader among "
    "the others. Never start a removed server on its old state. A new machine has no directory to move.",
    (
        AVOID_DRAIN,
        _STOP,
        Step(
            "Move only the directory `server` aside. The last line keeps the gossip keys and the other servers' "
            "addresses:",
            (*_EMPTY_DIRECTORY, "find <server>.damaged/ -maxdepth 1 -name 'serf*' -exec cp -a -t <server> {} +"),
        ),
        Step("Start Nomad, and wait until the server is a voter."),
    ),
    {"server": UNKNOWN_SERVER_DIRECTORY},
)

_BEHIND_CLIENT = Condition("behind_client", "a backup is newer, and a server is also a client")

INSTALL_PEERS = Procedure(
    "Install peers.json",
    "Use this if half of the servers or more are lost for good, or have new addresses. The runbook lost-quorum and "
    "`snapkit verify --peers` write the file. `snapkit verify DIR --against BACKUP` shows whether a backup is newer "
    "than a server's disk.",
    (
        _SAVE_NEWER_DATA,
        AVOID_DRAIN,
        Step("Stop Nomad on <servers>. Keep all other servers off."),
        Step(_DISABLE_CLIENT, condition=_BEHIND_CLIENT),
        Step(
            "Copy the file to each, and run this there. The first line keeps the Raft log, which Nomad empties:",
            (
                'cp -a <server>/. <server>.before-peers-"$(date +%s)"',
                "cp <file> <server>/raft/peers.json",
                "chown --reference=<server>/raft <server>/raft/peers.json",
            ),
        ),
        Step("Start Nomad on them. This commits every entry in the log, even of a write that was reported as failed."),
        Step(
            "restore <backup> at once, with the runbook restore-cluster. Until then, any write or restart can make "
            "the clients stop the newer tasks, and delete their data.",
            condition=_BEHIND,
        ),
        Step(_ENABLE_CLIENT, condition=_BEHIND_CLIENT),
    ),
    {
        "server": UNKNOWN_SERVER_DIRECTORY,
        "servers": "the servers that the file lists",
        "file": "peers.json",
        "backup": "it",
    },
)

#: Only the runbook server-will-not-start writes such a directory, so the manual does not have this one.
INSTALL_DIRECTORY = Procedure(
    "Install a rescued directory",
    "",
    (
        _SAVE_NEWER_DATA,
        Step(
            "While Nomad is stopped, run this on the server (with its paths, if you specified a copy):",
            (
                "mv -T <server> <server>.damaged",
                "cp -aT <new> <server>",
                "chown -R --reference=<server>.damaged <server>",
            ),
        ),
        Step("Start Nomad on the server."),
    ),
)
