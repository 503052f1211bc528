"""Replaces the state of the servers: saves it, uploads a snapshot, and checks the result."""
