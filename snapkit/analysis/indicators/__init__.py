"""Defines the indicators of `triage`, and finds those in the content of a job, also for `recover`."""
