"""The sets of statuses and job types behind the properties of the model. Code that works on columns uses them too."""

CLIENT_TERMINAL = ("complete", "failed", "lost")  # an allocation's ClientStatus
SERVER_TERMINAL = ("stop", "evict")  # an allocation's DesiredStatus
TERMINAL_EVAL = ("complete", "failed", "canceled")
ACTIVE_DEPLOYMENT = ("running", "paused", "pending", "blocked", "unblocking", "initializing")
UNRESPONSIVE_NODE = ("down", "disconnected")
BATCH_TYPES = ("batch", "sysbatch")
SYSTEM_TYPES = ("system", "sysbatch")
