"""Reads packed records and finds the fields in which two of them differ."""
