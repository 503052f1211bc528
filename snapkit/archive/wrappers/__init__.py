"""Recognises and removes what other tools put around a snapshot, such as compression, or a tar or zip file."""
