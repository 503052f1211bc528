"""The sets of statuses and job types behind the properties of the model. Code that works on columns uses them too."""

CLIENT_TERMINAL = ("complete", "failed", "lost")  # an allocation's ClientStatus
SERVER_TERMINAL = ("stop", "evict")  # an allocation's DesiredStatus
TERMINAL_EVAL = ("complete", "failed", "canceled")
ACTIVE_DEPLOYMENT = ("running", "paused", "pending", "blocked", "unblocking", "initializing")
CONNECTED_NODE = ("ready", "initializing")
UNRESPONSIVE_NODE = ("down", "disconnected")
BATCH_TYPES = ("batch", "sysbatch")
LONG_RUNNING_TYPES = ("service", "system")  # A restart repeats no finished work, unlike that of a batch job.
SYSTEM_TYPES = ("system", "sysbatch")

# All values that snapkit knows. A newer Nomad can have others.
JOB_TYPES = frozenset(("", *BATCH_TYPES, *LONG_RUNNING_TYPES))
CLIENT_STATUSES = frozenset(("", "pending", "running", "unknown", *CLIENT_TERMINAL))
DESIRED_STATUSES = frozenset(("", "run", *SERVER_TERMINAL))
NODE_STATUSES = frozenset(("", *CONNECTED_NODE, *UNRESPONSIVE_NODE))
EVAL_STATUSES = frozenset(("", "pending", "blocked", *TERMINAL_EVAL))
DEPLOYMENT_STATUSES = frozenset(("", "successful", "failed", "cancelled", *ACTIVE_DEPLOYMENT))
