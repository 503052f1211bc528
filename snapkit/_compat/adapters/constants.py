"""The constants of earlier releases that no longer have an effect."""

MAX_WORDS = 12  # of the reason for a job's health
