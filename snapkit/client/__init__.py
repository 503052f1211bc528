"""A client for Nomad's HTTP API: save, restore and read."""
