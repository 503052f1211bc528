"""Works on the data directories of stopped servers."""
