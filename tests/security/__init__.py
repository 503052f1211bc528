"""Secrets stay masked, hostile input does no harm, and backups have the right permissions."""
