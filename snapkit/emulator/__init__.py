"""Serves a snapshot through Nomad's HTTP API."""
