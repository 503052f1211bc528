"""Answers the requests of Nomad's HTTP API from a snapshot. Each endpoint is a function and knows nothing of HTTP.

Answers have the form of Nomad 2.0.5, with the fields that the snapshot's release has. Lists contain stubs, and requests
for one object return all of it. The supported writes are those that restore single objects, and some that operators
use. No allocation is ever scheduled.
Source: Nomad's command/agent/*_endpoint.go for the paths, nomad/*_endpoint.go for the required permissions.
"""

from snapkit.server.api.core import ApiError

__all__ = ["ApiError"]
