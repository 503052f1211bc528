"""The steps of lost-quorum and server-will-not-start."""
