"""Reads the Raft log of a Nomad server from BoltDB or from the WAL."""
