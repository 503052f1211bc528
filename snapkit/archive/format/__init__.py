"""Nomad's own format: gzip and tar, SHA256SUMS, and the records of state.bin."""
