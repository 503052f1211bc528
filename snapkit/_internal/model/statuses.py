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
