"""The steps of restore-cluster and undo-restore. They pass on `RestoreProgress`."""
