"""The output of the ordinary commands on the two sample weeks. `python -m tests.golden` refreshes the files."""
