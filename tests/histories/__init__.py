"""Puts a real Nomad through a history of requests, and compares snapkit's claims with what happened.

`steps` generates a history, `operations` turns each step into a request, and `recorder` sends the requests and writes
down the `truth`. None of these uses snapkit. `invariants` and `live_invariants` have one function for each promise.
"""
