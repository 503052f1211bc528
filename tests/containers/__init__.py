"""Tests on a Nomad cluster with real Docker engines. `cluster.py` shows how to start one."""
