"""Lists the writes in a server's Raft log: who changed which object, and when.

The log has only authorized writes. It never has reads, denied requests, `alloc exec` or client addresses.
"""

from snapkit.analysis.log.frames import as_timeline, namespaces, select
from snapkit.analysis.log.server_log import LIMITS, Log, LogWrite, open_log

__all__ = ["LIMITS", "Log", "LogWrite", "as_timeline", "namespaces", "open_log", "select"]
