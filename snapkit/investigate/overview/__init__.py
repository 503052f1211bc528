"""The overview of one snapshot, as `snapkit FILE` prints it."""
