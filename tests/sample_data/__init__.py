"""The sample snapshots are as described, and snapkit reads them as Nomad does."""
