"""The tests that need the real Nomad, MinIO or Vault of `make nomad`. The directories mirror those of snapkit/."""
