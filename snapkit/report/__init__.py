"""Defines findings and reports, converts them to text, HTML, JSON and XML, and records evidence."""
