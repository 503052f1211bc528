"""Implements Nomad's HTTP API on a snapshot. Each endpoint is a function that is independent of the HTTP server.

Responses have the format of Nomad 2.0.5, with the fields of the snapshot's release. Lists contain stubs, and a request
for one object returns the complete object. The supported writes are those that restore single objects, and some common
operator actions. No allocation is ever scheduled.
Source: Nomad's command/agent/*_endpoint.go for the paths, nomad/*_endpoint.go for the required permissions.
"""

from snapkit.emulator.api.core import ApiError

__all__ = ["ApiError"]
